"""An imperfect environment for benchmarks, fault tests and the simulator. It is not shipped.

* `conditions` describes an environment, and draws one from a seed. It does no I/O.
* `environment` applies conditions to real processes, with the three modules below.
* `proxy` delays or interrupts the traffic between members.
* `slow_syncs` delays the syncs of any program.
* `shim` injects disk and clock faults into petcd.

`bench`, `faults` and `sim` import this package, which imports none of them.
"""
