"""Limits the disk space used by snapshots, to leave enough for the WAL and the database.

A member exits if the WAL or the database cannot grow. Snapshot transfers therefore try to leave a
minimum of free space, called the reserve::

    free space                           behavior
    at least the copy plus the reserve   a snapshot file is written
    less than that                       the snapshot is streamed instead (`snapshots.stream`)
    less than half of the reserve        transfers in progress are aborted

The reserve is only a threshold: no space is allocated, and other processes can still fill the disk.
This module only checks the free space, and callers must abort their own transfers.
"""

from __future__ import annotations

import errno
import os
import shutil
from typing import Final

# The space to leave free for the WAL and the database: the size of four WAL segments, or a tenth of
# the disk if that is smaller.
RESERVE_BYTES_MAX: Final = 256 << 20
RESERVE_PART: Final = 10


def reserve_bytes(disk_bytes: int) -> int:
    """Return the reserve of a disk of this size."""
    return min(RESERVE_BYTES_MAX, disk_bytes // RESERVE_PART)


class DiskSpace:
    """Free-space checks for one snapshot transfer on the disk of `directory`.

    Create the object when the transfer starts, because the abort threshold depends on the free
    space at that time. Raises OSError.
    """

    __slots__ = ("_directory", "_least_bytes", "_reserve_bytes")

    def __init__(self, directory: str) -> None:
        disk = shutil.disk_usage(directory)
        self._directory = directory
        self._reserve_bytes = reserve_bytes(disk.total)
        # The transfer is aborted when free space falls below half of the reserve. If less than the
        # reserve is free at the start, the threshold is half of that initial free space.
        self._least_bytes = min(self._reserve_bytes, disk.free) // 2

    def expect(self, size_bytes: int) -> None:
        """Raise OSError (ENOSPC) if writing `size_bytes` more would use up part of the reserve."""
        if self._free_bytes() < size_bytes + self._reserve_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), self._directory)

    @property
    def is_short(self) -> bool:
        """Whether free space is so low that the transfer must be aborted."""
        return self._free_bytes() < self._least_bytes

    def demand(self, size_bytes: int) -> None:
        """Raise OSError (ENOSPC) if writing `size_bytes` more would force the transfer to abort."""
        free_bytes = self._free_bytes()
        if free_bytes < size_bytes + self._least_bytes:
            what = os.strerror(errno.ENOSPC)
            text = (
                f"{what}: {size_bytes} bytes needed plus a reserve for the WAL, {free_bytes} free"
            )
            raise OSError(errno.ENOSPC, text)

    def _free_bytes(self) -> int:
        return shutil.disk_usage(self._directory).free
