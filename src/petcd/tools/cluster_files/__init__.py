"""The files that `petcd init` and `petcd render` generate to deploy a cluster.

```
addresses      a member's host, ports and URLs
members        parses NAME=HOST lists and builds each member's YAML configuration
folder         the `petcd init` directory: create, add to it, renew certificates, rotate the CAs
systemd_files  the systemd unit, sysusers file and environment files
```

Keys and certificates come from `authority`.
"""
