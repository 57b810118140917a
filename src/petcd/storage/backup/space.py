"""Keeps the files of a timeline within one limit (`limit_bytes`).

A chain is a snapshot with the changes up to the next snapshot. Only a newer snapshot makes a chain
removable, so a backup whose only chain reaches the limit could never continue. The rules are:

1. A chain ends early, before it takes a large part of the limit (`is_snapshot_due`).
2. If the next snapshot would not fit (`is_short`), `shortage` removes old chains.
3. If the writes outrun these rules, the writer pauses before it uses the room of the next snapshot
   (`fits_changes`), and continues with a snapshot (`must_replace_chain`).

This module only estimates, from names and sizes. `retention` decides what is safe to remove.
"""

import errno
import os
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from petcd.base.go_text.units import format_size
from petcd.storage.backup.member_disk import MemberDisk
from petcd.storage.backup.names import BackupFile, is_expired, parse_name
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.disk_space import Disk, file_sizes, margin_bytes, measure

# The shares of a disk that a backup may take. Both give the backup at least four times the quota
# on the disks of `disk_space.planned_bytes`, and the smaller share leaves the member its plan.
OWN_DISK_SHARE: Final = 0.8
MEMBER_DISK_SHARE: Final = 0.4
# A smaller limit is a mistake, such as a number of gigabytes.
LIMIT_BYTES_MIN: Final = 1 << 20
# The files are listed again after this time, or once this part of the room may be used up.
LISTING_S: Final = 60.0
_LISTING_PART: Final = 32
# The headers, markers and partly used blocks of a file, and the rows that count as no data.
_OVERHEAD_BYTES: Final = 64 << 10
# Old chains are removed this part of the limit early, so that the writer continues meanwhile.
_SLACK_PART: Final = 8


class NoRoom(OSError):
    """A write was not attempted, because of the limit or for the member's sake."""

    def __init__(self, path: str, why: str) -> None:
        super().__init__(errno.ENOSPC, f"{os.strerror(errno.ENOSPC)} ({why})", path)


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
    def finished_bytes(self) -> int:
        """The size of all chains."""
        return self.older_bytes + self.snapshot_bytes + self.changes_bytes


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


def limit_bytes(disk: Disk, *, backup_bytes: int, member_bytes: int | None, set_bytes: int) -> int:
    """Return the limit of a backup, which never includes the disk's margin.

    The limit is `set_bytes`, or if that is 0, a share of the disk. Other programs' files do not
    count as part of the disk, so that the rest is really there for the member. `member_bytes` is
    None unless the member's database is on the disk. Its files and copies do count, so a
    defragmentation costs no history unless the member then has more than half of the disk.
    """
    usable_bytes = disk.free_bytes + backup_bytes
    share_bytes = OWN_DISK_SHARE * usable_bytes
    if member_bytes is not None:
        share_bytes = min(share_bytes, MEMBER_DISK_SHARE * (usable_bytes + member_bytes))
    return max(0, min(set_bytes or int(share_bytes), usable_bytes - margin_bytes(disk.total_bytes)))


