"""How many CPUs this process may use, given its CPU affinity and its cgroup quota.

A container limited to half a CPU still sees all of the machine's CPUs. The limit is in the files of
its cgroup and of that cgroup's ancestors:

    version 2   <group>/cpu.max                                     `50000 100000`, `max 100000`
    version 1   <group>/cpu.cfs_quota_us, <group>/cpu.cfs_period_us  `50000` and `100000`, `-1`

Source: the kernel's cgroup documentation.
"""

import os
from collections.abc import Iterator

from petcd.server.process.cgroups import directories, numbers


def processors() -> float:
    """Return the number of CPUs that this process may use, which can be fractional."""
    if hasattr(os, "sched_getaffinity"):
        count = len(os.sched_getaffinity(0))
    else:
        count = os.cpu_count() or 1
    return min([count, *_quotas()])


def _quotas() -> Iterator[float]:
    """Yield the quota, in CPUs, of each cgroup that contains this process."""
    for group in directories("cpu"):
        found = numbers(group / "cpu.max") or [
            *numbers(group / "cpu.cfs_quota_us"),
            *numbers(group / "cpu.cfs_period_us"),
        ]
        if len(found) == 2 and found[0] > 0 and found[1] > 0:
            yield found[0] / found[1]
