"""Writes one stream (see `capture`) to the backup directory.

One thread writes the segments. A second thread writes the base, and later the periodic snapshots,
so that a long snapshot never delays a segment. Any error ends the stream, except an error in a
periodic snapshot. The service then starts a new stream, which closes the gap. A stream is one run
of the backup, so a step of the wall clock also ends it.

The event loop calls only `start`, `add` and `end`, and reads attributes. None of these block.
"""

import errno
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from queue import Empty, SimpleQueue

from petcd.core.cluster.membership import CLUSTER
from petcd.core.mvcc.hashing import HashKV
from petcd.server.backup.base import can_fill, fill_gap, write_snapshot
from petcd.server.backup.batches import Base, Batch
from petcd.server.backup.continuity import AuthChecksum, Continuity, Diverged
from petcd.server.backup.timing import base_mark, next_mark
from petcd.server.observability.log import LogLines
from petcd.storage.backup.ancestry import branches_of, with_relisting
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.clock import WallClock, now_ms
from petcd.storage.backup.directory import BackupDirectory
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.member_disk import MemberDisk
from petcd.storage.backup.names import BackupFile
from petcd.storage.backup.reading import read_start
from petcd.storage.backup.records import ORIGIN_KEY, Hash, Mark
from petcd.storage.backup.retention import snapshot_age_ms
from petcd.storage.backup.rotation import SegmentRotation
from petcd.storage.backup.space import NoRoom
from petcd.storage.backup.spares import recover
from petcd.storage.backup.timeline_names import member_stem, newest_name, next_name
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.lmdb.database_file import rest

