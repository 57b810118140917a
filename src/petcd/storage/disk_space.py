"""How much of a disk snapshots may take: the log and the database need what is left.

A member ends when one of these two cannot grow.  So snapshots go before them, by the free space::

    more than a copy and the reserve    a copy is made
    less                                none is made: see `snapshot_stream`
    less than half of the reserve       what is on its way is given up

It does not do: reserving anything (others write to the same disk), giving up.
"""

from __future__ import annotations

import errno
import os
import shutil
from typing import Final

# Four segments of the log, or on a small disk a tenth of it.
RESERVE_BYTES_MAX: Final = 256 << 20
RESERVE_PART: Final = 10


class DiskSpace:
    """The room on the disk of `directory`, for something that begins now.  Raises OSError."""

    __slots__ = ("_directory", "_least_bytes", "_reserve_bytes")

    def __init__(self, directory: str) -> None:
        disk = shutil.disk_usage(directory)
        self._directory = directory
        self._reserve_bytes = min(RESERVE_BYTES_MAX, disk.total // RESERVE_PART)
        # On a disk that is nearly full already, half of the little that there is.
        self._least_bytes = min(self._reserve_bytes, disk.free) // 2

    def expect(self, size_bytes: int) -> None:
        """Raises OSError (ENOSPC) when so much more would not leave the reserve."""
        if self._free_bytes() < size_bytes + self._reserve_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), self._directory)

    @property
    def is_short(self) -> bool:
        """Whether so little is left that what began then has to end."""
        return self._free_bytes() < self._least_bytes

    def demand(self, size_bytes: int) -> None:
        """Raises OSError (ENOSPC) when what began then has to end before it has so much more."""
        free_bytes = self._free_bytes()
        if free_bytes < size_bytes + self._least_bytes:
            what = os.strerror(errno.ENOSPC)
            text = (
                f"{what}: {size_bytes} bytes needed plus a reserve for the WAL, {free_bytes} free"
            )
            raise OSError(errno.ENOSPC, text)

    def _free_bytes(self) -> int:
        return shutil.disk_usage(self._directory).free
