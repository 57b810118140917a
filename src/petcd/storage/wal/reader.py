"""Reads a WAL in one pass, from a snapshot's position (the start index) to the end.

The replay rules are etcd's, except where noted:

* An entry replaces the entry with the same index and all later entries (a new leader overwrote an
  uncommitted tail). A gap between entries is corruption. In petcd, an entry at or before the start
  index also replaces all later entries that were read before it. etcd 3.5 skips such an entry, and
  so brings back entries that a leader had overwritten. The term of that etcd member's last entry is
  then too old, and the member may vote for a candidate that lacks committed entries.
* The last hard state wins. The metadata must be identical in every segment.
* The start position must have a snapshot record with the same index and term. In petcd, a record
  with that index and another term is no error. It is left over if a crash interrupts the
  installation of a leader's snapshot, and a forced recovery then commits the member's own entries.
* petcd only: if the WAL's entry at the start index has a different term than the snapshot, the
  snapshot came from a leader and replaced the whole Raft log. Entries written before the snapshot
  record are then discarded.

The CRC covers a record's data but not its type. An entry without data has the same encoding as a
hard state. A flipped bit in the type can therefore turn such an entry into a hard state, or the
reverse, without failing the CRC check. The reader detects this by checking Raft's invariants: entry
terms start at 1 and neither decrease nor jump by more than 2**32, and the term and commit index of
hard states never decrease.

Reading modifies nothing, so tools can read the WAL of a running member. The caller chooses the
start position and truncates any torn tail.
"""

import errno
import os
from typing import Final

from google_crc32c import extend

from petcd.core.raft.types import Entry, EntryType, HardState
from petcd.storage.errors import WalCorrupt, WalNotFound, WalSnapshotNotFound
from petcd.storage.files import Files, OsFiles
from petcd.storage.wal.record import (
    ENTRY,
    METADATA,
    SNAPSHOT,
    STATE,
    SnapshotRecord,
    encode_hard_state,
    parse_hard_state,
    parse_snapshot,
)
from petcd.storage.wal.segment import (
    Segment,
    SegmentWalk,
    content_end,
    list_segments,
    select_segments,
)
from petcd.storage.wal.tail import corruption_at
from petcd.wire.fast.hot import DecodeError, parse_raft_entry
from petcd.wire.stamp import stamp_field

# The reader treats an entry as corrupt if its term exceeds the terms of all earlier hard states and
# snapshot records by more than this. Real terms grow by one per election. Such a jump occurs when a
# hard state record is misread as an entry: its vote, a 64-bit member ID, is then taken for the
# term. Snapshot records count because a rewritten segment has its hard state after its entries.
_TERM_JUMP: Final = 1 << 32
# A start index greater than any real index, so that the reader retains no entries.
_BEYOND: Final = 1 << 64


class Replay:
    """The contents of a WAL after a start position.

    Attributes:
        entries: The contiguous entries after the start. Entries above ``hard_state.commit`` may
            still be overwritten.
        snapshots: All snapshot records that were read.
        start_stamp: The last stamp at the start position, or b"" if the WAL lacks it.
        torn_bytes: The size of the torn tail that was skipped, or 0 for a clean end.
    """

    __slots__ = ("entries", "hard_state", "metadata", "snapshots", "start_stamp", "torn_bytes")

    def __init__(self) -> None:
        self.metadata = b""
        self.hard_state = HardState()
        self.entries: list[Entry] = []
        self.snapshots: list[SnapshotRecord] = []
        self.start_stamp = b""
        self.torn_bytes = 0


