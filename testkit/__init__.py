"""What tests, benchmarks, fault injection and the simulator share. It is not shipped.

Processes:

* `servers` runs one petcd or etcd process, and `clusters` runs several as a cluster.
* `hosts` boots isolated Debian hosts with a real systemd.
* `ports` reserves ports, and `polling` waits for a condition.
* `connection` and `requests` are a small gRPC client that is independent of petcd's client.
* `etcd_releases` and `go_programs` build etcd and Go clients.
* `releases` extracts earlier petcd releases from the Git history.

Faults:

* `conditions` describes an imperfect environment, and draws one from a seed. It does no I/O.
* `environment` applies conditions to real processes.
* `proxy` delays or interrupts peer traffic, and `proxied_cluster` runs a cluster behind proxies.
* `shim` injects disk and clock faults into petcd, and `member` runs a server under the shim.
* `aged_store` gives a running cluster a past, and `stepped_clock` lets time pass in petcd.
* `slow_syncs` delays the syncs of any program.

`bench`, `faults` and `sim` import this package, which imports none of them.
"""
