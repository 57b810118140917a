"""Checks that the servers of `sim.startup` repair their own membership once faults stop.

cluster     hosts that come and go, their wrong URLs, and the state that they must reach
faults      what happens to the hosts; a quorum always keeps its data
scenarios   overlapping random faults, and staged sequences that chance rarely produces
suite       one run
"""
