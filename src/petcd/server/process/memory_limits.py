"""Measures how much memory this process has left, and keeps the memory budget up to date.

Each limit is compared with the usage that the kernel counts against that limit:

    cgroup v2 memory.max and memory.high     resident memory, without mapped files
    cgroup v1 memory.limit_in_bytes          resident memory, without mapped files
    the machine's physical memory            resident memory, without mapped files
    RLIMIT_DATA (`ulimit -d`)                private writable mappings
    RLIMIT_AS (`ulimit -v`)                  all mappings

The database's mapped pages do not count as resident memory, because the kernel can evict them.
gVisor does not report those pages, so the smallest upper bound is used there: the resident memory,
the private writable mappings, or the anonymous memory of the whole sandbox.
Without /proc, as on macOS, the usage is unknown and is taken to be 0. Source: proc(5),
getrlimit(2) and the kernel's cgroup documentation.
"""

import os
import re
import resource
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from petcd.base.memory_budget import MIB, MemoryBudget
from petcd.server.observability.log import LogLines
from petcd.server.process.cgroups import directories, numbers
from petcd.server.process.loop_and_clocks import Handle, Loop

USAGE = Path("/proc/self/statm")
STATUS = Path("/proc/self/status")
MACHINE = Path("/proc/meminfo")
CGROUP_FILES = ("memory.max", "memory.high", "memory.limit_in_bytes")
# One part in `RESERVE_PARTS` of each limit, up to `RESERVE_BYTES_MAX`, does not count as free. The
# reserve lets a member that rejects writes still delete keys, compact and replicate.
RESERVE_PARTS = 10
RESERVE_BYTES_MAX = 256 * MIB
# How often the usage is measured, which takes about 20 microseconds.
USAGE_INTERVAL_S = 0.05
# The longest interval while the usage changes by less than `STEADY_BYTES` between measurements.
STEADY_INTERVAL_S_MAX = 1.0
STEADY_BYTES = MIB
# More than the rate at which a member can receive data and fill new pages with it.
GROWTH_BYTES_PER_S = 4096 * MIB
# How often the limits are read again, because a container can be resized while it runs.
LIMITS_INTERVAL_S = 5.0


class Sizes(NamedTuple):
    """Three measures of a process's memory, in bytes: either its usage or its limits."""

    resident: int
    data: int
    virtual: int


def usage() -> Sizes:
    """Return the memory that this process uses."""
    pages = numbers(USAGE)
    if len(pages) < 6:
        return Sizes(0, 0, 0)
    virtual, resident, mapped_files, _, _, data = pages[:6]
    page_bytes = resource.getpagesize()
    if not mapped_files:  # Only gVisor reports none, and it counts the database as resident.
        data_bytes = _figure(STATUS, b"VmData")
        bounds = (resident * page_bytes, data_bytes, _figure(MACHINE, b"AnonPages"))
        return Sizes(min(filter(None, bounds), default=0), data_bytes, virtual * page_bytes)
    return Sizes((resident - mapped_files) * page_bytes, data * page_bytes, virtual * page_bytes)


def _figure(file: Path, name: bytes) -> int:
    """Return the bytes in the line `name: N kB` of a file, or 0 if the figure is unavailable."""
    try:
        found = re.search(rb"\b%b:\s*(\d+) kB" % name, file.read_bytes())
    except OSError:
        return 0
    return int(found[1]) << 10 if found else 0


def limits() -> Sizes:
    """Return the memory that this process may use. 0 means no limit."""
    machine = os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
    groups = [
        limit
        for group in directories("memory")
        for name in CGROUP_FILES
        for limit in numbers(group / name)
    ]
    rlimits = (resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_DATA, resource.RLIMIT_AS))
    data, virtual = (0 if limit == resource.RLIM_INFINITY else limit for limit in rlimits)
    return Sizes(min([machine, *groups]), data, virtual)


def free_bytes(allowed: Sizes, used: Sizes) -> int:
    """Return how far the usage is below the tightest limit, less that limit's reserve."""
    return min(
        limit - min(limit // RESERVE_PARTS, RESERVE_BYTES_MAX) - size
        for limit, size in zip(allowed, used, strict=True)
        if limit
    )


class MemoryMonitor:
    """Owns a member's memory budget, and resizes the budget as the free memory changes."""

    def __init__(
        self,
        bytes_max: int,
        log: LogLines,
        *,
        read_limits: Callable[[], Sizes] = limits,
        read_usage: Callable[[], Sizes] = usage,
    ) -> None:
        """`bytes_max` is the size of the budget while the process has enough free memory."""
        self._log = log
        self._read_limits = read_limits
        self._limits = read_limits()
        self._was_short = False
        self._usage_timer: Handle | None = None
        self.budget = MemoryBudget(bytes_max, lambda: free_bytes(self._limits, read_usage()))

    def start(self, loop: Loop) -> None:
        """Refresh the budget periodically, until `loop` stops running callbacks."""
        self._refresh_limits(loop)
        self._refresh_usage(loop)

    def _refresh_limits(self, loop: Loop) -> None:
        loop.call_later(LIMITS_INTERVAL_S, self._refresh_limits, loop)
        before, self._limits = self._limits, self._read_limits()
        if self._limits != before and self._usage_timer is not None:
            self._usage_timer.cancel()
            self._refresh_usage(loop)

    def _usage_interval_s(self, change_bytes: int) -> float:
        """Return the time until the next measurement.

        Measurements let the member reject writes before it reaches a limit. A burst that begins
        during a longer interval cannot use up the free memory within that interval, so the reserve
        is still whole at the next measurement. Mappings, which the rlimits count, grow at any rate.
        """
        if abs(change_bytes) >= STEADY_BYTES or self._limits.data or self._limits.virtual:
            return USAGE_INTERVAL_S
        safe_s = self.budget.free_bytes / GROWTH_BYTES_PER_S
        return min(max(USAGE_INTERVAL_S, safe_s), STEADY_INTERVAL_S_MAX)

    def _refresh_usage(self, loop: Loop) -> None:
        before_bytes = self.budget.free_bytes
        try:
            self.budget.refresh()
        finally:  # A MemoryError must not end the measurements.
            interval_s = self._usage_interval_s(self.budget.free_bytes - before_bytes)
            self._usage_timer = loop.call_later(interval_s, self._refresh_usage, loop)
        if self.budget.is_short == self._was_short:
            return
        self._was_short = self.budget.is_short
        if self._was_short:
            self._log.warn(
                "almost out of memory; rejecting writes except deletes",
                limit_bytes=min(limit for limit in self._limits if limit),
                advice="delete and compact keys, or raise the memory limit",
            )
        else:
            self._log.info("memory is available again; accepting writes")
