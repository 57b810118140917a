"""Writes snapshots and segments.

A file is streamed to a hidden temporary name, synced, and then renamed, so a file with a final name
is complete and never changes. Each file names the previous file of its run, and an empty marker
names the run's newest file. These links let `verification` name any file that is missing. The
segments of a run also form a hash chain, which `replay` checks. A small segment can take a
cheaper way to its final name (see `spares`).

A failed write raises OSError. The caller must then call `abort` on the file.
"""

import hashlib
import io
import os
import secrets
import tempfile
import threading
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import accumulate, chain
from typing import BinaryIO, Final

from petcd.base.buckets import Row
from petcd.core.mvcc.authors import is_block
from petcd.core.mvcc.revision import KEY_BUCKET, main_bound
from petcd.storage.backup import records
from petcd.storage.backup.ancestry import branches_of
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import CorruptFile
from petcd.storage.backup.framing import FrameWriter
from petcd.storage.backup.key_checks import check_writer_keys
from petcd.storage.backup.names import (
    ALIVE,
    GAP,
    LATEST,
    SNAPSHOT_REQUEST,
    TIMELINE,
    WRITER,
    file_name,
    parse_name,
)
from petcd.storage.backup.reading import read_records, read_start
from petcd.storage.backup.records import (
    Change,
    Changes,
    End,
    Hash,
    Mark,
    Position,
    Rows,
    Run,
    Start,
    Tail,
)
from petcd.storage.backup.spares import SIZES, Spares
from petcd.storage.files import FILE_MODE, OsFiles, sync_data, sync_directory

# These limits bound the memory of readers, and how long encoding one record holds the GIL. A record
# exceeds RECORD_BYTES by at most one row.
RECORD_BYTES: Final = 1 << 20
RECORD_ROWS: Final = 2000
# A large file is synced after this many bytes, because one sync of a whole snapshot would delay the
# WAL's syncs if both are on one disk.
_SYNC_BYTES: Final = 16 << 20


class TimelineWriter:
    """Creates the files of a new run in one timeline. Files may be open on several threads.

    `directory` must exist. Raises OSError, and KeyRejected if `keys` cannot read the backup.
    """

    def __init__(
        self,
        directory: str,
        *,
        timeline: str,
        writer: str,
        keys: Keys | None = None,
        run: Run | None = None,
        uses_spares: bool = False,
    ) -> None:
        check_writer_keys(directory, timeline, keys)
        assert TIMELINE.fullmatch(timeline) and WRITER.fullmatch(writer), (timeline, writer)
        self.directory = directory
        self.timeline = timeline
        self.writer = writer
        self.keys = keys
        self.run = run or Run()
        self.latest: tuple[str, ...] = ()
        self.last_segment_end: Position | None = None
        self.written_bytes = 0  # in finished files
        self._alive = ""
        self.path = os.path.join(directory, timeline)
        self.spares = Spares(self.path, writer) if uses_spares else None
        self.temporary_prefix = f".{writer}-"
        self.lock = threading.Lock()  # Held while a file is linked to its predecessor and renamed.
        OsFiles().make_directory(self.path)
        sync_directory(directory)
        names = os.listdir(self.path)
        self.run_name = _new_run_name(writer, names)
        self.digest = _digest(self.run.parent, self.run_name.encode())
        for name in names:
            if name.startswith(self.temporary_prefix):
                OsFiles().remove(os.path.join(self.path, name))

    def snapshot(self, tail: Tail | None = None) -> SnapshotWriter:
        """Begin a snapshot whose last revisions are `tail`."""
        return SnapshotWriter(self, None, Start(self.run, "", tail or Tail()), self.run_name)

    def segment(self, start: Position, *, fills_gap: bool = False) -> SegmentWriter:
        """Begin a segment for the changes after `start`.

        A segment that `fills_gap` precedes the run's first segment, but is written concurrently.
        It is therefore outside the hash chain, like a snapshot.
        """
        header = Start(self.run, "" if fills_gap else self.digest)
        # Readers accept a spare file only if it continues another file of its run.
        spares = self.spares if self.last_segment_end == start and not fills_gap else None
        return SegmentWriter(self, start, header, self.run_name + GAP * fills_gap, spares)

    def merged_segment(self, first: str) -> SegmentWriter:
        """Begin a segment that replaces the segment at the path `first` and its successors."""
        file = parse_name(os.path.basename(first))
        assert file is not None, first
        return SegmentWriter(self, file.start, read_start(first, self.keys), file.run)

    def branch(self) -> Timeline:
        """List the branch to which this run belongs, which is empty if its files are gone."""
        timeline, parent = read_timeline(self.directory, self.timeline), parse_name(self.run.parent)
        run = parent.run if parent is not None and not self.latest else self.run_name
        found = (one for one in branches_of(timeline, self.keys) if run in one.whole_runs)
        return next(found, replace(timeline, snapshots=[], segments=[]))

    def mark_alive(self, mark: Mark) -> None:
        """Record that the state at `mark` was still current at the mark's time."""
        old, self._alive = self._alive, file_name(None, mark, self.run_name) + ALIVE
        self._move_marker(old, self._alive)

    def _move_marker(self, old: str, new: str) -> None:
        path = os.path.join(self.path, new)
        if old:
            # A rename allocates no inode, so it changes fewer disk blocks than a new file does.
            with suppress(FileNotFoundError):  # Retention or an operator has removed the marker.
                os.rename(os.path.join(self.path, old), path)
                return
        create_marker(path)

    def take_snapshot_request(self) -> bool:
        """Return whether a user has requested a snapshot. Only one writer gets each request."""
        try:
            os.unlink(os.path.join(self.path, SNAPSHOT_REQUEST))
        except FileNotFoundError:
            return False
        return True

    def add_latest(self, name: str, *, replaces: tuple[str, ...]) -> None:
        """Create a `.latest` marker for the file `name`, and remove the markers of `replaces`."""
        self.latest = tuple({*self.latest} - {*replaces} | {name})
        markers = [old + LATEST for old in {*replaces} - {name}]
        self._move_marker(markers.pop() if markers else "", name + LATEST)
        for marker in markers:
            OsFiles().remove(os.path.join(self.path, marker))


