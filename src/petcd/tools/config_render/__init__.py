"""The template renderer of `petcd config render`: generates configuration files from keys.

```
settings      confd.toml, translated to flags
resources     conf.d/*.toml: the keys, template, destination and commands of each file
confdir       notices changed resources and templates
readers       read and watch the keys through the v3 or v2 API
functions     the template functions: getv, gets, ls, json, ...
utilities     more template functions: default, toJson, indent, ...
dates         the result of `datetime`
templates     executes a template with its includes, and checks its `output_format`
jinja         Jinja2 templates
staging       validates the new content and replaces the destination atomically
dependencies  which files are replaced together or not at all
reloads       runs each `reload_cmd` until it succeeds
renderer      renders all resources, once or after every change
```

It is compatible with confd. Source: confd's documentation and behaviour.
"""
