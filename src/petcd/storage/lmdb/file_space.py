"""How the size of the data (`storage.data_size`) relates to the pages of the file and to the disk.

The pages that hold the data can be several times its size, so the quota alone does not keep the
file on its disk. `FileSpace.disk_quota` therefore finds two smaller quotas, and
`server.space_quota` decides whether they apply:

* The planned quota keeps the pages within their part of the disk's size (`storage.disk_space`). The
  operator can then still delete keys, which writes tombstones, and defragment. This quota applies
  only once the pages reach the configured quota. Until then, the file is no larger than a quota on
  pages, like etcd's, would allow.
* The last quota stops the growth just before the free space runs out, where etcd would exit. Only
  this quota depends on other programs' files.

A limit that the disk does not show, such as a user's disk quota, counts as the size of the disk.
Such a limit is sought by trial (`storage.disk_limit`) as the pages near the quota, and again as
they grow. A trial that has found a limit is not repeated until the file is replaced or reopened,
because each such trial briefly leaves the user's other programs without space.
"""

from typing import Final

from petcd.storage.disk_limit import find_limit
from petcd.storage.disk_space import (
    NO_LIMIT,
    PACKED_RATIO_MAX,
    RESERVE_BYTES_MAX,
    UNLIMITED,
    Disk,
    DiskQuota,
    disk_bytes_for,
    pages_bytes_max,
    reserve_bytes,
)
from petcd.storage.holes import can_punch_holes

# The size of a database without data. It is less than the pages of an empty LMDB or bbolt file.
EMPTY_BYTES: Final = 16 << 10
# The quota is lowered only once less than this part of it is left. Alerts on the share of the quota
# then warn before the alarm.
_WARNING_PART: Final = 4
# The size of the disk never lowers the quota below this part of it. So little data fills that many
# pages only if they are sparse or hold tombstones, and the newest tombstones can be compacted only
# after a later write.
_FLOOR_PART: Final = 3
# The data is about half of the size of full pages, for the row sizes that suit LMDB least.
_DENSITY_MIN: Final = 0.5
# Full leaf pages are at most this multiple of their data, for rows of equal size.
_LEAF_RATIO_MAX: Final = 1.55
# The pages of the trees' roots and of the rows that count as no data.
_FIXED_BYTES: Final = 128 << 10
# The last quota leaves this part of the pages free, for tombstones and for the writes that Raft has
# already accepted. A fixed margin would stop a small database on a disk that still has room for
# many of its writes, and so would a margin that follows the size of a delayed commit.
_MARGIN_PART: Final = 12
# The last quota does not apply while the data can still double, and a large commit fits.
_COMMIT_BYTES: Final = 32 << 20


