"""`petcd apply`, which makes the hosts match a `petcd init` directory.

```
ssh        runs a script as root on a host, and holds the host's rollout lock
remote     the commands that run on a host, mostly `petcd install`
packages   compares and installs a .deb or an .rpm
survey     reads all hosts, and refuses an outdated directory
ordering   decides the steps and their order, without I/O
rollout    shows the steps, asks, and runs them
rebuild    `petcd init --rebuild`: restores the directory from the hosts
```

The checks and the rollback of one host are in `petcd.tools.cluster_files`.
"""
