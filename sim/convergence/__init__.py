"""Checks that a cluster repairs its own membership once faults stop.

state     the network, the volumes, and the invariants that hold at all times
machine   one host: its supervisor, and the production startup decisions and join steps
faults    what happens to the machines; a quorum always keeps its data
checks    one run, and the state that it must reach
"""
