"""How the size of the data (`storage.data_size`) relates to the pages of the file and to the disk.

The pages that hold the data can be several times its size, so the quota alone does not keep the
file on its disk. A member exits when its disk is full. `FileSpace.usable_quota` therefore lowers
the member's quota, which leads to an ordinary NOSPACE alarm, if both of these hold:

1. The pages of the rows reach the configured quota. Until then, the file is no larger than a quota
   on pages, like etcd's, would allow. A disk that fills up earlier stops only its own member, which
   is better than an alarm for the whole cluster.
2. The disk or the memory map has no room for more pages.

The pages may take half of the disk, less the reserve of `storage.disk_space`. The other half lets
the operator delete keys, which writes tombstones, and defragment. That bound uses the disk's size
and not its free space, so the temporary copy of a snapshot or a defragmentation raises no alarm.
On a disk that other files fill, the pages must also leave half of the reserve free.

A limit that the disk does not show, such as a user's disk quota, counts as the size of the disk.
Such a limit is sought by trial (`storage.disk_limit`) as the pages near the quota, and again as
they grow. A trial that has found a limit is not repeated until the file is replaced or reopened,
because each such trial briefly leaves the user's other programs without space.
"""

import shutil
from contextlib import suppress
from typing import Final, NamedTuple

from petcd.storage.disk_limit import NO_LIMIT, find_limit
from petcd.storage.disk_space import reserve_bytes

# The size of a database without data. It is less than the pages of an empty LMDB or bbolt file.
EMPTY_BYTES: Final = 16 << 10
# The quota is lowered only once less than this part of it is left. Alerts on the share of the quota
# then warn before the alarm, and a small disk that holds little data changes nothing.
_WARNING_PART: Final = 4
# The size of the disk never lowers the quota below this part of it. So little data fills that many
# pages only if they are sparse or hold tombstones, and the newest tombstones can be compacted only
# after a later write.
_FLOOR_PART: Final = 3
# The data is about half of the size of full pages, for the row sizes that suit LMDB least.
_DENSITY_MIN: Final = 0.5


class Disk(NamedTuple):
    """The size and the free space of a disk. A size of 0 means that both are unknown."""

    total_bytes: int
    free_bytes: int


def measure(directory: str) -> Disk:
    """Return the state of the disk that holds `directory`. Blocks."""
    with suppress(OSError):
        usage = shutil.disk_usage(directory)
        return Disk(usage.total, usage.free)
    return Disk(0, 0)


class FileSpace:
    """The sizes of a database file as of its last commit.

    Attributes:
        data_bytes: The size of the data.
        live_bytes: The pages in use.
        manifest_bytes: The part of `live_bytes` that holds the manifests.
        file_bytes: All pages.
        map_bytes: The size of the memory map, which the file cannot outgrow.
        disk: The disk of the file. Any thread may replace this attribute.
        limit_bytes: The size to which a limit that the disk does not show lets the file grow.
    """

    __slots__ = (
        "_quota_bytes",
        "_tried_live_bytes",
        "data_bytes",
        "disk",
        "file_bytes",
        "limit_bytes",
        "live_bytes",
        "manifest_bytes",
        "map_bytes",
    )

    def __init__(self, data_bytes: int) -> None:
        self.data_bytes = data_bytes
        self.live_bytes = self.manifest_bytes = self.file_bytes = self.map_bytes = 0
        self.disk = Disk(0, 0)
        self.limit_bytes = NO_LIMIT
        self._quota_bytes = self._tried_live_bytes = 0

    def forget_limit(self) -> None:
        """Let `seek_limit` try again, because the operator may have raised the limit."""
        self.limit_bytes, self._tried_live_bytes = NO_LIMIT, 0

    def seek_limit(self, directory: str) -> None:
        """Update `limit_bytes` if the last quota of `usable_quota` needs it. Blocks.

        Call this before a commit, on its thread.
        """
        step_bytes = self._quota_bytes // _WARNING_PART
        due_bytes = max(self._quota_bytes - step_bytes, self._tried_live_bytes)
        if step_bytes <= 0 or self.live_bytes < due_bytes or self.limit_bytes != NO_LIMIT:
            return
        self._tried_live_bytes = self.live_bytes + step_bytes
        # A disk of this size would not lower the quota before the next trial.
        pages_bytes = self._tried_live_bytes + step_bytes
        wanted_bytes = 2 * (pages_bytes + reserve_bytes(3 * pages_bytes))
        self.limit_bytes = find_limit(
            directory, file_bytes=self.file_bytes, wanted_bytes=wanted_bytes
        )

    def in_use_bytes(self) -> int:
        """Return the size that the quota limits."""
        return EMPTY_BYTES + self.data_bytes

    def reusable_bytes(self) -> int:
        """Estimate how much data the free pages hold once they are as full as the other pages."""
        density = min(1.0, max(_DENSITY_MIN, self.in_use_bytes() / self.live_bytes))
        return int(density * (self.file_bytes - self.live_bytes))

    def usable_quota(self, quota_bytes: int) -> int:
        """Return `quota_bytes`, or the smaller size at which the data fills the disk or the map."""
        self._quota_bytes = quota_bytes
        left_bytes = quota_bytes - (self.live_bytes - self.manifest_bytes)
        if quota_bytes < 0 or left_bytes > quota_bytes // _WARNING_PART:
            return quota_bytes
        left_bytes = max(left_bytes, self._room_bytes(quota_bytes))
        if left_bytes > quota_bytes // _WARNING_PART:
            return quota_bytes
        return max(1, min(quota_bytes, self.in_use_bytes() + left_bytes))

    def _room_bytes(self, quota_bytes: int) -> int:
        """Return by how much the pages in use may grow."""
        room_bytes = self.map_bytes - reserve_bytes(self.map_bytes) - self.live_bytes
        disk = self.disk
        if not disk.total_bytes:
            disk = Disk(NO_LIMIT, NO_LIMIT)
        total_bytes = min(disk.total_bytes, self.limit_bytes)
        free_bytes = min(disk.free_bytes, self.limit_bytes - self.file_bytes)
        reserve = reserve_bytes(total_bytes)
        below_floor_bytes = quota_bytes // _FLOOR_PART - self.in_use_bytes()
        return min(
            room_bytes,
            max(total_bytes // 2 - reserve - self.live_bytes, below_floor_bytes),
            free_bytes - reserve // 2 + self.file_bytes - self.live_bytes,
        )
