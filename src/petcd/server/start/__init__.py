"""Turns a configuration and a data directory into a member that is ready to run.

Start reading at `data_on_disk`, which chooses between a restart and a first start. It works with:

    restarting         loads existing data, and runs the repair and the identity check
    bootstrap          creates or opens the member's files, also those of a joining member
    first_start        the identity of a new member that has --initial-cluster (initial_cluster)
    join_steps         the steps of --join, and their connections
    bootstrap_expect   agrees on the initial members with the members at the --join URLs
    identity           checks whether the member may run: `core.cluster.identity` decides by
                       its own data (local, record) and by what the others say (survey)
    identity_review    repeats that check while the member runs (old_callers)
    discovery          finds the initial members through DNS or a discovery service
    opening            builds the member from the WAL and the database
    force_new_cluster  rewrites the Raft log for --force-new-cluster
    repair             replaces a corrupt database with a peer's (repair_donors, repair_copy)
    host_lookup        resolves peer URLs in order to compare them
    versions           the etcd versions that this member is compatible with
    required_auth      keeps a member with --require-auth from starting without authentication
    config_problems    logs the configuration's warnings
    bootstrap_only     creates the data directory of an initial member (member_directory)
    intact_rows        reads what remains of a corrupt database

The commands for a stopped member's data are in `server.offline`.
"""
