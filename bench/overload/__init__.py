"""`./dev bench overload`: what one client's heavy requests do to a three-member cluster.

`scenarios` and `floods` send the heavy requests, `observer` measures the other clients meanwhile,
and `command` runs the scenarios and prints the results.
"""
