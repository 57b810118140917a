"""Turns a configuration and a data directory into a member that is ready to run.

Start reading at `data_on_disk`, which chooses between a restart and a first start. It works with:

    restarting         loads existing data, and runs the repair and the identity check
    bootstrap          creates or opens the member's files, also those of a joining member
    first_start        the identity of a new member that has --initial-cluster (initial_cluster)
    join_steps         the steps of --join, their connections and the join record
    bootstrap_expect   agrees on the initial members with the members at the --join URLs
    identity           checks that the stored member ID is still this member's
    identity_review    repeats that check while the member runs, and handles a removal
    discovery          finds the initial members through DNS or a discovery service
    opening            builds the member from the WAL and the database
    force_flag         decides whether --force-new-cluster acts
    force_check        finds out whether the cluster needs that recovery
    force_new_cluster  rewrites the Raft log for --force-new-cluster
    recovery           the states of a forced recovery while the member runs
    removed_id         keeps a removed ID from bootstrapping again
    lost_wal           lets a member with a corrupt WAL rejoin with a new ID
    repair             replaces a corrupt database with a peer's (repair_donors, repair_copy)
    host_lookup        resolves peer URLs in order to compare them
    versions           the etcd versions that this member is compatible with
    required_auth      keeps a member with --require-auth from starting without authentication
    config_problems    logs the configuration's warnings

Offline commands:

    restore, backup    create data directories for new clusters (member_directory, revision_bump)
    bootstrap_only     creates the data directory of an initial member (--bootstrap-only)
    take_over          converts an etcd data directory to petcd's format (etcd_directory)
    etcd_v2_keys       reads etcd's v2 keys for `etcdctl import` (etcd_v2_tree)
    offline_replay     reads a database together with its whole WAL (offline_hints)
    offline_snapshot   saves a stopped member's data as a snapshot file that etcd can restore
    salvage            exports the intact data of a corrupt database (intact_rows)
    offline_checks     verifies a stopped member's files and hashes snapshots
"""
