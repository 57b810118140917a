"""The clock of lease deadlines, which keeps running while the machine sleeps.

`time.monotonic` stops during sleep on Linux and macOS, while the server's clock continues. The wall
clock is no substitute, because it can be set.
"""

import sys
import time

WAKE_CHECK_S = 1.0
"""Timers also stop during sleep, so a wait for a lease deadline reads the clock this often."""


def lease_time() -> float:
    """Return the seconds since an arbitrary moment, including the time that the machine slept."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    else:
        return time.monotonic()
