"""etcdctl's commands for the v3 API.

```
table         the command table and the global flags
session       the state of one invocation: flags, streams, channel and printer
environment   reads the ETCDCTL_* variables
output        the output formats
get, put, ... one command or command group per module
```

Each command module declares a `Command` and is imported only when that command runs. To add a
command, add a module here and an `Entry` in `table`.
"""
