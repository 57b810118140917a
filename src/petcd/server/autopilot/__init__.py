"""Automatic cluster operations: the work that an etcd operator does by hand.

Every automatic step is an ordinary leadership transfer or a single membership change, so Raft's
safety rules apply unchanged.

    gate            whether all members understand petcd's own peer requests
    actions         the log line and the metric of each automatic action
    cluster_view    what the leader observes about the members; approves promotions
    reconciler      removes dead and replaced members, and admits those that run with --join
    self_promotion  requests this member's promotion after it has joined and caught up
    stop_delay      delays the shutdown of a StatefulSet's member while the quorum needs it
    fast_failover   starts an election early when the leader is known to be down
    leadership      transfers leadership; `leader_choice` decides, from the `disk_health` and the
                    hold-down periods that the members report

`initial_password` sets the root password of a new cluster.
"""
