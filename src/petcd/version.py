"""The version numbers that petcd reports.

`PETCD_VERSION` is petcd's own version. `ETCD_VERSION` is the etcd version whose behaviour petcd
matches. `/version` and Maintenance.Status report `ETCD_VERSION`, because clients use it to detect
features.
"""

PETCD_VERSION = "0.2.0"
ETCD_VERSION = "3.5.33"
CLUSTER_VERSION = "3.5.0"
