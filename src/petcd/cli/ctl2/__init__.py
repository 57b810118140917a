"""etcdctl's commands for the v2 API.

```
table      the command table and the global flags
program    looks up a command, parses its flags and runs it
session    the state of one invocation: flags, streams and cluster connections
help       formats the help texts
output     prints responses of the keys API in the three output formats
```

Most other modules implement one command or a group of related commands.
"""