class FileWriter:
    """The operations that snapshots and segments share.

    With `spares`, the file stays in memory for as long as it fits a spare file.
    """

    def __init__(
        self,
        owner: TimelineWriter,
        start: Position | None,
        header: Start,
        run: str,
        spares: Spares | None = None,
    ) -> None:
        self._owner = owner
        self._run = run
        self._digest = header.digest
        self._start = start
        self._last: Mark | None = None
        self._is_marked = False  # Whether a mark follows the last rows and changes.
        self._copied_links: set[str] | None = None
        self._synced = 0
        self._spares = spares
        self._temporary = ""
        self._buffer = io.BytesIO()
        self._file: BinaryIO = self._buffer
        self._frames = FrameWriter(self._file, owner.keys)
        if spares is None:
            self._create_temporary()
        self._frames.write(records.encode(header))

    @property
    def size(self) -> int:
        """The number of bytes written so far."""
        return self._frames.size

    def add_hash(self, hash: Hash) -> None:
        """Record a HashKV result for `verification` to compare with."""
        self._write(records.encode(hash))

    def mark(self, mark: Mark) -> None:
        """Record that everything written so far is the complete state at `mark`."""
        before = self._last or self._start or Position(0, 0)
        assert mark.index >= before.index and mark.revision >= before.revision, (before, mark)
        self._write(records.encode(mark))
        self._last, self._is_marked = mark, True

    def finish(self) -> str:
        """Sync the file, give it its final name, and return its path."""
        assert self._last is not None and self._is_marked, "the file does not end with a mark"
        owner = self._owner
        name = file_name(self._start, self._last, self._run)
        path = os.path.join(owner.path, name)
        if self._synced:
            self._sync()  # Sync most of a large file without holding the lock.
        with owner.lock:
            is_merged = self._copied_links is not None
            own_links = owner.latest or (owner.run.parent,)
            links = own_links if self._copied_links is None else self._copied_links
            # A restore skips the segments that end where they start, so the chain skips them too.
            is_chained = self._digest and not is_merged and self._start != self._last.position
            if is_chained:
                self._digest = _digest(self._digest, self._frames.checksum + name.encode())
            previous = tuple(sorted(set(links) - {name, ""}))
            end = End(owner.timeline, name, previous, is_merged, self._digest)
            self._store(records.encode(end), path)
            if self._digest and not is_merged:
                owner.last_segment_end = self._last.position
            owner.written_bytes += self.size
            if is_chained:
                owner.digest = self._digest
            if self._run.startswith(owner.run_name):
                owner.add_latest(name, replaces=() if is_merged else owner.latest)
        return path

    def _store(self, end: bytes, path: str) -> None:
        """Append the end record, and make the file durable under the name `path`."""
        size_bytes = self._frames.final_size(end)
        if self._spares is not None and size_bytes <= SIZES[-1]:
            padding = b" " * (SIZES[bisect_left(SIZES, size_bytes)] - size_bytes)
            self._frames.write(end + padding, is_last=True)  # The end record is JSON.
            self._spares.store(self._buffer.getvalue(), path)
            return
        if not self._temporary:
            self._create_temporary()
        self._frames.write(end, is_last=True)
        self._sync()
        self._file.close()
        os.rename(self._temporary, path)
        sync_directory(self._owner.path)

    def _create_temporary(self) -> None:
        # The temporary name cannot repeat, because mkstemp creates the file exclusively.
        owner = self._owner
        fd, self._temporary = tempfile.mkstemp(".tmp", owner.temporary_prefix, owner.path)
        self._file = self._frames.file = os.fdopen(fd, "wb")
        self._file.write(self._buffer.getvalue())

    def abort(self) -> None:
        """Remove the unfinished file. Does nothing after `finish` has succeeded."""
        with suppress(OSError):
            self._file.close()
        with suppress(OSError):
            os.unlink(self._temporary)

    def _write_rows(self, bucket: bytes, flat: Sequence[bytes]) -> None:
        for offset in range(0, len(flat), 2 * RECORD_ROWS):
            part = flat[offset : offset + 2 * RECORD_ROWS]
            for low, high in _split(list(accumulate(map(len, part)))[1::2]):
                self._write(records.encode_rows(bucket, part[2 * low : 2 * high]))
                self._is_marked = False

    def _write(self, message: bytes) -> None:
        self._frames.write(message)
        if not self._temporary and self.size > SIZES[-1]:
            self._create_temporary()
        if self.size - self._synced >= _SYNC_BYTES:
            self._sync()

    def _sync(self) -> None:
        self._file.flush()
        sync_data(self._file.fileno())
        self._synced = self.size


