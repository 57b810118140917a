"""Divides the event loop's time between Raft, probes, clients and background work.

`scheduler` has the `Scheduler`, which runs all long operations in short steps.
"""
