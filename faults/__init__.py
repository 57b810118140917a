"""Fault injection on clusters of real processes: `./dev faults` and `./dev cluster`.

```
  workload ---- client ports ----> member m1 ... m3     petcd or etcd processes
     |                               |  ^
     v                               v  |
  history                           proxies             all peer traffic passes through here
     |                                  ^
     v                                  |
  verdict <---- HashKV, values       faults             kill, pause, partition, delay, disk errors
```

* `testkit.proxy` forwards peer traffic and injects network faults.
* `testkit.proxied_cluster` runs a cluster behind these proxies.
* `workload` sends puts, reads, deletes, transactions and watches, and records every request and
  response. `go_client` adds writes through etcd's Go client.
* `kinds` defines the faults, and `cycles` injects them one at a time under load. A run with too
  little traffic is invalid.
* `verdict` checks the recorded history for consistency, and `duplicates` for writes that were
  applied twice.
* `local` runs an interactive cluster: `./dev cluster 3`.
* `disasters` compares the outcomes of lost disks and forced recoveries with those of etcd.
* `leaks` checks that members release the resources of closed connections: `./dev soak`.

Except for `incidents`, which judges `petcd doctor`, and `leaks`, this package does not import the
server, so it can test any binary that takes etcd's flags. It is not part of the wheel.
"""
