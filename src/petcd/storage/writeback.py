"""Starts writing a file's dirty pages, with sync_file_range(2). Only Linux has this call.

The kernel otherwise collects gigabytes of a large file and writes them at once, which blocks the
file's writer and delays the WAL's syncs by seconds.
"""

import ctypes
from typing import Final

# Unlike the flags that wait, this flag leaves the error of a failed write for the next fsync.
_SYNC_FILE_RANGE_WRITE: Final = 2
_SYNC_FILE_RANGE: Final = getattr(ctypes.CDLL(None), "sync_file_range", None)


def start_writeback(fd: int) -> None:
    """Start the writes, and ignore a failure. Only a later fsync makes the data durable."""
    if _SYNC_FILE_RANGE is not None:
        _SYNC_FILE_RANGE(fd, ctypes.c_int64(0), ctypes.c_int64(0), _SYNC_FILE_RANGE_WRITE)
