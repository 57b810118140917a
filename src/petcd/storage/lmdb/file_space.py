"""How the size of the data (`storage.data_size`) relates to the pages of the file and to the disk.

The pages that hold the data can be several times its size, so the quota alone does not keep the
file on its disk. `is_low` follows from space that the member owns (see `storage.reserve`), whereas
`compaction_target` is an estimate that only makes the automatic compaction start early.
"""

from typing import Final

from petcd.storage.disk_space import NO_LIMIT, PACKED_RATIO_MAX, Disk, pages_bytes_max
from petcd.storage.reserve import MARGIN_PART, working_bytes

# The size of a database without data. It is less than the pages of an empty LMDB or bbolt file.
EMPTY_BYTES: Final = 16 << 10
# The size of the disk never lowers the target below this part of the quota. So little data
# fills that many pages only if they are sparse or hold tombstones, which no compaction changes.
_FLOOR_PART: Final = 3
# Free pages of this part of a small file replace the margin, so that deleting keys can cure it.
_SMALL_PART: Final = 10
# The data is about half of the size of full pages, for the row sizes that suit LMDB least.
_DENSITY_MIN: Final = 0.5
# Full leaf pages are at most this multiple of their data, for rows of equal size.
_LEAF_RATIO_MAX: Final = 1.55
# The pages of the trees' roots and of the rows that count as no data.
_FIXED_BYTES: Final = 128 << 10
# A tombstone takes this much in its row and in the manifest, in addition to its key.
_TOMBSTONE_BYTES: Final = 72


class FileSpace:
    """The sizes of a database file as of its last commit.

    Attributes:
        data_bytes: The size of the data.
        live_bytes: The pages in use.
        manifest_bytes: The part of `live_bytes` that holds the manifests.
        overflow_bytes: The part of `live_bytes` in which large values have their own pages.
        file_bytes: All pages.
        disk: The disk of the file.
        limit_bytes: The size of the memory map or `ulimit -f`, which the file cannot outgrow.
        owned_bytes: The space of the file and of its reserve.
        is_short: Whether the disk has no more space than `owned_bytes`.
        tombstone_bytes: The space that deleting all keys would take.

    Any thread may set the last five attributes.
    """

    __slots__ = (
        "_unpackable_bytes",
        "data_bytes",
        "disk",
        "file_bytes",
        "is_short",
        "limit_bytes",
        "live_bytes",
        "manifest_bytes",
        "overflow_bytes",
        "owned_bytes",
        "tombstone_bytes",
    )

    def __init__(self, data_bytes: int) -> None:
        self.data_bytes = data_bytes
        self.live_bytes = self.manifest_bytes = self.file_bytes = 0
        self.overflow_bytes = self._unpackable_bytes = self.tombstone_bytes = 0
        self.disk = Disk()
        self.limit_bytes = self.owned_bytes = NO_LIMIT
        self.is_short = False

    def note_new_file(self) -> None:
        """Call this before `note_pages` for a file that has just been written, and so is packed."""
        self._unpackable_bytes = NO_LIMIT

    def note_pages(self, *, live_bytes: int, manifest_bytes: int, overflow_bytes: int) -> None:
        """Record the pages in use, after `data_bytes` has been updated."""
        self.live_bytes, self.manifest_bytes = live_bytes, manifest_bytes
        self.overflow_bytes = overflow_bytes
        self._unpackable_bytes = min(self._unpackable_bytes, self._excess_bytes())

    def note_keys(self, *, count: int, key_bytes: int) -> None:
        """Record the number of live keys and their total length."""
        rows_bytes = count * _TOMBSTONE_BYTES + key_bytes
        pages_bytes = int(PACKED_RATIO_MAX * key_bytes)  # A long key can need its own pages.
        self.tombstone_bytes = min(max(rows_bytes, pages_bytes), self.live_bytes)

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

    def working_bytes(self) -> int:
        """Return the part of the reserve that is for the steps of compactions and other commits."""
        disk_bytes = min(self.disk.total_bytes, self.limit_bytes)
        return working_bytes(data_bytes=self.data_bytes, disk_bytes=disk_bytes)

    def reserve_bytes(self) -> int:
        """Return the size of a complete reserve.

        A delete is one Raft entry, so its tombstones cannot be committed in steps, and a compaction
        can free the deleted rows only afterwards. The reserve therefore holds all tombstones.
        """
        return self.working_bytes() + self.tombstone_bytes

    def unused_bytes(self) -> int:
        """Return the space that commits have without the disk: the free pages and the reserve."""
        return min(self.owned_bytes, self.limit_bytes) - self.live_bytes

    def is_low(self, pending_bytes: int) -> bool:
        """Return whether `pending_bytes` of data leave less unused than a reserve and its margin.

        Free pages replace both, so deleting keys cures a full disk although the file does not
        shrink. A compaction may be unable to use the pages beside an open view, but then waits.
        """
        end_bytes = min(self.owned_bytes, self.limit_bytes) if self.is_short else self.limit_bytes
        margin_bytes = min(self.working_bytes() // MARGIN_PART, self.file_bytes // _SMALL_PART)
        pages_bytes = self.live_bytes + int(pending_bytes / _DENSITY_MIN)
        return end_bytes - pages_bytes < self.reserve_bytes() + margin_bytes

    def compaction_target(self, quota_bytes: int) -> int:
        """Estimate the size of the data at which the disk is full, or has no room for a copy.

        The second limit never keeps the pages below `quota_bytes`, which etcd would allow too.
        """
        with_copy_bytes = max(
            pages_bytes_max(self.disk.total_bytes, has_holes=True) - self.live_bytes,
            quota_bytes - (self.live_bytes - self.manifest_bytes),
            quota_bytes // _FLOOR_PART - self.in_use_bytes(),
        )
        free_bytes = self.file_bytes - self.live_bytes + self.disk.free_bytes
        return self.in_use_bytes() + min(with_copy_bytes, int(_DENSITY_MIN * free_bytes))
