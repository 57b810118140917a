"""The main loop of `petcd backup run`: keeps a backup directory up to date with a cluster.

    connect -> does the cluster continue the stored history?
                 no                     -> snapshot in a new timeline -+
                 yes, but compacted     -> snapshot after a gap -------+-> watch, until it fails
                 yes ---------------------------------------------------+

While the watch runs, another thread takes the periodic snapshots and hashes. Every failure of the
watch leads back to the check, so two histories never mix in one timeline. A step of the wall clock
also ends the watch, and the backup resumes from its files with a new run. After a change of users,
the watch pauses for a download (see `users`).
"""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, Protocol

from petcd.client.blocking.connection import Stream
from petcd.client.errors import ClientError, Compacted, ResourceExhausted, Unavailable
from petcd.storage.backup.ancestry import branches_of, with_relisting
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.clock import WallClock
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import CorruptFile
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.key_checks import check_writer_keys
from petcd.storage.backup.names import WATCH_WRITER, BackupFile
from petcd.storage.backup.records import Hash, Mark, Run
from petcd.storage.backup.retention import snapshot_age_ms
from petcd.storage.backup.space import NoRoom
from petcd.storage.backup.timeline_names import newest_name, next_name, watch_stem
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.disk_space import FULL_ERRORS, PACKED_RATIO_MAX
from petcd.tools.backup_agent.clock import RevisionClock, Sampler
from petcd.tools.backup_agent.events import RevisionAssembler
from petcd.tools.backup_agent.history import History, auth_version_at, divergence, read_history
from petcd.tools.backup_agent.segments import Recorder
from petcd.tools.backup_agent.snapshots import Download, Stopped, download, store
from petcd.tools.backup_agent.source import POLL_S, Source, decode
from petcd.tools.backup_agent.users import UserCheck, UsersChanged
from petcd.wire.watch import WatchResponse

RETRY_PAUSE_S: Final = 0.5
FULL_PAUSE_S: Final = 5.0
SPACE_CHECK_S: Final = 1.0
REPEAT_ERROR_S: Final = 30.0
"""While the cluster is unavailable, the error is logged again after this time."""
SNAPSHOT_RETRY_S: Final = 60.0
STALLED_S: Final = 10.0
"""A watch that sends nothing for this long, although the cluster has newer revisions, is reopened
on another member."""
DRAIN_S: Final = 5.0
"""After a request to stop, the loop waits this long for keys and users that have not arrived."""


