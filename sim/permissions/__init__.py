"""Compares a member's decision on every kind of request with `sim.check.user_model`.

cases    the requests, and the permissions that each needs
server   one member, and the ways in which a request reaches it
suite    one run: the grants change, and the model selects and judges the requests
"""
