"""`petcd config render`: files of other programs, kept up to date from keys, as confd does it.

```
settings    confd.toml, translated to flags
resources   conf.d/*.toml: which keys, which template, which file, which commands
readers     the keys, and the wait for their next change; API 3 and 2
functions   what templates may call: getv, gets, ls, json, ...
staging     the new text beside the old file: checked, compared, put in its place
renderer    renders all resources, once or after every change
```

Source: confd's documentation and behaviour.
"""
