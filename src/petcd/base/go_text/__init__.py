"""Parses and formats text exactly as Go does, because etcd users' scripts depend on it.

```
strings        whitespace and letter case
quoting        double-quoted strings (`%q`)
json_strings   strings as Go's JSON encoder writes them
json_syntax    Go's error messages for invalid JSON
json_documents long JSON texts, read in steps
url_escapes    percent escapes in URLs and forms
numbers        integers and booleans, with Go's error messages
units          durations and sizes
```
"""
