"""`./dev bench loads`: application workloads through etcd's Go client, on many distinct keys.

The Go program in `go_load` generates the load, `setups` starts the clusters and runs the program,
`command` compares the servers, and `tables` formats the results. `storm` and `proxy` are further
suites that use the same program.
"""
