"""Benchmarks that compare petcd with etcd: `./dev bench`. This package is not shipped.

The same code starts both servers one after the other, with the same flags and with fresh data
directories on the same disk, and sends both the same bytes. The benchmarks do not import the
server. They observe it only through its ports and /proc.

`testkit` starts the servers and has the gRPC client. `measures` defines the metrics and their
targets, and `report` prints the results. Each kind of workload has its own module.
"""
