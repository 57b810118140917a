"""The `petcd` subcommands that work on keys: tree, dump, load and diff.

```
tree  dump  load  diff      one command each
nodes                       `dump` and `load` for the v2 API
lines                       encodes and decodes the lines of a dump, without I/O
file                        writes a dump atomically; reads and validates a dump
etcdctl_json                converts the output of `etcdctl get -w json` to a dump
sources                     the inputs of `diff`, in key order
snapshots  history          reads the keys of a snapshot; reduces a history to its current keys
sorting                     external merge sort
cluster                     the requests that these commands send
names  bar                  formats keys and progress for display
```
"""
