"""Writes one stream (see `capture`) to the backup directory.

One thread writes the segments. A second thread writes the base, and later the periodic snapshots,
so that a long snapshot never delays a segment. Any error ends the stream, except an error in a
periodic snapshot. The service then starts a new stream, which closes the gap.

The event loop calls only `start`, `add` and `end`, and reads attributes. None of these block.
"""

import errno
import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from queue import Empty, SimpleQueue

from petcd.core.mvcc.hashing import HashKV
from petcd.server.backup.base import can_fill, fill_gap, write_snapshot
from petcd.server.backup.batches import Base, Batch
from petcd.server.backup.continuity import Continuity, Diverged
from petcd.server.backup.timing import base_mark, next_mark
from petcd.server.observability.log import LogLines
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.directory import BackupDirectory
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.records import Hash, Mark
from petcd.storage.backup.rotation import SegmentRotation
from petcd.storage.backup.timeline_names import newest_name, next_name
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.lmdb.backend import rest

# The most memory for batches that wait for the directory. A stream that exceeds this limit ends.
QUEUE_BYTES_MAX = 64 << 20
_ITEM_BYTES = 1_000
# How often the stream checks that the directory exists, and that all of its files are there.
DIRECTORY_CHECK_S = 1.0
CATALOG_CHECK_S = 60.0
SNAPSHOT_RETRY_S = 300.0
# A restore replays the segments since the last snapshot. A snapshot is therefore taken early once
# the segments exceed both this size and twice the size of the database.
REPLAY_BYTES = 1 << 30

# An integer confirms that the stream has all entries that were committed before that time.
Item = Batch | Base | HashKV | int


@dataclass(frozen=True, slots=True)
class Destination:
    """What the successive streams of one member share. The callbacks run on the streams' threads.

    Attributes:
        finished: Called with the path of each finished file.
        failed: Called with a description of what failed, and the error.
        diverged: The timelines that this member's history does not continue.
    """

    directory: BackupDirectory
    writer: str
    keys: Keys | None
    snapshot_interval_s: float
    housekeeper: Housekeeper
    log: LogLines
    finished: Callable[[str], None]
    failed: Callable[[str, Exception], None]
    diverged: set[str]