class Log(Protocol):
    """Writes one line to the log of the command."""

    def __call__(self, level: str, message: str, **fields: str | int) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Where and how often to back up.

    Snapshots are downloaded to `scratch`, or to the system's temporary directory if it is None.
    `finished` is called with the path of each finished file.
    """

    directory: str
    scratch: str | None
    keys: Keys | None
    snapshot_interval_s: float
    hash_interval_s: float
    finished: Callable[[str], None]


class _Periodic(NamedTuple):
    """The result of a periodic job: a stored snapshot, a hash, or why the history has ended."""

    snapshot: History | None = None
    hash: Hash | None = None
    divergence: str = ""


class BackupLoop:
    """Backs up `source` until `stop` is set."""

    def __init__(
        self,
        source: Source,
        settings: Settings,
        housekeeper: Housekeeper,
        *,
        log: Log,
        stop: threading.Event,
    ) -> None:
        self._source = source
        self._settings = settings
        self._housekeeper = housekeeper
        self._log = log
        self._stop = stop
        self._is_overdue = threading.Event()  # Set `DRAIN_S` after `stop`.
        self._is_done = False  # Whether the last attempt to read changes has begun.
        self._wall = WallClock()
        self._version = ""  # The last storage version that the cluster has reported.
        self._clock = RevisionClock()
        self._sampler = Sampler(source, self._clock, stop)
        self._stem = ""  # The name of this cluster's timelines, without their sequence number.
        self._recorder: Recorder | None = None
        self._ended = ""  # Why the recorder's timeline must not be continued, if already known.
        self._job: Future[_Periodic] | None = None
        self._snapshot_at = self._hash_at = self._log_error_at = self._space_at = 0.0
        self._users_at = 0.0
        self._needs_fragments = False  # Whether a response was too large for one message.
        self._download_bytes = 0
        self._hashed_revision = self._stalled_revision = self._paused_revision = 0

    def run(self) -> None:
        """Back up until stopped, and retry whenever the cluster is unavailable or the disk full.

        Raises ClientError if the first connection fails, and BackupError or OSError if the backup
        directory cannot be used.
        """
        self._sampler.start()
        threading.Thread(target=self._limit_drain, name="backup-drain", daemon=True).start()
        for _ in self.steps():
            pass

    def _limit_drain(self) -> None:
        self._stop.wait()
        time.sleep(DRAIN_S)
        self._is_overdue.set()

    def steps(self) -> Iterator[None]:
        """Do the work of `run` except for sampling, and yield before each wait for the watch."""
        try:
            with suppress(Stopped):
                with self._pausing_if_full():
                    self._connect()
                while not self._is_done:
                    with self._pausing_if_full():
                        yield from self._follow_or_pause()
        finally:
            self._stop.set()
            wait([self._job] if self._job else [], DRAIN_S)  # The job removes its temporary file.
            if self._recorder is not None:
                self._recorder.segments.abort()
        if self._recorder is not None:
            self._log("info", "stopped the backup", revision=self._recorder.history.revision)

    @contextmanager
    def _pausing_if_full(self) -> Iterator[None]:
        """Wait for space, and then resume from the files. A backup that has no files fails."""
        try:
            yield
        except OSError as error:
            if error.errno not in FULL_ERRORS or self._recorder is None:
                raise
            self._log("error", "the backup's disk is full; retrying", error=str(error))
            self._paused_revision = self._recorder.history.revision
            while self._job and not self._job.done() and not self._stop.is_set():
                wait([self._job], POLL_S)  # The next writer would remove the job's snapshot.
            self._stem = ""
            if self._stop.wait(FULL_PAUSE_S):
                raise  # The exit code must show that the last changes are missing.

    def _snapshot_bytes(self) -> int:
        """Return the space for the next snapshot, and for its download unless that has begun."""
        data_bytes, total_bytes = self._sampler.data_bytes, self._sampler.total_bytes
        if self._settings.scratch != self._settings.directory or self._job is not None:
            return data_bytes
        # etcd sends its whole file. petcd's snapshot can be larger than the size that it reports.
        last_bytes = min(self._download_bytes, int(PACKED_RATIO_MAX * total_bytes))
        return data_bytes + max(total_bytes, last_bytes)

    def _hold(self, revision: int) -> None:
        """Ask the cluster to keep its history, unless the backup waits there for space."""
        if revision != self._paused_revision:
            self._source.hold(self._settings.directory, revision)

    def _follow_or_pause(self) -> Iterator[None]:
        self._is_done = self._stop.is_set()
        try:
            recorder = self._connect()
            while not self._ended:
                with suppress(UsersChanged):
                    yield from self._follow(recorder)
                    return
                try:
                    self._download_users(recorder)
                except Stopped:
                    raise Unavailable("the changed users have not arrived in time") from None
        except ClientError as error:
            if self._is_done:
                self._log("error", "cannot read the last changes", error=error.explain())
            elif time.monotonic() >= self._log_error_at:
                self._log_error_at = time.monotonic() + REPEAT_ERROR_S
                self._log("error", "the backup is interrupted; retrying", error=error.explain())
            self._stop.wait(RETRY_PAUSE_S)

    # -- choosing the timeline ---------------------------------------------------------------------

    def _connect(self) -> Recorder:
        """Return a recorder whose history the cluster continues. Raises ClientError or Stopped."""
        header = self._source.header()
        stem = watch_stem(header.cluster_id)
        if self._recorder is not None and self._wall.has_stepped(self._recorder.writer.run):
            self._clock.clear()
            self._stem = ""
        if stem != self._stem:
            self._recorder, self._ended = with_relisting(lambda: self._resume(stem)), ""
            self._stem = stem
        recorder = self._recorder
        if recorder is not None:
            self._ended = self._ended or divergence(self._source, recorder.history)
            is_behind = header.revision > recorder.history.revision
            is_replaced = is_behind and recorder.space.measure().must_replace_chain
            if not (
                self._ended or is_replaced or self._source.is_compacted(recorder.history.revision)
            ):
                self._hold(recorder.history.revision)
                return recorder
            recorder.space.expect_snapshot()
        self._hold(header.revision)
        run = self._wall.new_run()
        with self._download() as snapshot:
            self._check_clock(run)
            writer = self._writer_for(snapshot, run)
            self._store(snapshot, writer, self._stop)
        self._ended = ""
        self._recorder = self._start(writer, snapshot.history, snapshot.mark, 0)
        return self._recorder

    def _resume(self, stem: str) -> Recorder | None:
        """Return a recorder for the newest stored timeline of a cluster, if there is one."""
        directory, keys = self._settings.directory, self._settings.keys
        check_writer_keys(directory, name := newest_name(directory, stem), keys)
        branch = branches_of(read_timeline(directory, name), keys)[0]
        if not (points := self._read_points(branch)):
            return None
        history, start = points[0]
        if len(points) > 1 and self._is_unreadable(history.revision):
            history, start = points[1]
        writer = self._new_writer(branch.name, self._wall.new_run(), branch.last_file, history)
        return self._start(writer, history, start, snapshot_age_ms(branch, branch.snapshots[-1]))

    def _read_points(self, branch: Timeline) -> list[tuple[History, Mark]]:
        """Return the result of `read_history` for the intact files, or nothing."""
        while branch.snapshots:
            try:
                return read_history(branch, self._settings.keys)
            except CorruptFile as error:
                self._log("error", "skipping a backup file", error=str(error))
                branch = branch.without([error.path])
        return []

    def _new_writer(
        self, name: str, run: Run, parent: BackupFile | None, history: History
    ) -> TimelineWriter:
        run = run._replace(parent=parent.name if parent else "", origin=history.origin.decode())
        directory, keys = self._settings.directory, self._settings.keys
        return TimelineWriter(directory, timeline=name, writer=WATCH_WRITER, keys=keys, run=run)

    def _check_clock(self, run: Run) -> None:
        if self._wall.has_stepped(run):
            raise Unavailable("the wall clock has jumped; restores by time may be ambiguous")

    def _is_unreadable(self, revision: int) -> bool:
        return revision > self._source.header().revision or self._source.is_compacted(revision)

    def _writer_for(self, snapshot: Download, run: Run) -> TimelineWriter:
        """Return the writer of the timeline to which `snapshot` belongs, and log a gap."""
        recorder, directory = self._recorder, self._settings.directory
        if recorder is not None:
            self._ended = self._ended or self._divergence(recorder.history, snapshot)
            if not self._ended:
                gap = {"after": recorder.history.revision, "before": snapshot.mark.revision}
                is_compacted = self._source.is_compacted(recorder.history.revision)
                cause = "a compaction" if is_compacted else "a lack of space"
                self._log("error", f"{cause} has left a gap in the backup", **gap)
                branch = recorder.writer.branch()
                return self._new_writer(branch.name, run, branch.last_file, snapshot.history)
        name = newest_name(directory, self._stem)
        if read_timeline(directory, name).files:
            name = next_name(self._stem, name)
        if self._ended:
            self._log("warn", "starting a new timeline", timeline=name, reason=self._ended)
        return self._new_writer(name, run, None, snapshot.history)

    def _divergence(self, history: History, snapshot: Download) -> str:
        """Return why a snapshot that has just arrived does not continue `history`, if so."""
        if snapshot.history.timeline_id != history.timeline_id:
            return "the cluster's timeline ID has changed"
        return divergence(self._source, history)

    def _start(
        self, writer: TimelineWriter, history: History, start: Mark, age_ms: int
    ) -> Recorder:
        """Begin to record after `start`. The newest snapshot is `age_ms` old."""
        self._snapshot_at = time.monotonic() + self._settings.snapshot_interval_s - age_ms / 1000
        self._version = history.version.decode()
        self._hash_at = time.monotonic() + self._settings.hash_interval_s
        self._job = None
        space = self._housekeeper.use(writer, self._snapshot_bytes)
        finished = self._settings.finished
        return Recorder(
            self._source,
            self._clock,
            writer,
            space=space,
            history=history,
            start=start,
            finished=finished,
            raft_index=lambda: self._sampler.raft_index,
        )

    # -- the watch ---------------------------------------------------------------------------------

    def _follow(self, recorder: Recorder) -> Iterator[None]:
        """Record changes until the loop or the history ends. Raises ClientError, UsersChanged."""
        # The watch includes the last stored revision. If it started at the next revision, and the
        # cluster had been compacted there, older etcd versions would omit that revision's deletes.
        stream = self._source.watch(recorder.history.revision, fragment=self._needs_fragments)
        try:
            yield from self._read(stream, recorder)
        except Compacted:
            self._stop.wait(RETRY_PAUSE_S)
        except ClientError as error:
            self._needs_fragments |= type(error) is ResourceExhausted
            self._source.fail_over(stream)
            raise
        except OSError as error:
            if not isinstance(error, NoRoom):
                recorder.segments.abort()  # A failed write may have left half a record.
            self._housekeeper.note_failure(error)
            raise
        finally:
            stream.cancel()
            recorder.segments.finish()

    def _read(self, stream: Stream, recorder: Recorder) -> Iterator[None]:
        assembler = RevisionAssembler(recorder.history.revision)
        check, current_at = UserCheck(self._source, recorder), time.monotonic()
        partial_bytes = 0
        while not self._stop.is_set() and not self._ended:
            yield
            has_received = self._read_response(stream, assembler, recorder, check)
            check.run_if_due(is_idle=not has_received)
            is_arriving = stream.partial_bytes != partial_bytes  # A response can have gigabytes.
            if has_received or is_arriving or self._sampler.revision == check.revision:
                current_at, partial_bytes = time.monotonic(), stream.partial_bytes
            elif time.monotonic() > current_at + STALLED_S:
                self._check_stall()
            recorder.segments.finish_if_due()
            if recorder.segments.wait_s() is None:  # All received revisions are on disk.
                self._hold(recorder.history.revision)
            self._run_periodic_jobs(recorder)
        if not self._ended:
            self._drain(stream, assembler, recorder, check)

    def _drain(
        self, stream: Stream, assembler: RevisionAssembler, recorder: Recorder, check: UserCheck
    ) -> None:
        """Record the changes up to the cluster's current revision, and a hash of the last state."""
        revision, until = self._source.header().revision, time.monotonic() + DRAIN_S
        while check.revision < revision and time.monotonic() < until:
            self._read_response(stream, assembler, recorder, check)
            check.run_if_due(is_idle=False)
        self._check_clock(recorder.writer.run)
        check.run(is_last=True)
        self._is_done = True
        with suppress(ClientError):  # A large database takes too long to hash.
            if hash := self._source.hash(recorder.history.revision, DRAIN_S):
                recorder.add_hash(hash)

    def _read_response(
        self, stream: Stream, assembler: RevisionAssembler, recorder: Recorder, check: UserCheck
    ) -> bool:
        """Wait briefly for a response, record its revisions, and return whether one arrived."""
        due_s = recorder.segments.wait_s()
        is_ready = stream.ready(POLL_S if due_s is None else min(max(due_s, 0.001), POLL_S))
        self._check_clock(recorder.writer.run)
        if not is_ready:
            return False
        if (message := stream.receive()) is None:
            raise Unavailable("the server closed the watch")
        response = decode(WatchResponse, message)
        revisions = assembler.add(response)
        if response.created:
            self._log_error_at = 0.0
            fields = {"timeline": recorder.writer.timeline}
            self._log("info", "backing up changes", **fields, after=recorder.history.revision)
        check.add(revisions)
        return True

    def _check_stall(self) -> None:
        # A revision that only changes a v2 directory has no events, so try only once per revision.
        revision = self._sampler.revision
        if revision != self._stalled_revision:
            self._stalled_revision = revision
            raise Unavailable(f"the watch has not reported revision {revision}")

    # -- snapshots and hashes ----------------------------------------------------------------------

    def _download_users(self, recorder: Recorder) -> None:
        """Give the recorder the cluster's current users. Raises ClientError, OSError, Stopped."""
        self._stop.wait(max(self._users_at - time.monotonic(), 0))
        began_s = time.monotonic()
        with download(self._source, self._settings.scratch, self._is_overdue) as snapshot:
            self._check_clock(recorder.writer.run)
            self._ended = self._divergence(recorder.history, snapshot)
            if not self._ended and auth_version_at(snapshot.mark) < recorder.auth_version:
                self._ended = "the auth revision went back"
            if self._ended:
                return
            # The watch may never report the snapshot's revision if that changed a v2 directory.
            is_ahead = snapshot.mark.revision > recorder.history.revision
            if (is_ahead and snapshot.history.has_hidden_rows) or began_s >= self._snapshot_at:
                self._store(snapshot, recorder.writer, self._is_overdue)
                self._note_snapshot(snapshot.history, recorder)
            recorder.expect_users(snapshot.mark, snapshot.users())
        recorder.segments.finish()
        self._log("info", "backing up changed users and roles", revision=snapshot.mark.revision)
        self._users_at = 2 * time.monotonic() - began_s  # Downloads take at most half of the time.

    def _run_periodic_jobs(self, recorder: Recorder) -> None:
        now, history = time.monotonic(), replace(recorder.history)
        if self._job is not None:
            if self._job.done():
                job, self._job = self._job, None
                self._finish_job(job, recorder)
        elif now >= self._snapshot_at or self._needs_snapshot(recorder):
            self._snapshot_at = now + min(SNAPSHOT_RETRY_S, self._settings.snapshot_interval_s)
            version, writer = recorder.auth_version, recorder.writer
            self._job = _in_thread(lambda: self._periodic_snapshot(history, version, writer))
        elif now >= self._hash_at and history.revision != self._hashed_revision:
            self._hash_at = now + self._settings.hash_interval_s
            self._hashed_revision = history.revision
            self._job = _in_thread(lambda: _Periodic(hash=self._source.hash(history.revision)))

    def _needs_snapshot(self, recorder: Recorder) -> bool:
        """Return whether a snapshot must be taken before it is due."""
        if recorder.segments.wait_s() is not None:
            return False
        if self._housekeeper.is_broken(recorder.segments.end.index):
            self._log("error", "a backup file is missing or corrupt; taking a snapshot")
            return True
        if self._sampler.version not in ("", self._version):  # A watch does not report versions.
            self._version = self._sampler.version
            return True
        if time.monotonic() >= self._space_at:
            self._space_at = time.monotonic() + SPACE_CHECK_S
            if recorder.space.is_snapshot_due():
                return True
        return recorder.writer.take_snapshot_request()

    def _finish_job(self, job: Future[_Periodic], recorder: Recorder) -> None:
        try:
            result = job.result()
        except (ClientError, OSError) as error:
            why = error.explain() if isinstance(error, ClientError) else str(error)
            self._log("error", "a snapshot or hash failed; retrying later", error=why)
            self._space_at = time.monotonic() + SNAPSHOT_RETRY_S
            self._housekeeper.run_soon()
            return
        except Stopped:
            return
        self._ended = result.divergence
        if result.snapshot is not None:
            self._note_snapshot(result.snapshot, recorder)
        if result.hash is not None:
            recorder.add_hash(result.hash)

    def _note_snapshot(self, snapshot: History, recorder: Recorder) -> None:
        self._snapshot_at = time.monotonic() + self._settings.snapshot_interval_s
        recorder.history.has_hidden_rows |= snapshot.has_hidden_rows
        self._housekeeper.run_soon()

    def _periodic_snapshot(
        self, history: History, auth_version: int, writer: TimelineWriter
    ) -> _Periodic:
        with self._download() as snapshot:
            if reason := self._divergence(history, snapshot):
                return _Periodic(divergence=reason)
            if auth_version_at(snapshot.mark) != auth_version:
                return _Periodic()  # A later revision with uncertain users could get its index.
            self._check_clock(writer.run)
            self._store(snapshot, writer, self._stop)
            return _Periodic(snapshot=snapshot.history)

    def _download(self) -> AbstractContextManager[Download]:
        return download(self._source, self._settings.scratch, self._stop)

    def _store(self, snapshot: Download, writer: TimelineWriter, stop: threading.Event) -> None:
        self._download_bytes = snapshot.file.size
        try:
            path = store(snapshot, writer, stop)
        except OSError as error:  # A failed download says nothing about the backup's disk.
            self._housekeeper.note_failure(error)
            raise
        self._log("info", "saved a snapshot", path=path, revision=snapshot.mark.revision)
        self._settings.finished(path)


def _in_thread(job: Callable[[], _Periodic]) -> Future[_Periodic]:
    future: Future[_Periodic] = Future()

    def run() -> None:
        try:
            future.set_result(job())
        except Exception as error:  # The main thread handles the error when it reads the result.
            future.set_exception(error)

    threading.Thread(target=run, name="backup-job", daemon=True).start()
    return future
