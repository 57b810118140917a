"""`petcd apply`, which makes the hosts match a `petcd init` directory.

```
ssh                runs a script as root on a host, and holds the host's rollout lock
remote             the commands that run on a host, mostly `petcd install`
recovery_commands  the commands of a recovery: `petcd recover` and `petcd backup restore`
packages           compares and installs a .deb or an .rpm
scripts            the shell scripts that run on a host
site               the hosts of a description, with their locks and their status
freshness          refuses an outdated directory
survey             compares the hosts with the description
lost_hosts         finds retired members that still answer, although SSH does not
lineage            decides whether the cluster has all writes of a member's data, without I/O
old_data           refuses to set data aside that has writes which the cluster lacks
preflight          checks other software, ports, links, clocks and space before the first change
ordering           decides the steps and their order, without I/O
steps              runs one step
outcome            says whether the cluster works and the hosts match
rollout            shows the steps, asks, and runs them
disaster           `--recover`: makes a new cluster from the most recent copy
offsite            downloads the off-site copy for `--recover`
rebuild            `petcd init --rebuild`: restores the directory from the hosts
```

The checks and the rollback of one host are in `petcd.tools.cluster_files`.
"""
