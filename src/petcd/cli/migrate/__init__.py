"""`petcd migrate check`: a read-only check of an etcd cluster before it is migrated to petcd.

check       the command and its report
survey      collects facts about the cluster through its client URLs
cluster     checks those facts
host        checks one member's configuration, certificates and data directory on its host
steps       the migration and rollback steps for the surveyed cluster
"""