class Stream:
    """Writes a base and the items that follow it.

    Attributes:
        is_open: Whether the stream accepts items.
        has_failed: Whether an error has ended the stream.
        wants_snapshot: Whether the event loop should add a `Base` for a periodic snapshot.
        timeline: The name of the timeline, once it is chosen.
        snapshot_ms: The time of the timeline's newest snapshot, or 0.
    """

    def __init__(self, destination: Destination, base: Base) -> None:
        self.is_open = True
        self.has_failed = self.wants_snapshot = False
        self.timeline = ""
        self.snapshot_ms = self._snapshot_revision = 0
        self._to = destination
        self._queue: SimpleQueue[Item | None] = SimpleQueue()
        self._added_bytes = self._taken_bytes = 0  # Each counter has a single writing thread.
        self._thread = threading.Thread(target=self._run, args=(base,), name="backup", daemon=True)
        self._base_thread: threading.Thread | None = None
        self._has_base = self._awaits_base = False
        self._continuity: Continuity | None = None  # until the stream passes the timeline's end
        self._confirmed_ms = self._durable_ms = 0
        self._hashes: list[HashKV] = []
        self._replay_bytes, self._replay_bytes_max = 0, REPLAY_BYTES
        self._directory_check_s = self._catalog_check_s = self._snapshot_retry_s = 0.0

    # -- on the event loop --------------------------------------------------------------------

    @property
    def restorable_ms(self) -> int:
        """The time up to which finished files contain every committed entry, or 0."""
        return self._durable_ms if self._has_base else 0

    @property
    def is_writing_base(self) -> bool:
        """Whether a snapshot or the segment for a gap is being written."""
        return self._base_thread is not None and self._base_thread.is_alive()

    @property
    def is_running(self) -> bool:
        """Whether one of the stream's threads is still running."""
        return self._thread.is_alive() or self.is_writing_base

    def start(self) -> None:
        """Start writing."""
        self._thread.start()

    def add(self, item: Item) -> bool:
        """Queue an item. Return False if the queue is now full, which has ended the stream."""
        if isinstance(item, Base):
            self.wants_snapshot = False
        self._added_bytes += _size_bytes(item)
        self._queue.put(item)
        if self._added_bytes - self._taken_bytes <= QUEUE_BYTES_MAX:
            return True
        self.end()
        return False

    def end(self) -> None:
        """Write the queued items, and then stop."""
        self.is_open = False
        self._queue.put(None)

    # -- the beginning ------------------------------------------------------------------------

    def _run(self, base: Base) -> None:
        try:
            self._begin(base)
            try:
                self._write_items()
            finally:
                self._segments.abort()
        except Diverged as error:
            self._to.diverged.add(self.timeline)
            self._to.log.warn(
                "the cluster's history does not continue the backup; starting a new timeline",
                previous_timeline=self.timeline,
                reason=str(error),
            )
        except Exception as error:
            self._fail("cannot write to the backup directory", error)
        finally:
            self.is_open = False
            if self.has_failed or self._base_thread is None:
                base.view.close()

    def _fail(self, what: str, error: Exception) -> None:
        if not self.has_failed:
            self.has_failed = True
            self._to.failed(what, error)
            self.end()

    def _begin(self, base: Base) -> None:
        to, stem = self._to, f"{base.timeline_id:016x}"
        if to.directory.prepare():
            to.log.warn("created the backup directory, which did not exist", path=to.directory.path)
        name = newest_name(to.directory.path, stem)
        self.timeline = next_name(stem, name) if name in to.diverged else name
        end = self._find_end(base)
        self._writer = TimelineWriter(
            to.directory.path, timeline=self.timeline, writer=to.writer, keys=to.keys
        )
        to.housekeeper.use(self._writer)
        mark = self._mark = base_mark(base)
        self._segments = SegmentRotation(self._writer, mark, to.finished)
        self._replay_bytes_max = max(REPLAY_BYTES, 2 * base.size_bytes)
        if end is not None and mark.index <= end.index:
            self._has_base = True
            base.view.close()
            return
        self._continuity = None
        if end is not None and can_fill(end, base):
            self._in_base_thread(base, lambda: self._fill(base, end))
            return
        if end is not None:
            to.log.warn(
                "the backup has a gap because the missing revisions are compacted",
                after_revision=end.revision,
                next_revision=mark.revision,
            )
        self._in_base_thread(base, lambda: self._snapshot(base, mark))

    def _find_end(self, base: Base) -> Mark | None:
        """Return the timeline's last restorable state, or None if a snapshot is needed anyway."""
        timeline = self._read_timeline()
        ranges = timeline.ranges()
        if not ranges:
            return None
        try:
            self._continuity = Continuity(timeline, ranges[-1].last, self._to.keys)
        except BackupError as error:
            self._to.log.warn("cannot continue the backup; writing a snapshot", error=str(error))
            return None
        self._continuity.check_base(base)
        return self._continuity.end

    def _read_timeline(self) -> Timeline:
        timeline = read_timeline(self._to.directory.path, self.timeline)
        self.snapshot_ms = max((file.end.time_ms for file in timeline.snapshots), default=0)
        self._snapshot_revision = max((file.end.revision for file in timeline.snapshots), default=0)
        return timeline

    # -- the base thread ----------------------------------------------------------------------

    def _in_base_thread(self, base: Base, write: Callable[[], None]) -> None:
        def run() -> None:
            try:
                write()
                self._has_base = True
            except Exception as error:
                if self._has_base:
                    self._snapshot_retry_s = time.monotonic() + SNAPSHOT_RETRY_S
                    self._to.failed("cannot write a periodic backup snapshot", error)
                else:
                    self._fail("cannot write to the backup directory", error)
            finally:
                base.view.close()

        self._base_thread = threading.Thread(target=run, name="backup-snapshot", daemon=True)
        self._base_thread.start()

    def _snapshot(self, base: Base, mark: Mark) -> None:
        # A snapshot is smaller than the database, which has partly filled pages.
        self._to.directory.check(base.size_bytes // 2)
        path = write_snapshot(self._writer, base, mark, self._to.directory.check)
        self.snapshot_ms, self._snapshot_revision = mark.time_ms, mark.revision
        self._to.log.info("wrote a backup snapshot", path=path, revision=mark.revision)
        self._to.finished(path)
        self._to.housekeeper.run_soon()

    def _fill(self, base: Base, end: Mark) -> None:
        self._to.finished(fill_gap(self._writer, base, end, self._to.directory.check))
        self._to.log.info(
            "continued the backup from the store's history",
            after_revision=end.revision,
            revision=base.moment.revision,
        )

    # -- segments -----------------------------------------------------------------------------

    def _write_items(self) -> None:
        self._catalog_check_s = time.monotonic() + CATALOG_CHECK_S
        while True:
            with suppress(Empty):
                item = self._queue.get(timeout=self._segments.wait_s())
                if item is None:
                    break
                self._write(item)
                self._taken_bytes += _size_bytes(item)
                del item
            self._check_directory()
            self._segments.finish_if_due()
            if self._segments.wait_s() is None:
                self._durable_ms = self._confirmed_ms
            self._schedule_snapshot()
        if not self.has_failed:
            self._finish_at_mark()

    def _write(self, item: Item) -> None:
        if isinstance(item, Batch):
            self._write_batch(item)
        elif isinstance(item, Base):
            self._write_periodic_snapshot(item)
        elif isinstance(item, HashKV):
            self._hashes.append(item)
        elif self._continuity is None or self._mark.index >= self._continuity.end.index:
            self._confirmed_ms = item
        while self._hashes and self._hashes[0].revision <= self._mark.revision:
            found = self._hashes.pop(0)
            if self._continuity is None:
                hash = Hash(found.revision, found.compact_revision, found.hash)
                self._segments.segment().add_hash(hash)
                self._segments.mark(self._mark)

    def _write_batch(self, batch: Batch) -> None:
        if self._continuity is not None:
            self._continuity.check_batch(batch)
            if batch.moment.index > self._continuity.end.index:
                self._continuity = None
                self._segments.end = self._mark
        if batch.moment.index == self._mark.index and batch.is_empty:
            return
        self._mark = next_mark(self._mark, batch.moment)
        if self._continuity is not None or batch.is_empty:
            return  # The timeline already has this batch, or the batch needs no file.
        segment = self._segments.segment()
        for flat in batch.flat_rows():
            segment.add_flat_rows(flat)
            if batch.writes.runs:
                rest()
        segment.add_changes(batch.changes())
        self._segments.mark(self._mark)
        self._replay_bytes += batch.writes.size_bytes

    def _finish_at_mark(self) -> None:
        """Finish the open segment at the last batch, even if the latest batches were empty."""
        if self._continuity is None:
            if self._mark.index > self._segments.end.index:
                self._segments.mark(self._mark)
            self._segments.finish()

    # -- periodic work ------------------------------------------------------------------------

    def _schedule_snapshot(self) -> None:
        if not self._awaits_base and self._is_snapshot_due():
            self._read_timeline()  # Another member may have written a snapshot meanwhile.
            self._awaits_base = self.wants_snapshot = self._is_snapshot_due()

    def _is_snapshot_due(self) -> bool:
        is_old = time.time() - self.snapshot_ms / 1000 >= self._to.snapshot_interval_s
        has_changed = self._replay_bytes or self._mark.revision > self._snapshot_revision
        return (
            bool((is_old and has_changed) or self._replay_bytes > self._replay_bytes_max)
            and self._has_base
            and self._continuity is None
            and not self.is_writing_base
            and time.monotonic() >= self._snapshot_retry_s
        )

    def _write_periodic_snapshot(self, base: Base) -> None:
        self._awaits_base = False
        assert base.moment.index == self._mark.index, (base.moment, self._mark)
        self._finish_at_mark()
        mark = self._mark = max(self._mark, base_mark(base), key=lambda mark: mark.time_ms)
        self._replay_bytes, self._replay_bytes_max = 0, max(REPLAY_BYTES, 2 * base.size_bytes)
        self._in_base_thread(base, lambda: self._snapshot(base, mark))

    def _check_directory(self) -> None:
        """Raise OSError if the directory or a needed file has vanished, even while idle."""
        now_s = time.monotonic()
        if now_s >= self._directory_check_s:
            self._directory_check_s = now_s + DIRECTORY_CHECK_S
            self._to.directory.check()
            os.stat(self._writer.path)
        if now_s >= self._catalog_check_s and self._has_base and self._segments.wait_s() is None:
            self._catalog_check_s = now_s + CATALOG_CHECK_S
            # A listing can miss a file while segments are merged, so a second listing must agree.
            if not self._is_restorable() and not self._is_restorable():
                raise OSError(errno.ENOENT, "backup files have been removed", self._writer.path)

    def _is_restorable(self) -> bool:
        ranges = self._read_timeline().ranges()
        return bool(ranges) and ranges[-1].last.index >= self._segments.end.index


def _size_bytes(item: Item) -> int:
    return _ITEM_BYTES + (item.writes.size_bytes if isinstance(item, Batch) else 0)
