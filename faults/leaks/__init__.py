"""Checks that members release the resources of closed connections.

`./dev soak` and `tests/robustness/test_reference_cycles.py` share the cluster and the load.
"""