class SnapshotWriter(FileWriter):
    """Writes the whole database at one position: the buckets, and then one mark."""

    def add_buckets(self, buckets: Iterable[tuple[bytes, Iterator[list[Row]]]]) -> None:
        """Write each bucket's rows, which must be sorted by key."""
        for name, chunks in buckets:
            for rows in chunks:
                self._write_rows(name, list(chain.from_iterable(rows)))


class SegmentWriter(FileWriter):
    """Writes the changes after a position, with a mark after each batch of whole Raft entries."""

    def __init__(
        self,
        owner: TimelineWriter,
        start: Position,
        header: Start,
        run: str,
        spares: Spares | None = None,
    ) -> None:
        super().__init__(owner, start, header, run, spares)
        self._last_row = main_bound(start.revision + 1)
        self._copied: set[str] = set()
        self._authors: Change | None = (
            None  # the latest change of a row of authors, not written yet
        )

    def add_rows(self, rows: Iterable[Row]) -> None:
        """Write new rows of the key bucket, in ascending order."""
        self.add_flat_rows(list(chain.from_iterable(rows)))

    def add_flat_rows(self, flat: Sequence[bytes]) -> None:
        """Write new rows of the key bucket, given as alternating row keys and values."""
        if flat:
            assert flat[0] > self._last_row, (self._last_row, flat[0])
            self._last_row = flat[-2]
            self._write_rows(KEY_BUCKET, flat)

    def add_changes(self, changes: Sequence[Change]) -> None:
        """Write changes to the other buckets, in the order in which they happened.

        Each write repeats a growing row of authors, so only the last version of the row is stored.
        """
        due = []
        for change in changes:
            if not is_block(change.bucket, change.key):
                due.append(change)
                continue
            if self._authors is not None and self._authors.key != change.key:
                due.append(self._authors)
            self._authors = change
        self._write_changes(due)

    def finish(self) -> str:
        """Sync the file, give it its final name, and return its path."""
        if self._authors is not None and self._last is not None and self._is_marked:
            self._write_changes([self._authors])
            self.mark(self._last)
        return super().finish()

    def _write_changes(self, changes: Sequence[Change]) -> None:
        for offset in range(0, len(changes), RECORD_ROWS):
            part = list(changes[offset : offset + RECORD_ROWS])
            sizes = [len(change.key) + len(change.value or b"") for change in part]
            for low, high in _split(list(accumulate(sizes))):
                self._write(records.encode(Changes(part[low:high])))
                self._is_marked = False

    def copy(self, path: str) -> None:
        """Append the segment at `path`, which must start where this segment ends so far.

        The merged segment takes over the links of the copied segments to files outside it, so the
        copied segments can be deleted after `finish`. Raises BackupError, OSError.
        """
        for record in read_records(path, self._owner.keys):
            if isinstance(record, Rows):
                self.add_rows(record.rows)
            elif isinstance(record, Changes):
                self.add_changes(record.changes)
            elif isinstance(record, Mark):
                self.mark(record)
            elif isinstance(record, Hash):
                self.add_hash(record)
            elif isinstance(record, Start):
                if record.digest != self._digest:
                    raise CorruptFile(path, "it does not continue the previous segment")
            else:
                self._digest = record.digest
                links = (self._copied_links or set()) | set(record.previous)
                self._copied_links = links - self._copied
                self._copied.add(record.name)


def _digest(previous: str, data: bytes) -> str:
    return hashlib.sha256(previous.encode() + data).hexdigest()


def _new_run_name(writer: str, existing: list[str]) -> str:
    """Return a run name that is in none of the `existing` file names.

    The name starts with the writer, and a member ID or the lock of `petcd backup run` has one
    process at a time, so the name is unique in the directory. The 48 random bits separate the run
    from the runs of clones, of other directories, and of copies that retain older files. Should
    two such runs share a name, their hash chains differ, and `replay` rejects the mixture.
    """
    while True:
        run = f"{writer}x{secrets.token_hex(6)}"
        if not any(run in name for name in existing):
            return run


def create_marker(path: str) -> None:
    """Create an empty file with mode 0600, unless it exists. Raises OSError."""
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, FILE_MODE))


def _split(totals: list[int]) -> Iterator[tuple[int, int]]:
    """Yield index ranges of about RECORD_BYTES each, given the running total of the item sizes."""
    low = 0
    while low < len(totals):
        high = bisect_left(totals, (totals[low - 1] if low else 0) + RECORD_BYTES, low) + 1
        yield low, high
        low = high
