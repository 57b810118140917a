"""Counts the rare situations that petcd's safety arguments rely on, which line coverage hides.

    table     the situations, and the suites whose runs in CI must produce each
    raft      observes a Raft node
    member    observes the Raft cycle, the snapshots, and the start and the end of a process
    leases    observes renewals and expiries
    hooks     wraps a method for an observer

The server has no code for this. The observers only read its state and wrap methods of uncompiled
classes, so they work on the compiled server too, and never change the events of a run. To add a
situation, add a row to the table, and call its `count` in an observer.
"""
