"""Automatic cluster operations: the work that an etcd operator does by hand.

Every automatic step is an ordinary leadership transfer or a single membership change, so Raft's
safety rules apply unchanged.

    gate      whether all members understand petcd's own peer requests
    actions   the log line and the metric of each automatic action
"""
