"""`./dev bench overload`: what one client's heavy requests do to a three-member cluster.

`scenarios` and `floods` send the heavy requests, `observer` measures the other clients meanwhile,
and `command` runs the scenarios and prints the results.

A stall is the most CPU time that a member used while one serializable get waited: on the event
loop's thread for petcd, and on all threads for etcd.
"""
