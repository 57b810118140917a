"""Stops a copy that a library writes before the copy fills the disk.

LMDB writes a compacted copy in one call, which cannot be interrupted. A thread therefore watches
the free space. If the space runs low, the thread makes the copy's file descriptor read-only, so the
library's next write fails. `disk_space` defines the thresholds.
"""

import errno
import os
import threading
from collections.abc import Callable
from contextlib import suppress

from petcd.storage.disk_space import DiskSpace

# A fast disk writes about 10 MB in this time, which is far less than the reserve.
CHECK_INTERVAL_S = 0.005


def write_guarded(fd: int, directory: str, size_bytes: int, write: Callable[[int], None]) -> None:
    """Call `write(fd)`, which writes about `size_bytes` to a file in `directory`.

    Raises OSError (ENOSPC) if the copy does not fit, or if the disk fills up during the copy.
    """
    space = DiskSpace(directory)
    space.demand(size_bytes)
    has_ended, is_aborted = threading.Event(), threading.Event()

    def watch() -> None:
        while not has_ended.wait(CHECK_INTERVAL_S):
            with suppress(OSError):
                if space.is_short:
                    with open(os.devnull, "rb") as read_only:
                        is_aborted.set()
                        os.dup2(read_only.fileno(), fd, inheritable=False)
                    return

    watcher = threading.Thread(target=watch, name="disk-space")
    try:
        watcher.start()
    except RuntimeError as error:  # the process has no memory left for a thread
        raise OSError(errno.ENOMEM, str(error)) from error
    try:
        write(fd)
    finally:
        has_ended.set()
        watcher.join()
        if is_aborted.is_set():
            text = "the copy was stopped to leave space for the WAL; free disk space and retry"
            raise OSError(errno.ENOSPC, f"{os.strerror(errno.ENOSPC)}: {text}")
