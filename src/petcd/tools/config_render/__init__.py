"""The template renderer of `petcd config render`: generates configuration files from keys.

```
settings      confd.toml, translated to flags
resources     conf.d/*.toml: the keys, template, destination and commands of each file
readers       read and watch the keys through the v3 or v2 API
functions     the template functions: getv, gets, ls, json, ...
dates         the result of `datetime`
jinja         Jinja2 templates
staging       validates the new content and replaces the destination atomically
dependencies  which files are replaced together or not at all
renderer      renders all resources, once or after every change
```

It is compatible with confd. Source: confd's documentation and behaviour.
"""
