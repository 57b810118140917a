"""The files with which `petcd init`, `petcd install` and `petcd render` deploy a cluster.

```
addresses      a member's host, ports and URLs
members        parses NAME=HOST lists and builds each member's YAML configuration
folder         the `petcd init` directory: create, add to it, renew certificates, rotate the CAs
inheritance    the settings that a new member gets from the others
description    `cluster.json`: the members, the lifetimes and the history
checkout       what Git does to the directory: conflicts, file modes and line endings
versions       one version of the description, and the differences between two
production     adds backup, authentication and self-replacement; changes settings; retires members
review         finds unknown and invalid settings, and other mistakes in the directory
settings_file  edits and merges `etcd.yaml` without losing the operator's changes
installed      finds the member that is installed on this host
installation   `petcd install`: checks a member's directory against the host, and writes its files
decision       `petcd install`: all checks, and what the installation will do
service        `petcd install`: the bootstrap, the restart, the write check and the rollback
stamp          the version of the description from which a member's files come
staging        the host's lock, and the temporary copy of a member's directory
host_files     reads and writes files as root, and keeps the service from changing them
host_system    the host's user and units
host_directories  the directories for the data, the backup and the logs
host_edits     the settings that were changed on the host
running_member whether the member's process runs what the host's files say
member_start   waits for a started member, and reports what it waits for
host_status    describes the host to `petcd apply`
host_copies    describes the host's data and backups to `petcd apply --recover`
live_cluster   the quorum and write checks, and the lock for restarts
restart_rule   whether the quorum survives a restart, from the survey of `petcd doctor`
rollback       the record of the previous files
retirement     takes a member and its secrets off the host
systemd_files  the systemd unit, sysusers file and environment files
```

Keys and certificates come from `authority`, and applications' users from `application_users`.
"""
