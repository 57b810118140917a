"""Keeps a backup within the space that the plan leaves it (`storage.disk_space`).

A chain is a snapshot with the changes up to the next snapshot. Only a newer snapshot makes a chain
removable, so a backup whose only chain fills the disk could never continue. The rules are:

1. While the next snapshots would not fit (`is_short`), the housekeeper removes old chains, unless
   the writer could not continue even then (`can_continue`).
2. A chain ends early, before it takes a large part of the space (`is_snapshot_due`).
3. If the writes outrun these rules, the writer stops before it uses the space of the next snapshot
   (`expect_changes`), and continues with a snapshot (`must_replace_chain`).

This module only estimates, from names and sizes. `retention` decides what is safe to remove.
"""

import errno
import os
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from petcd.base.go_text.units import format_size
from petcd.storage.backup.names import BackupFile, is_expired, parse_name
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.disk_space import MARGIN_BYTES_MAX, Claim, Disk, file_sizes, measure

# The files are listed again after this time, or once the free space has changed by this part.
LISTING_S: Final = 60.0
_LISTING_PART: Final = 32
# The headers, markers and partly used blocks of a file, and the rows that count as no data.
_OVERHEAD_BYTES: Final = 64 << 10
# Old chains are removed this much too early, so that the writer continues during the removal.
_SLACK_BYTES_MAX: Final = 2 * MARGIN_BYTES_MAX
_SLACK_PART: Final = 6
# On a disk that cannot hold a second snapshot, this part of the chain's size stays free. The backup
# can then still continue after most keys have been deleted.
_LAST_PART: Final = 10


class NoRoom(OSError):
    """The plan has no space for a write, which was not attempted."""

    def __init__(self, path: str, kept_bytes: int) -> None:
        kept = f" (the backup must leave {format_size(kept_bytes)} free)" if kept_bytes else ""
        super().__init__(errno.ENOSPC, os.strerror(errno.ENOSPC) + kept, path)


AUTO_RETENTION_S: Final = 72 * 3600.0
AUTO_RETENTION_COUNT: Final = 2


class Guarantee(NamedTuple):
    """The parts of the retention that are not `auto`, which no shortage overrides."""

    keeps_period: bool = False
    snapshots: int = 1


class Files(NamedTuple):
    """The disk space of a timeline's files.

    Attributes:
        older_bytes: The chains before the newest snapshot.
        snapshot_bytes: The newest snapshot.
        changes_bytes: The segments after that snapshot.
        unfinished_bytes: The files that are being written.
        first_writer: The lowest name among the writers of those segments.
    """

    older_bytes: int = 0
    snapshot_bytes: int = 0
    changes_bytes: int = 0
    unfinished_bytes: int = 0
    snapshots: int = 0
    first_writer: str = ""

    @property
    def chain_bytes(self) -> int:
        """The size of the latest chain."""
        return self.snapshot_bytes + self.changes_bytes

    @property
    def finished_bytes(self) -> int:
        """The size of all chains."""
        return self.older_bytes + self.chain_bytes


def count_files(sizes: dict[str, int]) -> Files:
    """Sum up the sizes of a timeline's files, which are given by name."""
    files = sorted(filter(None, map(parse_name, sizes)), key=BackupFile.order)
    snapshots = [file for file in files if file.is_snapshot]
    newest = snapshots[-1:]
    older = {file for file in files if newest and is_expired(file, *newest)}
    changes = set(files) - older - set(newest)
    return Files(
        older_bytes=sum(sizes[file.name] for file in older),
        snapshot_bytes=sum(sizes[file.name] for file in newest),
        changes_bytes=sum(sizes[file.name] for file in changes),
        unfinished_bytes=sum(size for name, size in sizes.items() if name.endswith(".tmp")),
        snapshots=len(snapshots),
        first_writer=min((file.writer for file in changes), default=""),
    )