# The most memory for batches that wait for the directory. A stream that exceeds this limit ends.
QUEUE_BYTES_MAX = 64 << 20
_ITEM_BYTES = 1_000
# How often the stream checks that the directory exists and has room, and looks for
# a snapshot request.
DIRECTORY_CHECK_S = 1.0
SNAPSHOT_RETRY_S = 300.0
# A snapshot that lacked space is retried sooner, because the housekeeper makes room meanwhile.
NO_ROOM_RETRY_S = 15.0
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
        data_bytes: Returns the size of the member's data.
    """

    directory: BackupDirectory
    writer: str
    keys: Keys | None
    snapshot_interval_s: float
    clock: WallClock
    housekeeper: Housekeeper
    log: LogLines
    finished: Callable[[str], None]
    failed: Callable[[str, Exception], None]
    diverged: set[str]
    data_bytes: Callable[[], int] = lambda: 0
    member_disk: MemberDisk | None = None


class Stream:
    """Writes a base and the items that follow it.

    Attributes:
        is_open: Whether the stream accepts items.
        has_failed: Whether an error has ended the stream.
        is_broken: Whether the stream ended because a needed file is missing or corrupt.
        wants_snapshot: Whether the event loop should add a `Base` for a periodic snapshot.
        timeline: The name of the timeline, once it is chosen.
        snapshot_ms: The time of the timeline's newest snapshot, or 0.
        needed_revision: The revision from which the next stream would need the store's history,
            or 0 until that is known.
    """

    def __init__(self, destination: Destination, base: Base) -> None:
        self.is_open = True
        self.has_failed = self.is_broken = self.wants_snapshot = False
        self.timeline = ""
        self.snapshot_ms = self._snapshot_revision = self.needed_revision = 0
        self._to = destination
        self._run_facts = destination.clock.new_run()
        if destination.clock.steps:  # The proposal times may be those of the earlier clock.
            base = replace(base, entries=[])
        self._base: Base | None = base
        self._newest_snapshot: BackupFile | None = None
        self._is_snapshot_requested = self._is_chain_long = False
        self._queue: SimpleQueue[Item | None] = SimpleQueue()
        self._added_bytes = self._taken_bytes = 0  # Each counter has a single writing thread.
        self._thread = threading.Thread(target=self._run, name="backup", daemon=True)
        self._base_thread: threading.Thread | None = None
        self._has_base = self._awaits_base = False
        self._continuity: Continuity | None = None  # until the stream passes the timeline's end
        self._confirmed_ms = self._durable_ms = 0
        self._hashes: list[HashKV] = []
        self._replay_bytes, self._replay_bytes_max = 0, REPLAY_BYTES
        self._directory_check_s = self._snapshot_due_s = self._snapshot_retry_s = 0.0

    # -- on the event loop --------------------------------------------------------------------

    @property
    def restorable_s(self) -> float | None:
        """The monotonic time up to which the backup restores every committed entry, if any."""
        if not self._has_base or not self._durable_ms or self.is_broken:
            return None
        return (self._durable_ms - self._run_facts.offset_ms) / 1000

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
        try:
            self._thread.start()
        except RuntimeError as error:  # The process has reached its thread or memory limit.
            self._fail("cannot start the backup thread", error)
            assert self._base is not None
            self._base.view.close()

    def add(self, item: Item) -> bool:
        """Queue an item. Return False if the queue is now full, which has ended the stream."""
        if isinstance(item, Base):
            self.wants_snapshot = False
        if self._to.clock.has_stepped(self._run_facts):
            self._to.log.warn("the wall clock has jumped; restores by time may be ambiguous")
            if isinstance(item, Base):
                item.view.close()
            self.end()
            return True
        if isinstance(item, int) and item > now_ms():
            return True  # The read began before the clock was set back.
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

    def _run(self) -> None:
        for _ in self.steps():
            pass

    def steps(self) -> Iterator[None]:
        """Do the work of the stream's thread, and yield before each wait for an item."""
        base, self._base = self._base, None
        assert base is not None
        try:
            self._begin(base)
            try:
                yield from self._write_items()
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
        to, stem = self._to, member_stem(base.timeline_id)
        if to.directory.prepare():
            to.log.warn("created the backup directory, which did not exist", path=to.directory.path)
        name = newest_name(to.directory.path, stem)
        self.timeline = next_name(stem, name) if name in to.diverged else name
        recover(to.directory.path, self.timeline, to.writer, to.keys)
        self._auth = AuthChecksum(base)
        mark = self._mark = base_mark(base)._replace(auth=self._auth.value)
        branch, parent, continuity = with_relisting(lambda: self._find_parent(base, mark))
        origin = (base.view.get(CLUSTER, ORIGIN_KEY) or b"").decode()
        run = self._run_facts._replace(parent=parent.name if parent else "", origin=origin)
        self._writer = TimelineWriter(
            to.directory.path,
            timeline=self.timeline,
            writer=to.writer,
            keys=to.keys,
            run=run,
            # On a network file system, creating the spare files would delay a segment.
            uses_spares=to.member_disk is not None and to.member_disk.is_shared(),
        )
        self._space = to.housekeeper.use(self._writer, to.data_bytes, to.member_disk)
        self._note_snapshot(branch)
        self._segments = SegmentRotation(self._writer, mark, to.finished)
        self._replay_bytes_max = max(REPLAY_BYTES, 2 * base.size_bytes)
        self._write_base(base, mark, continuity)

    def _find_parent(
        self, base: Base, mark: Mark
    ) -> tuple[Timeline, BackupFile | None, Continuity | None]:
        """Return the longest branch, this run's parent file, and the continuity check."""
        to = self._to
        branch = branches_of(read_timeline(to.directory.path, self.timeline), to.keys)[0]
        if (parent := branch.last_file) is None:
            return branch, None, None
        continuity = Continuity(branch, parent.end, base, to.keys)
        continuity.check(mark)
        if self._can_continue(branch, parent.end):
            return branch, parent, continuity
        # A member that lags cannot know yet whether it continues the last file.
        return branch, parent if parent.end.index <= mark.index else None, None

    def _can_continue(self, branch: Timeline, end: Mark) -> bool:
        """Return whether the branch's last state is restorable."""
        usable = branch.without(self._to.housekeeper.corrupt)
        if not usable.reaches(end.index):
            return False
        try:
            read_start(usable.path(usable.snapshots[-1]), self._to.keys)
        except BackupError as error:
            self._to.log.warn("cannot continue the backup; writing a snapshot", error=str(error))
            return False
        return True

    def _write_base(self, base: Base, mark: Mark, continuity: Continuity | None) -> None:
        is_continued = continuity is not None and can_fill(continuity.end, base)
        self.needed_revision = (continuity.end if continuity and is_continued else mark).revision
        if continuity is None:
            self._begin_with_snapshot(base, mark)
        elif mark.index <= continuity.end.index:
            self._continuity = continuity if mark.index < continuity.end.index else None
            self._has_base = True
            base.view.close()
        elif not (is_continued and continuity.is_confirmed):
            self._begin_with_snapshot(base, mark)
            self._to.log.warn(
                "the backup has a gap because the missing revisions are compacted",
                after_revision=continuity.end.revision,
                next_revision=mark.revision,
            )
        elif self._space.measure().must_replace_chain:
            self._begin_with_snapshot(base, mark)
            self._to.log.warn(
                "the backup has a gap because the disk has no room for the missing revisions",
                after_revision=continuity.end.revision,
                next_revision=mark.revision,
            )
        else:
            self._space.expect_changes(0)
            self._in_base_thread(base, lambda: self._fill(base, continuity.end, mark.auth))

    def _begin_with_snapshot(self, base: Base, mark: Mark) -> None:
        self._space.expect_snapshot()  # before any segment, which would be useless on its own
        self._in_base_thread(base, lambda: self._snapshot(base, mark))

    def _note_snapshot(self, branch: Timeline) -> None:
        """Schedule the next snapshot after the newest snapshot of any writer."""
        if branch.snapshots and (newest := branch.snapshots[-1]) != self._newest_snapshot:
            self._newest_snapshot = newest
            self.snapshot_ms, self._snapshot_revision = newest.end.time_ms, newest.end.revision
            remaining_s = self._to.snapshot_interval_s - snapshot_age_ms(branch, newest) / 1000
            self._snapshot_due_s = time.monotonic() + remaining_s

    # -- the base thread ----------------------------------------------------------------------

    def _in_base_thread(self, base: Base, write: Callable[[], None]) -> None:
        def run() -> None:
            try:
                write()
                self.needed_revision = max(self.needed_revision, base.moment.revision)
                self._has_base = True
            except Exception as error:
                if self._has_base:
                    pause_s = NO_ROOM_RETRY_S if isinstance(error, NoRoom) else SNAPSHOT_RETRY_S
                    self._snapshot_retry_s = time.monotonic() + pause_s
                    self._to.failed("cannot write a periodic backup snapshot", error)
                else:
                    self._fail("cannot write to the backup directory", error)
            finally:
                base.view.close()

        self._start_base_thread(run)

    def _start_base_thread(self, run: Callable[[], None]) -> None:
        self._base_thread = threading.Thread(target=run, name="backup-snapshot", daemon=True)
        self._base_thread.start()

    def _snapshot(self, base: Base, mark: Mark) -> None:
        def check(size_bytes: int) -> None:
            self._to.directory.check()
            self._space.check_margin()

        self._space.expect_snapshot()
        path = write_snapshot(self._writer, base, mark, check)
        self.snapshot_ms, self._snapshot_revision = mark.time_ms, mark.revision
        self._snapshot_due_s = time.monotonic() + self._to.snapshot_interval_s
        self._to.log.info("wrote a backup snapshot", path=path, revision=mark.revision)
        self._to.finished(path)
        self._to.housekeeper.run_soon()

    def _fill(self, base: Base, end: Mark, auth: int) -> None:
        def check(size_bytes: int) -> None:
            self._to.directory.check()
            self._space.expect_changes(size_bytes)

        self._to.finished(fill_gap(self._writer, base, end, auth, check))
        self._to.log.info(
            "continued the backup from the store's history",
            after_revision=end.revision,
            revision=base.moment.revision,
        )

    # -- segments -----------------------------------------------------------------------------

    def _write_items(self) -> Iterator[None]:
        while True:
            yield
            with suppress(Empty):
                item = self._queue.get(timeout=self._segments.wait_s())
                if item is None:
                    break
                self._write(item)
                self._taken_bytes += _size_bytes(item)
                del item
            self._check_directory()
            self._segments.finish_if_due()
            if self._segments.wait_s() is None and self._has_base and self._continuity is None:
                self._check_chain()
                self._segments.confirm(self._confirmed_ms)
                self._durable_ms = self._confirmed_ms
                self.needed_revision = self._segments.end.revision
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
        elif self._continuity is None:
            self._confirmed_ms = item
        while self._hashes and self._hashes[0].revision <= self._mark.revision:
            found = self._hashes.pop(0)
            if self._continuity is None:
                hash = Hash(found.revision, found.compact_revision, found.hash)
                self._segments.segment().add_hash(hash)
                self._segments.mark(self._mark)

    def _write_batch(self, batch: Batch) -> None:
        before, continuity = self._mark, self._continuity
        if batch.moment.index > before.index or not batch.is_empty:
            self._auth.add(batch)
            self._mark = next_mark(before, batch.moment)._replace(auth=self._auth.value)
        if continuity is not None:
            continuity.check_batch(batch, before=before, after=self._mark)
            if self._mark.index >= continuity.end.index:
                self._continuity = None
            if self._mark.index <= continuity.end.index:
                self._segments.end = self._mark
                return  # The timeline already has this batch.
        if batch.is_empty:
            return
        self._expect_changes(batch.writes.size_bytes)
        segment = self._segments.segment()
        for flat in batch.flat_rows():
            segment.add_flat_rows(flat)
            if batch.writes.runs:
                rest()
        segment.add_changes(batch.changes())
        self._segments.mark(self._mark)
        self._replay_bytes += batch.writes.size_bytes

    def _expect_changes(self, size_bytes: int) -> None:
        """Raise NoRoom unless a batch fits, and keep what the stream has written before."""
        try:
            self._space.expect_changes(self._segments.open_bytes + size_bytes)
        except NoRoom:
            if self._base_thread is not None:
                self._base_thread.join()  # A failure would abort the snapshot that makes room.
            if self._has_base:
                self._segments.finish()
            self._space.expect_changes(self._segments.open_bytes + size_bytes)

    def _finish_at_mark(self) -> None:
        """Finish the open segment at the last batch, even if the latest batches were empty."""
        if self._continuity is None:
            if self._mark.index > self._segments.end.index:
                self._segments.mark(self._mark)
            self._segments.finish()
            if self._has_base:
                self._segments.confirm(self._confirmed_ms, is_last=True)

    # -- periodic work ------------------------------------------------------------------------

    def _schedule_snapshot(self) -> None:
        if not self._awaits_base and self._is_snapshot_due():
            self._note_snapshot(self._writer.branch())  # Another member may have been faster.
            self._awaits_base = self.wants_snapshot = self._is_snapshot_due()

    def _is_snapshot_due(self) -> bool:
        is_old = time.monotonic() >= self._snapshot_due_s
        has_changed = self._replay_bytes or self._mark.revision > self._snapshot_revision
        is_needed = (is_old and has_changed) or self._replay_bytes > self._replay_bytes_max
        if not self._has_base or self._continuity is not None or self.is_writing_base:
            return False
        may_retry = time.monotonic() >= self._snapshot_retry_s
        return self._is_snapshot_requested or bool(may_retry and (is_needed or self._is_chain_long))

    def _write_periodic_snapshot(self, base: Base) -> None:
        self._awaits_base = self._is_snapshot_requested = self._is_chain_long = False
        assert base.moment.index == self._mark.index, (base.moment, self._mark)
        self._finish_at_mark()
        # A later time also gives the snapshot of an idle cluster a new name.
        time_ms = max(self._segments.end.time_ms, self._mark.time_ms + 1, base_mark(base).time_ms)
        mark = self._mark = self._mark._replace(time_ms=time_ms)
        self._replay_bytes, self._replay_bytes_max = 0, max(REPLAY_BYTES, 2 * base.size_bytes)
        self._in_base_thread(base, lambda: self._snapshot(base, mark))

    def _check_directory(self) -> None:
        """Raise OSError if the directory has vanished, even while idle."""
        now_s = time.monotonic()
        if now_s >= self._directory_check_s:
            self._directory_check_s = now_s + DIRECTORY_CHECK_S
            self._to.directory.check()
            os.stat(self._writer.path)
            self._is_chain_long = not self.is_writing_base and self._space.is_snapshot_due()
            if self._continuity is None and self._writer.take_snapshot_request():
                self._is_snapshot_requested = True

    def _check_chain(self) -> None:
        """Raise OSError if the last state is not restorable. The next stream takes a snapshot."""
        if self._to.housekeeper.is_broken(self._segments.end.index):
            self.is_broken = True
            text = "backup files have been removed or are corrupt"
            raise OSError(errno.ENOENT, text, self._writer.path)


def _size_bytes(item: Item) -> int:
    return _ITEM_BYTES + (item.writes.size_bytes if isinstance(item, Batch) else 0)
