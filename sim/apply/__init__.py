"""Applies one generated Raft log to two replicas of a member's state machine.

The log has every kind of entry, including invalid requests and the entries that only etcd writes.
One replica applies each entry at once. The other uses tiny steps, compacts late, crashes and
replays, and skips entries by installing snapshots. Both must return the same results, send the same
v2 events and store the same rows.
"""
