"""The files with which `petcd init`, `petcd install` and `petcd render` deploy a cluster.

```
addresses      a member's host, ports and URLs
members        parses NAME=HOST lists and builds each member's YAML configuration
folder         the `petcd init` directory: create, add to it, renew certificates, rotate the CAs
description    `cluster.json`: the members, the lifetimes and the history
versions       one version of the description, and the differences between two
production     adds backup, authentication and self-replacement; changes settings; retires members
settings_file  edits and merges `etcd.yaml` without losing the operator's changes
installed      finds the member that is installed on this host
installation   `petcd install`: checks a member's directory against the host, and writes its files
service        `petcd install`: the user, the unit, the bootstrap and the restart
systemd_files  the systemd unit, sysusers file and environment files
```

Keys and certificates come from `authority`.
"""
