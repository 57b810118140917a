"""The space plan: how a member and its backup divide a file system.

The space goes to these uses, in order:

    use                               rule
    a margin, for the next writes     `margin_bytes`; no copy and no backup takes it
    the WAL                           `wal_bytes`
    the database                      `pages_bytes_max`, for early compaction
    one copy of the database          `DiskSpace`: defragmentation, catch-up, download, verification
    the backup                        `backup.space.limit_bytes`

`planned_bytes` gives the disk that holds all of these at a full quota. The plan consists only of
estimates, which never reject a write. `reserve` has the space that a member really owns.
"""

import errno
import os
import shutil
import sys
from collections.abc import Collection
from contextlib import suppress
from enum import IntEnum
from typing import Final, NamedTuple

NO_LIMIT: Final = sys.maxsize
FULL_ERRORS: Final = (errno.ENOSPC, errno.EDQUOT)
NO_SPACE_ERRORS: Final = (*FULL_ERRORS, errno.EFBIG)
DATA, WAL, BACKUP = "data", "WAL", "backup"

# The margin has the size of four WAL segments, or of a tenth of the disk if that is smaller.
MARGIN_BYTES_MAX: Final = 256 << 20
MARGIN_PART: Final = 10
_WAL_SEGMENT_BYTES: Final = 64_000_000
_WAL_SEGMENTS: Final = 5  # the default of --max-wals
# These sizes are multiples of the size of the data. docs/reference/performance.md has measurements.
PACKED_RATIO_MAX: Final = 2.2  # a defragmented file, for the row sizes that suit LMDB least
_FILE_RATIO: Final = 3.5  # the upper end of typical files without defragmentation
_BACKUP_RATIO: Final = 5  # a snapshot, changes of twice its size, and room for two snapshots


class DiskState(IntEnum):
    """Whether a member has room for more data. The numbers are sent to the leader."""

    OK = 1
    """The reserves are complete, or free pages of the database replace them."""
    LOW = 2
    """A disk has refused space, and the member lives on its reserve."""
    STALLED = 3
    """A commit does not fit even without the reserve, or a snapshot that is needed does not."""


class Disk(NamedTuple):
    """The size and the free space of a disk, without the blocks that are reserved for root."""

    total_bytes: int = NO_LIMIT
    free_bytes: int = NO_LIMIT


def measure(directory: str) -> Disk:
    """Return the disk that holds `directory`, or an unlimited disk if that is unknown. Blocks."""
    with suppress(OSError):
        total, used, free = shutil.disk_usage(directory)
        if 0 < total < NO_LIMIT:  # Some FUSE file systems report no size, or the largest.
            hidden = max(0, total - used - free)
            # ext4 reserves a twentieth. More than that can be other volumes' use of a shared pool.
            return Disk(total - min(hidden, total // 20), free)
    return Disk()


def file_sizes(directory: str) -> dict[str, int]:
    """Return the disk space of each file in a directory that may be changing. Blocks."""
    sizes = {}
    with suppress(OSError), os.scandir(directory) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                status = entry.stat()
                sizes[entry.name] = 512 * status.st_blocks or status.st_size
    return sizes


def margin_bytes(disk_bytes: int) -> int:
    """Return the margin of a disk of this size."""
    return min(MARGIN_BYTES_MAX, disk_bytes // MARGIN_PART)


def wal_bytes(segments: int = _WAL_SEGMENTS) -> int:
    """Return the size of the kept segments, the spare, and a segment that awaits its deletion."""
    return ((segments or _WAL_SEGMENTS) + 2) * _WAL_SEGMENT_BYTES


def catch_up_copies(*, has_holes: bool) -> int:
    """Return how many copies of the database a catch-up adds (see `snapshots.staging`)."""
    return 1 if has_holes else 2


def pages_bytes_max(disk_bytes: int, *, has_holes: bool) -> int:
    """Return how much of a disk the used pages of the database may take.

    The rule uses the disk's size and not its free space, so a temporary copy raises no alarm.
    """
    other_bytes = min(wal_bytes() + MARGIN_BYTES_MAX, 2 * disk_bytes // MARGIN_PART)
    return (disk_bytes - other_bytes) // (1 + catch_up_copies(has_holes=has_holes))


def disk_bytes_for(pages_bytes: int, *, has_holes: bool) -> int:
    """Return the size of a disk whose `pages_bytes_max` is `pages_bytes`."""
    copies_bytes = pages_bytes * (1 + catch_up_copies(has_holes=has_holes))
    return copies_bytes + min(wal_bytes() + MARGIN_BYTES_MAX, copies_bytes // 4)


def planned_bytes(
    uses: Collection[str], quota_bytes: int, *, wal_segments: int = 0, has_holes: bool = True
) -> int:
    """Return the size of a file system for `uses`, which are among DATA, WAL and BACKUP."""
    quota_bytes, size_bytes = max(0, quota_bytes), 0
    if DATA in uses:
        size_bytes = disk_bytes_for(int(_FILE_RATIO * quota_bytes), has_holes=has_holes)
    if WAL in uses:
        copies = (DATA in uses) * (1 + catch_up_copies(has_holes=has_holes))
        used_bytes = int(copies * _FILE_RATIO * quota_bytes) + wal_bytes(wal_segments)
        size_bytes = max(size_bytes, used_bytes + margin_bytes(used_bytes))
    return size_bytes + (BACKUP in uses) * _BACKUP_RATIO * quota_bytes


class DiskSpace:
    """Free-space checks for one copy of the database on the disk of `directory`::

        free space                           behavior
        at least the copy plus the margin    a snapshot file may be written
        less than that                       the snapshot is streamed instead (`snapshots.stream`)
        less than half of the margin         the caller must abort its transfer

    Create the object when the transfer starts, because the abort threshold depends on the free
    space at that time. The methods block.
    """

    __slots__ = ("_directory", "_least_bytes", "_margin_bytes")

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._margin_bytes = margin_bytes(measure(directory).total_bytes)
        # The transfer is aborted when free space falls below half of the margin. If less than the
        # margin is free at the start, the threshold is half of that initial free space.
        self._least_bytes = min(self._margin_bytes, self._free_bytes()) // 2

    def has_room(self, size_bytes: int) -> bool:
        """Return whether writing `size_bytes` more would leave the whole margin."""
        return self._free_bytes() >= size_bytes + self._margin_bytes

    def expect(self, size_bytes: int) -> None:
        """Raise OSError (ENOSPC) if writing `size_bytes` more would use up part of the margin."""
        if not self.has_room(size_bytes):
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
            text = f"{what}: {size_bytes} bytes needed plus a margin for the WAL, {free_bytes} free"
            raise OSError(errno.ENOSPC, text)

    def _free_bytes(self) -> int:
        """XFS holds blocks after the end of a growing file, and frees them for any other write."""
        free_bytes = measure(self._directory).free_bytes
        with suppress(OSError), os.scandir(self._directory) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    status = entry.stat()
                    free_bytes += max(0, 512 * status.st_blocks - status.st_size)
        return free_bytes
