"""Measures the CPU use of other processes during a benchmark, the main cause of variance.

etcd uses all cores and petcd uses one, so on a small machine, background load slows them unequally
and distorts their ratio. Each run therefore reports the background load as a fraction of one core:
the machine's busy time minus the CPU time of the benchmark, its load generators and its servers.
Kernel threads for disk and network count as background load, and account for a few percent.
"""

import os
import resource
import time
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
TOLERABLE = 0.25  # of one core


class Disturbance:
    """Started before a load; `share` after it, when its children have ended."""

    def __init__(self) -> None:
        self.begin = time.monotonic()
        self.busy_s = busy_seconds()
        self.own_s = own_seconds()

    def share(self) -> float:
        """The CPU seconds per second of other processes, or 0 if the system does not report it."""
        busy_s, own_s = busy_seconds() - self.busy_s, own_seconds() - self.own_s
        return max(0.0, busy_s - own_s) / (time.monotonic() - self.begin)


def busy_seconds() -> float:
    """The machine's total CPU time since boot, including steal time."""
    try:
        first = Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:]
    except OSError:
        return 0.0
    user, nice, system, _, _, interrupts, soft_interrupts, stolen = map(int, first[:8])
    ticks = user + nice + system + interrupts + soft_interrupts + stolen
    return ticks / TICKS_PER_SECOND


def own_seconds() -> float:
    """CPU time of the bench and of its children that have ended."""
    usages = (resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)