class Usage(NamedTuple):
    """A timeline's files and their limit, at one moment.

    Attributes:
        free_bytes: The free space beyond the disk's margin.
        next_bytes: The space that the next snapshot needs.
    """

    files: Files
    limit_bytes: int
    free_bytes: int
    next_bytes: int
    guarantee: Guarantee

    @property
    def room_bytes(self) -> int:
        """By how much the backup may grow."""
        return self.limit_bytes - self.files.finished_bytes

    @property
    def is_short(self) -> bool:
        """Whether old chains should be removed."""
        return self.room_bytes < self.next_bytes + self.limit_bytes // _SLACK_PART

    @property
    def _removable_bytes(self) -> int:
        """The size of the chains beyond the guaranteed number."""
        removable = max(0, self.files.snapshots - self.guarantee.snapshots)
        return self.files.older_bytes * removable // max(1, self.files.snapshots - 1)

    @property
    def _replaced_bytes(self) -> int:
        """The size of the chain that a new snapshot makes removable."""
        return (self.files.finished_bytes - self._removable_bytes) // self.guarantee.snapshots

    @property
    def _does_snapshot_gain_room(self) -> bool:
        """A gain below the slack would make the writer take one snapshot after another."""
        slack_bytes = self.next_bytes // _SLACK_PART + _OVERHEAD_BYTES
        return self._replaced_bytes > self.next_bytes + slack_bytes

    @property
    def does_removal_help(self) -> bool:
        """Whether the writer could continue without the removable chains."""
        removed_bytes = self._removable_bytes
        files = self.files._replace(
            older_bytes=self.files.older_bytes - removed_bytes,
            snapshots=min(self.files.snapshots, self.guarantee.snapshots),
        )
        after = self._replace(files=files, free_bytes=self.free_bytes + removed_bytes)
        return after.fits_changes(_OVERHEAD_BYTES) or after.fits_snapshot

    def fits_changes(self, size_bytes: int) -> bool:
        """Return whether an unfinished segment may grow to `size_bytes`."""
        left_bytes = self.room_bytes - size_bytes
        if left_bytes < 0 or self.free_bytes <= 0:
            return False
        leaves_room = left_bytes + self._removable_bytes >= self.next_bytes
        return leaves_room or not self._does_snapshot_gain_room

    @property
    def fits_snapshot(self) -> bool:
        """Whether a snapshot may begin."""
        if self.next_bytes > self.free_bytes:
            return False
        if self.next_bytes <= self.room_bytes:
            return True
        if self.guarantee.keeps_period and self._removable_bytes:
            return False  # The oldest chain will expire without a new snapshot.
        # The snapshot exceeds the limit, but only until the chain that it replaces is removed.
        fits_afterwards = self.next_bytes <= self.room_bytes + self._replaced_bytes
        return fits_afterwards or self._does_snapshot_gain_room

    def is_snapshot_due(self, writer: str) -> bool:
        """Return whether the latest chain has used its part of the limit."""
        count = self.guarantee.snapshots
        part_bytes = (self.limit_bytes - (count + 1) * self.next_bytes) // (count + 2)
        due_bytes = max(part_bytes, self.next_bytes // 2 + _OVERHEAD_BYTES)
        if writer != self.files.first_writer:  # The writers of a directory need only one snapshot.
            due_bytes += due_bytes // 2
        return self.files.changes_bytes > due_bytes and self.fits_snapshot

    @property
    def must_replace_chain(self) -> bool:
        """Whether an interrupted backup must continue with a snapshot.

        The missed changes can be as large as a snapshot, and would then leave no room for one.
        """
        is_tight = self.room_bytes + self._removable_bytes < 2 * self.next_bytes
        return is_tight and self._does_snapshot_gain_room and self.fits_snapshot


class _Listing(NamedTuple):
    usage: Usage
    written_bytes: int
    due_s: float


class BackupSpace:
    """Measures the `Usage` of one writer. The methods block, and may run on any thread.

    `set_bytes` is the operator's limit, or 0. `next_bytes` returns the space that a snapshot needs,
    or 0 if that is unknown. `short` is called when a listing finds too little room.
    """

    def __init__(
        self,
        writer: TimelineWriter,
        guarantee: Guarantee,
        *,
        set_bytes: int,
        next_bytes: Callable[[], int],
        member: MemberDisk | None,
        short: Callable[[], None],
    ) -> None:
        self._writer = writer
        self._guarantee = guarantee
        self._set_bytes = set_bytes
        self._next_bytes = next_bytes
        self._member = member
        self._short = short
        self._listing: _Listing | None = None

    @property
    def is_member_low(self) -> bool:
        """Whether the writer's member lacks space, and has files on the backup's disk."""
        return self._member is not None and self._member.lacks_space

    def measure(self) -> Usage:
        """List the files, and return the current usage."""
        written_bytes = self._writer.written_bytes
        files, disk = count_files(file_sizes(self._writer.path)), measure(self._writer.path)
        limit = limit_bytes(
            disk,
            backup_bytes=files.finished_bytes + files.unfinished_bytes,
            member_bytes=self._member.used_bytes(disk) if self._member else None,
            set_bytes=self._set_bytes,
        )
        usage = self._usage(files, limit, disk)
        self._listing = _Listing(usage, written_bytes, time.monotonic() + LISTING_S)
        return usage

    def is_snapshot_due(self) -> bool:
        """Return whether the writer should end its chain early."""
        name = self._writer.writer
        return self._estimate().is_snapshot_due(name) and self.measure().is_snapshot_due(name)

    def expect_changes(self, size_bytes: int) -> None:
        """Raise NoRoom unless an unfinished segment may grow to `size_bytes`."""
        self._expect(lambda usage: usage.fits_changes(size_bytes), self._estimate())

    def expect_snapshot(self) -> None:
        """Raise NoRoom unless a snapshot may begin."""
        self._expect(lambda usage: usage.fits_snapshot, self.measure())

    def check_margin(self) -> None:
        """Raise NoRoom if a file that is being written must be abandoned."""
        self._expect(lambda usage: usage.free_bytes >= 0, self._estimate())

    def _expect(self, fits: Callable[[Usage], bool], recent: Usage) -> None:
        if self.is_member_low:
            raise NoRoom(self._writer.directory, "the member needs the space")
        if not fits(recent) and not fits(usage := self.measure()):
            why = f"the backup's limit is {format_size(usage.limit_bytes)}"
            raise NoRoom(self._writer.directory, why)

    def _estimate(self) -> Usage:
        """Return the usage from the current free space and a recent listing."""
        listing = self._listing
        if listing is not None and time.monotonic() < listing.due_s:
            listed = listing.usage
            usage = self._usage(listed.files, listed.limit_bytes, measure(self._writer.path))
            # Some file systems report no free space, and other writers can share the directory.
            written_bytes = self._writer.written_bytes - listing.written_bytes
            changed_bytes = max(written_bytes, abs(usage.free_bytes - listed.free_bytes))
            if changed_bytes < abs(listed.room_bytes) // _LISTING_PART + _OVERHEAD_BYTES:
                return usage
        if (usage := self.measure()).is_short:
            self._short()
        return usage

    def _usage(self, files: Files, limit: int, disk: Disk) -> Usage:
        free_bytes = disk.free_bytes - margin_bytes(disk.total_bytes)
        next_bytes = (self._next_bytes() or files.snapshot_bytes) + _OVERHEAD_BYTES
        return Usage(files, limit, free_bytes, next_bytes, self._guarantee)
