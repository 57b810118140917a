"""Process metrics, under the standard names that Prometheus client libraries use.

The memory, CPU and file descriptor metrics come from /proc, so they exist only on Linux.
"""

import os
import platform
import resource
from functools import cache

from petcd.base.prometheus import Family, counter, gauge

# Field positions in /proc/self/stat, counted from the first field after the command name, because
# that name may contain spaces. See proc(5).
_USER_TICKS, _SYSTEM_TICKS, _START_TICKS, _VIRTUAL_BYTES, _RESIDENT_PAGES = 11, 12, 19, 20, 21


def process_families() -> list[Family]:
    """Return the current process metrics.

    As in etcd, file descriptors are reported both as `process_*_fds` and as `os_fd_*`.
    """
    try:
        return [*_usage(), *_files(), _python()]
    except OSError:  # no /proc
        return [_python()]


def _usage() -> list[Family]:
    with open("/proc/self/stat", "rb") as file:
        fields = file.read().rpartition(b")")[2].split()
    ticks_per_s = os.sysconf("SC_CLK_TCK")
    resident_bytes = float(fields[_RESIDENT_PAGES]) * resource.getpagesize()
    cpu_ticks = int(fields[_USER_TICKS]) + int(fields[_SYSTEM_TICKS])
    return [
        gauge(
            "process_virtual_memory_bytes",
            "Virtual memory size in bytes.",
            float(fields[_VIRTUAL_BYTES]),
        ),
        gauge("process_resident_memory_bytes", "Resident memory size in bytes.", resident_bytes),
        gauge(
            "process_start_time_seconds",
            "Start time of the process since unix epoch in seconds.",
            _booted_s() + int(fields[_START_TICKS]) / ticks_per_s,
        ),
        counter(
            "process_cpu_seconds_total",
            "Total user and system CPU time spent in seconds.",
            cpu_ticks / ticks_per_s,
        ),
    ]


def _files() -> list[Family]:
    used = float(len(os.listdir("/proc/self/fd")))
    limit = float(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
    return [
        gauge("process_open_fds", "Number of open file descriptors.", used),
        gauge("os_fd_used", "File descriptors that this process has open.", used),
        gauge("process_max_fds", "Maximum number of open file descriptors.", limit),
        gauge("os_fd_limit", "File descriptors that this process may open.", limit),
    ]


def _python() -> Family:
    version = platform.python_version()
    values = (version, platform.python_implementation(), *platform.python_version_tuple())
    labels = ("version", "implementation", "major", "minor", "patchlevel")
    return gauge("python_info", "Python platform information", [(values, 1)], by=labels)


@cache
def _booted_s() -> int:
    """Return the system's boot time in seconds since the Unix epoch."""
    with open("/proc/stat", "rb") as file:
        return next((int(line.split()[1]) for line in file if line.startswith(b"btime ")), 0)
