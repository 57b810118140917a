"""`./dev bench failover`: how quickly a cluster recovers from failures without an operator.

`scenario` defines what a scenario receives and returns, and `command` runs the scenarios and prints
the results. `go_writers` runs etcd's Go client. Each of the other modules contains scenarios.
"""
