"""The version numbers that petcd reports.

`PETCD_VERSION` is petcd's own version. `ETCD_VERSION` is the etcd version that a new cluster acts
as. In a cluster of a later version, a member reports that version (see
`petcd.core.cluster.versions`).
"""

PETCD_VERSION = "0.8.0"
ETCD_VERSION = "3.5.37"
CLUSTER_VERSION = "3.5.0"