class WalReader:
    """Reads the WAL's segments once, and collects their contents in `replay`.

    The reader also records the state that is needed to append to the WAL afterwards. `start` is
    (index, term) of the snapshot to start after. If `start` is None, no entries are collected.

    Attributes:
        last_index: Index of the last entry or snapshot record written.
        crc: The running CRC at the end of the WAL.
        end: Offset after the last valid record in the last segment.
        last_size: Length of the last segment.
        batch_start: Offset of the last batch of entries in the last segment.
        last_batch: The bytes from `batch_start` to `end`.
    """

    __slots__ = (
        "_file",
        "_has_metadata",
        "_known_term",
        "_term_at_start",
        "batch_start",
        "crc",
        "directory",
        "end",
        "files",
        "last_batch",
        "last_index",
        "last_size",
        "matched",
        "replay",
        "start_index",
        "start_term",
    )

    def __init__(self, files: Files, directory: str, start: tuple[int, int] | None) -> None:
        self.files = files
        self.directory = directory
        self.start_index, self.start_term = start or (_BEYOND, 0)
        self.replay = Replay()
        self.crc = 0
        self.end = 0
        self.last_size = 0
        self.last_batch = b""
        self.batch_start = 0
        self.last_index = 0
        self.matched = start is None
        self._file = ""
        self._has_metadata = False
        self._known_term = 0
        self._term_at_start = 0  # Term of the WAL's entry at the start index, or 0 if none.

    def read(self, segments: list[Segment]) -> None:
        """Read `segments`, the last of which may have a torn tail.

        Raises WalCorrupt, WalSnapshotNotFound, OSError.
        """
        for position, segment in enumerate(segments):
            self._file = os.path.join(self.directory, segment.name)
            data = self.files.read(self._file)
            walk = SegmentWalk(data, self.crc if position else None)
            has_header = self._take(walk)
            self._check_end(walk, has_header, position == len(segments) - 1)
            self.crc = walk.crc or 0
            fixed = data[: walk.end] if position == len(segments) - 1 else data
            segment.synced = (len(fixed), extend(0, fixed))
        if not self.matched:
            raise WalSnapshotNotFound(self.directory, self.start_index, self.start_term)
        known = max(self.start_index, self.last_index)
        if self.replay.hard_state.commit > known:
            why = f"committed up to {self.replay.hard_state.commit}, but entries end at {known}"
            raise WalCorrupt(self._file, self.end, why)

    def _check_end(self, walk: SegmentWalk, has_header: bool, last: bool) -> None:
        """Raise WalCorrupt if the data after the last valid record is corrupt.

        An incomplete segment header always counts as corruption, never as a torn write.
        """
        content = content_end(walk.data)
        corruption = walk.fault
        if last and has_header:
            corruption = corruption_at(
                walk.data, walk.end, content, walk.fault, is_unpadded=walk.is_unpadded
            )
        elif content > walk.end or not has_header:
            corruption = corruption or "zeros instead of a record"
        if corruption:
            raise self._corrupt(walk.end, corruption)
        self.end, self.last_size = walk.end, len(walk.data)
        if last:
            self.last_batch = walk.data[self.batch_start : walk.end]
        self.replay.torn_bytes = max(0, content - walk.end)

    def _take(self, walk: SegmentWalk) -> bool:
        """Add a segment's records to `self.replay`.

        Returns False if the segment's header is incomplete.
        """
        offset = self.batch_start = 0
        has_header = closed = False
        entries, start = self.replay.entries, self.start_index
        try:
            for offset, kind, data in walk.records():
                if kind == ENTRY:
                    if closed:
                        self.batch_start, closed = offset, False
                    entry_type, term, index, payload = parse_raft_entry(data)
                    limit = self._known_term + _TERM_JUMP
                    if entry_type > EntryType.CONF_CHANGE_V2 or not 0 < term <= limit:
                        raise self._corrupt(offset, f"an entry of type {entry_type}, term {term}")
                    if index > start:
                        self._truncate_for(offset, term, index)
                        entries.append(Entry(entry_type, term, index, payload))
                    else:
                        entries.clear()
                        self._term_at_start = term if index == start else 0
                    self.last_index = index
                elif kind == STATE:
                    closed = True
                    self._take_state(data, offset)
                elif kind == SNAPSHOT:
                    self._take_snapshot(parse_snapshot(data), stamp_field(data))
                elif kind == METADATA:
                    self._take_metadata(data, offset)
                    has_header = True
                else:
                    raise self._corrupt(offset, f"record of unknown type {kind}")
                if not has_header:
                    raise self._corrupt(offset, "the segment does not start with metadata")
        except DecodeError as error:
            raise self._corrupt(offset, f"unreadable record: {error}") from None
        return has_header

    def _truncate_for(self, offset: int, term: int, index: int) -> None:
        """Prepare to add the entry with this `term` and `index` to the replayed entries.

        Drops the entries at or after `index`, which the new entry overwrites. Raises WalCorrupt if
        the new entry would leave a gap in the indexes or has a lower term than the entry before it.
        """
        entries = self.replay.entries
        position = index - self.start_index - 1
        if position < len(entries):
            del entries[position:]
        elif position > len(entries):
            before = self.start_index + len(entries)
            raise self._corrupt(offset, f"entry {index} follows entry {before}")
        term_before = entries[-1].term if entries else 0
        if term < term_before:
            raise self._corrupt(offset, f"entry {index} of term {term} follows term {term_before}")

    def _take_state(self, data: bytes, offset: int) -> None:
        before, state = self.replay.hard_state, parse_hard_state(data)
        if state.term < before.term or state.commit < before.commit:
            raise self._corrupt(offset, f"{state} follows {before}")
        if encode_hard_state(state) != data:
            raise self._corrupt(offset, "a hard state has unexpected fields")
        self.replay.hard_state = state
        self._known_term = max(self._known_term, state.term)

    def _take_snapshot(self, snapshot: SnapshotRecord, stamp: bytes) -> None:
        self.replay.snapshots.append(snapshot)
        self._known_term = max(self._known_term, snapshot.term)
        self.last_index = max(self.last_index, snapshot.index)
        if (snapshot.index, snapshot.term) == (self.start_index, self.start_term):
            if not self.matched and self._term_at_start not in (0, snapshot.term):
                self.replay.entries.clear()
            self.matched, self.replay.start_stamp = True, stamp

    def _take_metadata(self, data: bytes, offset: int) -> None:
        if self._has_metadata and data != self.replay.metadata:
            raise self._corrupt(offset, "metadata differs from earlier segments")
        self.replay.metadata, self._has_metadata = data, True

    def _corrupt(self, offset: int, why: str) -> WalCorrupt:
        return WalCorrupt(self._file, offset, why)