class Budget(NamedTuple):
    """The rules, for one state of the disk. `next_bytes` is the size of the next snapshot."""

    free_bytes: int
    claim: Claim
    files: Files
    next_bytes: int
    guarantee: Guarantee

    @property
    def floor_bytes(self) -> int:
        """The free space at which the backup stops. It cannot give guaranteed history back."""
        return self.claim.wanted_bytes if self.guarantee.keeps_period else self.claim.needed_bytes

    @property
    def _open_bytes(self) -> int:
        """The free space as it was before the unfinished files."""
        return self.free_bytes + self.files.unfinished_bytes

    @property
    def room_bytes(self) -> int:
        """By how much the backup can grow without using space that others want."""
        return self._open_bytes - self.claim.wanted_bytes

    @property
    def _share_bytes(self) -> int:
        return max(0, self.room_bytes + self.files.finished_bytes - self.claim.download_bytes)

    @property
    def capacity_bytes(self) -> int:
        """The backup's files plus the free space. Only other users of the disk change this sum."""
        return self._open_bytes + self.files.finished_bytes

    @property
    def _removable_bytes(self) -> int:
        """The size of the chains beyond the guaranteed number."""
        files = self.files
        removable = max(0, files.snapshots - self.guarantee.snapshots)
        return files.older_bytes * removable // max(1, files.snapshots - 1)

    @property
    def _spare_bytes(self) -> int:
        """The free space for a snapshot, once the removable chains are gone."""
        return self._open_bytes + self._removable_bytes - self.claim.download_bytes

    @property
    def can_continue(self) -> bool:
        """Whether the writer has room for changes or a snapshot without the removable chains."""
        files = self.files._replace(
            older_bytes=self.files.older_bytes - self._removable_bytes,
            snapshots=min(self.files.snapshots, self.guarantee.snapshots),
        )
        after = self._replace(free_bytes=self.free_bytes + self._removable_bytes, files=files)
        return after.fits_changes(_OVERHEAD_BYTES) or after.may_try_snapshot

    @property
    def is_short(self) -> bool:
        """Whether old chains should be removed.

        Two snapshots must fit, because a restored cluster starts a new timeline, which may not
        remove these files, and must be able to replace its own snapshot.
        """
        claim, slack_bytes = self.claim, min(_SLACK_BYTES_MAX, self._share_bytes // _SLACK_PART)
        second_bytes = claim.margin_bytes + self.next_bytes - claim.copied_bytes
        kept_bytes = max(claim.wanted_bytes, second_bytes)
        return self._open_bytes < kept_bytes + self.next_bytes + claim.download_bytes + slack_bytes

    @property
    def _replaced_bytes(self) -> int:
        """The size of the chain that a new snapshot replaces, or the mean of guaranteed chains."""
        if self.guarantee.snapshots == 1:
            return self.files.chain_bytes
        return self.files.finished_bytes // max(self.files.snapshots, self.guarantee.snapshots)

    @property
    def _is_replacement_smaller(self) -> bool:
        return self._replaced_bytes > self.next_bytes * 9 // 8 + _OVERHEAD_BYTES

    def fits_changes(self, size_bytes: int) -> bool:
        """Return whether an unfinished segment may grow to `size_bytes`."""
        left_bytes, margin_bytes = self._open_bytes - size_bytes, self.claim.margin_bytes
        if left_bytes < self.floor_bytes or self.free_bytes <= margin_bytes:
            return False
        spare_bytes, kept_bytes = self._spare_bytes - margin_bytes, self.next_bytes * 9 // 8
        # If the snapshot's space is gone already, stopping now would gain nothing.
        is_replaceable = spare_bytes >= min(self.next_bytes, self.files.snapshot_bytes)
        if not (is_replaceable and self._is_replacement_smaller):
            spare_bytes += self.claim.download_bytes
            kept_bytes = min(kept_bytes, self.files.chain_bytes // _LAST_PART)
        return spare_bytes - size_bytes >= kept_bytes

    @property
    def fits_snapshot(self) -> bool:
        """Whether a snapshot fits. It may borrow space that the older files will return."""
        left_bytes = self.free_bytes - self.next_bytes - self.claim.download_bytes
        if left_bytes >= self.floor_bytes:
            return True
        is_last_resort = self.files.snapshots <= self.guarantee.snapshots
        may_borrow = is_last_resort or not self.guarantee.keeps_period
        repays = (
            self._is_replacement_smaller or left_bytes + self._replaced_bytes >= self.floor_bytes
        )
        return may_borrow and repays and left_bytes >= self.claim.margin_bytes

    @property
    def may_try_snapshot(self) -> bool:
        """Whether a snapshot may begin. On a compressing file system, less space can be enough."""
        least_bytes = max(self.next_bytes // 2, self.files.snapshot_bytes)
        return self.fits_snapshot or (not self.floor_bytes and self.free_bytes >= least_bytes)

    def is_snapshot_due(self, writer: str) -> bool:
        """Return whether the latest chain has used its part of the space."""
        count = self.guarantee.snapshots
        part_bytes = (self._share_bytes - (count + 1) * self.next_bytes) // (count + 2)
        limit_bytes = max(part_bytes, self.next_bytes // 2 + _OVERHEAD_BYTES)
        if writer != self.files.first_writer:  # The writers of a directory need only one snapshot.
            limit_bytes += limit_bytes // 2
        return self.files.changes_bytes > limit_bytes and self.fits_snapshot

    @property
    def must_replace_chain(self) -> bool:
        """Whether an interrupted backup must continue with a snapshot.

        The missed changes can be as large as a snapshot, and would then leave no room for one.
        """
        is_tight = self._spare_bytes - self.floor_bytes < self.next_bytes * 9 // 4
        return is_tight and self._is_replacement_smaller and self.fits_snapshot


class _Listing(NamedTuple):
    files: Files
    claim: Claim
    free_bytes: int
    due_s: float


class BackupSpace:
    """Measures the `Budget` of one writer. The methods block, and may run on any thread.

    `data_bytes` returns the size of the cluster's data, or 0 if that is unknown. `claim` returns
    what others need of the disk, given the size of the backup. `short` is called when a listing
    finds too little space.
    """

    def __init__(
        self,
        writer: TimelineWriter,
        guarantee: Guarantee,
        *,
        data_bytes: Callable[[], int],
        claim: Callable[[Disk, int], Claim],
        short: Callable[[], None],
    ) -> None:
        self._writer = writer
        self._guarantee = guarantee
        self._data_bytes = data_bytes
        self._claim = claim
        self._short = short
        self._listing: _Listing | None = None

    def measure(self) -> Budget:
        """List the files, and return the current budget."""
        files, disk = count_files(file_sizes(self._writer.path)), measure(self._writer.path)
        claim = self._claim(disk, files.finished_bytes + files.unfinished_bytes)
        self._listing = _Listing(files, claim, disk.free_bytes, time.monotonic() + LISTING_S)
        return self._budget(self._listing, disk.free_bytes)

    def is_snapshot_due(self) -> bool:
        """Return whether the writer should end its chain early."""
        name = self._writer.writer
        return self._estimate().is_snapshot_due(name) and self.measure().is_snapshot_due(name)

    def expect_changes(self, size_bytes: int) -> None:
        """Raise NoRoom unless an unfinished segment may grow to `size_bytes`."""
        if self._estimate().fits_changes(size_bytes):
            return
        if not (budget := self.measure()).fits_changes(size_bytes):
            raise NoRoom(self._writer.directory, budget.floor_bytes)

    def expect_snapshot(self) -> None:
        """Raise NoRoom unless a snapshot may begin."""
        if not (budget := self.measure()).may_try_snapshot:
            raise NoRoom(self._writer.directory, budget.floor_bytes)

    def check_reserve(self) -> None:
        """Raise NoRoom if a file that is being written must be abandoned."""
        if (budget := self._estimate()).free_bytes < budget.claim.margin_bytes:
            raise NoRoom(self._writer.directory, budget.claim.margin_bytes)

    def _estimate(self) -> Budget:
        """Return the budget from the current free space and a recent listing."""
        listing, free_bytes = self._listing, measure(self._writer.path).free_bytes
        if listing is not None and time.monotonic() < listing.due_s:
            room_bytes = abs(free_bytes - listing.claim.wanted_bytes)
            if abs(free_bytes - listing.free_bytes) < room_bytes // _LISTING_PART + _OVERHEAD_BYTES:
                return self._budget(listing, free_bytes)
        if (budget := self.measure()).is_short:
            self._short()
        return budget

    def _budget(self, listing: _Listing, free_bytes: int) -> Budget:
        next_bytes = (self._data_bytes() or listing.files.snapshot_bytes) + _OVERHEAD_BYTES
        return Budget(free_bytes, listing.claim, listing.files, next_bytes, self._guarantee)
