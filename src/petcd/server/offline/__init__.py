"""Reads, converts and creates data directories while no member runs in them.

    restore, backup    create data directories for new clusters (revision_bump)
    take_over          converts an etcd data directory to petcd's format (etcd_directory)
    etcd_v2_keys       reads etcd's v2 keys for `etcdctl import` (etcd_v2_tree)
    replay             reads a database together with its whole WAL (hints)
    snapshot           saves a stopped member's data as a snapshot file that etcd can restore
    salvage            exports the intact data of a corrupt database
    checks             verifies a stopped member's files and hashes snapshots

These modules open a member with `server.start`, which imports none of them.
"""
