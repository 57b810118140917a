"""Tells a member's backup whether it shares a disk with the member, and what the member uses."""

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from petcd.storage.disk_space import NO_LIMIT, Disk, file_sizes, measure

# Btrfs subvolumes and ZFS datasets have their own device numbers, but share their free space. Two
# directories therefore also count as one disk once they have agreed on this many sizes in a row.
_AGREEMENTS: Final = 3


class MemberDisk:
    """The member's `snap` and `wal` directories, as seen from the disk of its `backup` directory.

    `is_low` returns whether a disk has refused the member space. Runs on the backup's threads.
    """

    def __init__(self, *, backup: str, snap: str, wal: str, is_low: Callable[[], bool]) -> None:
        self._backup = backup
        self._snap = snap
        self._wal = wal
        self._is_low = is_low
        self._shared: list[str] = []
        self._agreed: dict[str, set[int]] = {}

    @property
    def lacks_space(self) -> bool:
        """Whether the member lacks space, and the last `used_bytes` found it on this disk."""
        return bool(self._shared) and self._is_low()

    def is_shared(self) -> bool:
        """Return whether the member has files on the backup's disk."""
        return self.used_bytes(measure(self._backup)) is not None or bool(self._shared)

    def used_bytes(self, disk: Disk) -> int | None:
        """Return the size of the member's files on `disk`, or None if its database is elsewhere."""
        shared = self._shared = [path for path in (self._snap, self._wal) if self._has(disk, path)]
        if self._snap not in shared:
            return None
        return sum(sum(file_sizes(path).values()) for path in shared)

    def _has(self, disk: Disk, path: str) -> bool:
        with suppress(OSError):
            if os.stat(path).st_dev == os.stat(self._backup).st_dev:
                return True
        agreed = self._agreed.setdefault(path, set())
        if len(agreed) < _AGREEMENTS:
            if measure(path).free_bytes == disk.free_bytes != NO_LIMIT:
                agreed.add(disk.free_bytes)
            else:
                agreed.clear()
        return len(agreed) >= _AGREEMENTS