def read_wal(
    directory: str, snapshot: tuple[int, int] = (0, 0), files: Files | None = None
) -> Replay:
    """Read the WAL after `snapshot` (index, term) without modifying it.

    Raises WalNotFound, WalCorrupt, WalSnapshotNotFound, OSError.
    """
    disk = OsFiles() if files is None else files
    reader = WalReader(disk, directory, snapshot)
    reader.read(select_segments(list_segments(disk, directory), snapshot[0], directory))
    return reader.replay


def read_metadata(directory: str) -> bytes:
    """Return the metadata of the first readable segment. Raises WalNotFound, OSError."""
    disk = OsFiles()
    for segment in list_segments(disk, directory):
        walk = SegmentWalk(disk.read(os.path.join(directory, segment.name)), None)
        for _, kind, data in walk.records():
            if kind == METADATA:
                return data
            break
    raise WalNotFound(directory, "no segment has a readable header")


def valid_snapshots(directory: str, files: Files | None = None) -> list[SnapshotRecord]:
    """Return the WAL's snapshot records whose index is at most the commit index.

    A member can start only from one of these records. If a segment is missing, only the segments
    after the last gap are read, and a corrupt segment is skipped if later records do not need it.
    The last segment is read directly from disk, because after a failed
    sync the page cache can hold data that the disk does not. Raises WalNotFound, WalCorrupt,
    OSError.
    """
    disk = OsFiles() if files is None else files
    segments = list_segments(disk, directory)
    if not segments:
        raise WalNotFound(directory, "no segment files")
    _forget_cached(disk, os.path.join(directory, segments[-1].name))
    first = len(segments) - 1
    while first and segments[first - 1].sequence == segments[first].sequence - 1:
        first -= 1
    return _snapshots_in(disk, directory, segments[first:])


def _snapshots_in(disk: Files, directory: str, segments: list[Segment]) -> list[SnapshotRecord]:
    reader = WalReader(disk, directory, None)
    try:
        reader.read(segments)
    except WalCorrupt as corruption:
        names = [segment.name for segment in segments]
        later = segments[names.index(os.path.basename(corruption.file)) + 1 :]
        records = _snapshots_in(disk, directory, later) if later else []
        records = [record for record in records if record.index >= later[0].index]
        if not records:
            raise
        return records
    commit = reader.replay.hard_state.commit
    return [snapshot for snapshot in reader.replay.snapshots if snapshot.index <= commit]


def _forget_cached(disk: Files, path: str) -> None:
    """Sync a file and evict it from the page cache.

    Does nothing if this process may not open the file for writing.
    """
    try:
        file = disk.open(path)
    except OSError as error:
        if error.errno in (errno.EACCES, errno.EPERM, errno.EROFS):
            return
        raise
    try:
        file.sync()
        file.reread(0, len(disk.read(path)))
    finally:
        file.close()