class FileSpace:
    """The sizes of a database file as of its last commit.

    Attributes:
        data_bytes: The size of the data.
        live_bytes: The pages in use.
        manifest_bytes: The part of `live_bytes` that holds the manifests.
        overflow_bytes: The part of `live_bytes` in which large values have their own pages.
        file_bytes: All pages.
        map_bytes: The size of the memory map, which the file cannot outgrow.
        disk: The disk of the file. Any thread may replace this attribute.
        limit_bytes: The size to which a limit that the disk does not show lets the file grow.
    """

    __slots__ = (
        "_committed_disk",
        "_has_holes",
        "_quota_bytes",
        "_tried_live_bytes",
        "_unpackable_bytes",
        "data_bytes",
        "disk",
        "file_bytes",
        "limit_bytes",
        "live_bytes",
        "manifest_bytes",
        "map_bytes",
        "overflow_bytes",
    )

    def __init__(self, data_bytes: int) -> None:
        self.data_bytes = data_bytes
        self.live_bytes = self.manifest_bytes = self.file_bytes = self.map_bytes = 0
        self.overflow_bytes = self._unpackable_bytes = 0
        self._has_holes = True
        self.disk = self._committed_disk = Disk()
        self.limit_bytes = NO_LIMIT
        self._quota_bytes = self._tried_live_bytes = 0

    @property
    def is_disk_short(self) -> bool:
        """Whether a large commit may depend on the free pages inside the file."""
        growth_bytes = min(self.limit_bytes, self.map_bytes) - self.file_bytes
        return min(self.disk.free_bytes, growth_bytes) < RESERVE_BYTES_MAX

    def note_new_file(self) -> None:
        """Call this before `note_pages` for a file that has just been written, and so is packed."""
        self._unpackable_bytes = NO_LIMIT
        # `seek_limit` tries again, because the operator may have raised the limit.
        self.limit_bytes, self._tried_live_bytes = NO_LIMIT, 0

    def note_pages(self, *, live_bytes: int, manifest_bytes: int, overflow_bytes: int) -> None:
        """Record the pages in use, after `data_bytes` has been updated."""
        self.live_bytes, self.manifest_bytes = live_bytes, manifest_bytes
        self.overflow_bytes, self._committed_disk = overflow_bytes, self.disk
        self._unpackable_bytes = min(self._unpackable_bytes, self._excess_bytes())

    def seek_limit(self, directory: str) -> None:
        """Update `limit_bytes` if the last quota of `disk_quota` needs it. Blocks.

        Call this before a commit, on its thread.
        """
        step_bytes = self._quota_bytes // _WARNING_PART
        due_bytes = max(self._quota_bytes - step_bytes, self._tried_live_bytes)
        if step_bytes <= 0 or self.live_bytes < due_bytes or self.limit_bytes != NO_LIMIT:
            return
        self._tried_live_bytes = self.live_bytes + step_bytes
        # A disk of this size would not lower the quota before the next trial.
        pages_bytes = self._tried_live_bytes + step_bytes
        self._has_holes = can_punch_holes(directory)
        wanted_bytes = disk_bytes_for(pages_bytes, has_holes=self._has_holes)
        self.limit_bytes = find_limit(
            directory, file_bytes=self.file_bytes, wanted_bytes=wanted_bytes
        )

    def in_use_bytes(self) -> int:
        """Return the size that the quota limits."""
        return EMPTY_BYTES + self.data_bytes

    def packed_bytes(self) -> int:
        """Estimate the size of the file after a defragmentation, rather too high than too low.

        What the last defragmentation could not remove, such as tombstones, counts as packed. A job
        that defragments by `reusable_bytes` therefore does not repeat its work.
        """
        return self.live_bytes - max(0, self._excess_bytes() - self._unpackable_bytes)

    def _excess_bytes(self) -> int:
        """Return by how much the pages in use exceed what the data needs in full pages."""
        leaf_data_bytes = max(0.0, self.data_bytes - self.overflow_bytes / PACKED_RATIO_MAX)
        rows_bytes = self.overflow_bytes + int(_LEAF_RATIO_MAX * leaf_data_bytes)
        return max(0, self.live_bytes - self.manifest_bytes - _FIXED_BYTES - rows_bytes)

    def reusable_bytes(self) -> int:
        """Estimate how much data the space that a defragmentation frees would hold."""
        packed_bytes = self.packed_bytes()
        density = min(1.0, max(_DENSITY_MIN, self.in_use_bytes() / packed_bytes))
        return int(density * (self.file_bytes - packed_bytes))

    def disk_quota(self, quota_bytes: int, is_committing: bool = False) -> DiskQuota:
        """Return the sizes at which the data fills the disk or the map, or UNLIMITED.

        A commit in progress takes free space while its rows still count as pending. To count those
        rows only once, this method uses the last measurement from before the commit.
        """
        if not is_committing:
            self._committed_disk = self.disk
        self._quota_bytes = quota_bytes
        disk, near_bytes = self._committed_disk, quota_bytes // _WARNING_PART
        left_bytes = quota_bytes - (self.live_bytes - self.manifest_bytes)
        has_room = disk.free_bytes > quota_bytes + RESERVE_BYTES_MAX
        if quota_bytes < 0 or (left_bytes > near_bytes and has_room):
            return UNLIMITED
        total_bytes = min(disk.total_bytes, self.limit_bytes)
        pages_bytes = pages_bytes_max(total_bytes, has_holes=self._has_holes)
        planned_bytes = min(
            self.map_bytes - reserve_bytes(self.map_bytes) - self.live_bytes,
            max(pages_bytes - self.live_bytes, quota_bytes // _FLOOR_PART - self.in_use_bytes()),
        )
        # The margin is below what a copy leaves free (`DiskSpace`), so no copy raises an alarm.
        margin_bytes = min(reserve_bytes(total_bytes) * 3 // 8, self.live_bytes // _MARGIN_PART)
        end_bytes = self.file_bytes + disk.free_bytes + disk.privileged_bytes
        last_bytes = (
            min(end_bytes, self.limit_bytes, self.map_bytes) - self.live_bytes - margin_bytes
        )
        soon_bytes = max(self.data_bytes, _COMMIT_BYTES)
        found = DiskQuota(
            self._quota_with(max(left_bytes, planned_bytes), near_bytes),
            self._quota_with(int(_DENSITY_MIN * last_bytes), min(near_bytes, soon_bytes)),
        )
        return found if min(found.planned_bytes, found.last_bytes) < quota_bytes else UNLIMITED

    def _quota_with(self, left_bytes: int, near_bytes: int) -> int:
        return max(1, self.in_use_bytes() + left_bytes) if left_bytes <= near_bytes else NO_LIMIT
