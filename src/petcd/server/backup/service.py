"""Runs a member's continuous backup: restarts failed streams, logs failures and provides metrics.

This module implements the sink of `capture` with threads and files. Its methods run on the loop
thread and never block, unless their docstring says otherwise.
"""

import asyncio
import re
import time
from functools import partial
from random import random

from petcd.base.prometheus import Family, counter, gauge
from petcd.core.cluster import format_id
from petcd.doctor import gauges
from petcd.server.backup.batches import Base, Batch
from petcd.server.backup.capture import Capture
from petcd.server.backup.stream import Destination, Item, Stream
from petcd.server.backup.verifier import Verifier
from petcd.server.config.flag_texts import ConfigError
from petcd.server.engine import Engine
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.server.process.loop_and_clocks import Loop
from petcd.server.start.force_new_cluster import is_forcing
from petcd.storage.backup.clock import WallClock
from petcd.storage.backup.directory import BackupDirectory
from petcd.storage.backup.encryption import Keys, load_keys
from petcd.storage.backup.errors import BackupError, KeyRejected
from petcd.storage.backup.hook import Hook
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.member_disk import MemberDisk
from petcd.storage.backup.remote_copy import RemoteCopy
from petcd.storage.backup.shortage import FILLING
from petcd.storage.disk_space import FULL_ERRORS
from petcd.storage.volumes import member_paths
from petcd.wire.doctor import BackupFacts

RETRY_S_MIN = 0.5
RETRY_S_MAX = 15.0
# The member warns if the last restorable point is older than this, and repeats a warning or an
# unchanged error at most once per `REPEAT_S`.
STALE_S = 15.0
REPEAT_S = 60.0
# Each member lengthens the snapshot interval by up to this fraction. In a shared directory, the
# other members then find the first member's snapshot and skip their own.
SNAPSHOT_JITTER = 0.05
# The longest time for which the stream's thread gets no item.
WAKE_S = 0.45
# How long a shutdown waits for the last files, and then for each command that copies them.
STOP_WAIT_S = 2.0
WRONG_KEY = "not writing the backup, because --backup-key-file cannot decrypt it"
_HOOK_FAILED = "the backup hook command failed"
_REMOTE_FAILED = "cannot copy the backup to --backup-remote"
_CLEANUP_FAILED = "cannot check, merge or delete backup files"
_RCLONE_TIME = re.compile(r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ")


def _keys(path: str) -> Keys | None:
    try:
        return load_keys(path) if path else None
    except BackupError as error:
        raise ConfigError(f"--backup-key-file: {error}") from None


class _LoopLog:
    """Lets other threads write to the member's log, through the event loop."""

    def __init__(self, loop: Loop, log: LogLines) -> None:
        self._loop = loop
        self._log = log

    def debug(self, message: str, **fields: object) -> None:
        self._loop.call_soon_threadsafe(lambda: self._log.debug(message, **fields))

    def info(self, message: str, **fields: object) -> None:
        self._loop.call_soon_threadsafe(lambda: self._log.info(message, **fields))

    def warn(self, message: str, **fields: object) -> None:
        self._loop.call_soon_threadsafe(lambda: self._log.warn(message, **fields))

    def error(self, message: str, **fields: object) -> None:
        self._loop.call_soon_threadsafe(lambda: self._log.error(message, **fields))

    def fatal(self, message: str, **fields: object) -> None:
        self._loop.call_soon_threadsafe(lambda: self._log.fatal(message, **fields))


class BackupService:
    """The continuous backup of one member. Create it before `Engine.start`."""

    def __init__(self, engine: Engine) -> None:
        """Raises ConfigError if the key file is unusable. The directory never fails a start."""
        environment, config = engine.context.environment, engine.context.config
        backup, log = config.backup, engine.context.log
        assert backup is not None
        keys = _keys(backup.key_file)
        self._loop, self._log = environment.loop, log
        self._failures = 0
        self._runtime = engine.runtime
        self._needed_revision = max(0, engine.member.store.compact_revision)
        self._logged: dict[str, tuple[str, float]] = {}  # by message: the last error, and when
        self._stream: Stream | None = None
        self._added_index, self._added_s = 0, 0.0
        self._retry_s, self._retry_at_s = RETRY_S_MIN, 0.0
        self._restorable_s = self._started_s = time.monotonic()
        self._is_interrupted = self._is_key_rejected = self._is_filling = self._is_paused = False
        thread_log = _LoopLog(self._loop, log)
        self._hook = self._remote = self._verifier = None
        if backup.hook:
            report = partial(self._report_from_thread, _HOOK_FAILED)
            self._hook = Hook(backup.hook, timeout_s=backup.hook_timeout_s, report=report)
        if backup.remote:
            self._remote = RemoteCopy(backup.directory, backup.remote, self._remote_failed)
        directory = BackupDirectory(backup.directory)
        snap, wal = member_paths(config.data_dir, config.wal_dir)
        self._housekeeper = Housekeeper(
            retention_s=backup.retention_s,
            retention_count=backup.retention_count,
            finished=self._finished,
            report=partial(self._failed, _CLEANUP_FAILED),
            check=directory.check,
            guarantee=backup.guarantee,
            limit_bytes=backup.limit_bytes,
            warn=thread_log.warn,
        )
        self._housekeeper.start()
        if backup.verify_interval_s:
            recheck = self._housekeeper.recheck_soon
            self._verifier = Verifier(backup, self._restorable_timeline, recheck, thread_log)
        self._destination = Destination(
            directory=directory,
            writer=format_id(engine.member.id),
            keys=keys,
            snapshot_interval_s=backup.snapshot_interval_s * (1 + SNAPSHOT_JITTER * random()),
            clock=WallClock(),
            housekeeper=self._housekeeper,
            log=thread_log,
            finished=self._finished,
            failed=self._failed,
            diverged=set(),
            data_bytes=lambda: self._runtime.in_use_bytes,
            member_disk=MemberDisk(
                backup=directory.path,
                snap=snap,
                wal=wal,
                is_low=lambda: not self._runtime.disks.has_room,
            ),
        )
        self._capture = Capture(engine, environment, self)
        # The entries that --force-new-cluster replays may never have been committed before.
        self._capture.start(before_replay=not is_forcing(engine.member))
        self._watchdog = self._loop.call_later(1.0, self._watch)
        self._note_progress()

    # -- the sink -----------------------------------------------------------------------------

    def is_ready(self) -> bool:
        """Return whether the previous stream's threads have exited and a retry is due."""
        stream = self._stream
        if stream is not None and not stream.is_running:
            self._note_progress()
            self._stream = None
            self._retry_at_s = self._loop.time() + self._retry_s * stream.has_failed
            if stream.has_failed:
                self._retry_s = min(2 * self._retry_s, RETRY_S_MAX)
        return self._stream is None and self._loop.time() >= self._retry_at_s

    def is_open(self) -> bool:
        """Return whether the current stream accepts batches."""
        return self._stream is not None and self._stream.is_open

    def wants_snapshot(self) -> bool:
        """Return whether the current stream is due for a periodic snapshot."""
        return self._stream is not None and self._stream.wants_snapshot

    def begin(self, base: Base) -> None:
        """Start a stream and its thread."""
        self._stream = Stream(self._destination, base)
        self._stream.start()

    def confirm(self, current_ms: int) -> None:
        """Queue the confirmation that the stream is complete up to `current_ms`."""
        self.add(current_ms)

    def end(self) -> None:
        """Let the current stream write its queued items and exit."""
        if self._stream is not None:
            self._stream.end()

    def add(self, item: Item) -> None:
        """Queue an item for the current stream.

        A batch without entries records nothing. A new stream needs it to detect a cluster that is
        behind the backup (`Continuity.check_batch`). A restorable stream only checks the directory
        and the clock, as for every item, so it needs the batch only if no confirmations arrive.
        """
        stream, now_s = self._stream, self._loop.time()
        if isinstance(item, Batch):
            has_entries = item.moment.index != self._added_index or not item.is_empty
            if not has_entries and self._restorable_timeline() and now_s - self._added_s < WAKE_S:
                return
            self._added_index = item.moment.index
        self._added_s = now_s
        if stream is not None and stream.is_open and not stream.add(item):
            self._count_failure(
                "the backup directory is too slow; the backup continues when it has caught up",
                "too many changes are waiting to be written",
            )

    # -- reports ------------------------------------------------------------------------------

    def _finished(self, path: str) -> None:
        """Pass a finished file to the hook command. Runs on any thread."""
        if self._hook is not None:
            self._hook.submit(path)

    def _failed(self, message: str, error: Exception | str) -> None:
        """Count and log a failure. Runs on any thread."""
        if isinstance(error, Exception):
            self._housekeeper.note_failure(error)
        if isinstance(error, OSError) and error.errno in FULL_ERRORS:
            self._is_paused = True
        if isinstance(error, KeyRejected):
            self._is_key_rejected, message = True, WRONG_KEY
        self._loop.call_soon_threadsafe(self._count_failure, message, str(error) or repr(error))

    def _report_from_thread(self, message: str, error: str) -> None:
        self._loop.call_soon_threadsafe(self._report, message, error)

    def _remote_failed(self, error: str) -> None:
        """Log the lines of rclone without their times, so that a repetition is recognized."""
        self._report_from_thread(_REMOTE_FAILED, _RCLONE_TIME.sub("", error))

    def _count_failure(self, message: str, error: str) -> None:
        self._failures += 1
        self._is_interrupted = self._is_interrupted or not self.is_open()
        self._report(message, error)

    def _report(self, message: str, error: str) -> None:
        now_s = self._loop.time()
        last_error, last_s = self._logged.get(message, ("", 0.0))
        if error != last_error or now_s - last_s >= REPEAT_S:
            self._logged[message] = (error, now_s)
            write = self._log.error if message == WRONG_KEY else self._log.warn
            more = {"result": self._hook.result} if self._hook and message == _HOOK_FAILED else {}
            write(message, error=error, backup_dir=self._destination.directory.path, **more)

    def _watch(self) -> None:
        """Warn about an old restorable point, because a hanging directory raises no error."""
        self._watchdog = self._loop.call_later(1.0, self._watch)
        self._note_progress()
        for message, is_failing in (
            (_HOOK_FAILED, self._hook is not None and self._hook.is_failing),
            (_CLEANUP_FAILED, self._housekeeper.is_failing),
        ):
            if not is_failing and message in self._logged:
                del self._logged[message]
                end_condition(self._log, message)
        was_filling, self._is_filling = self._is_filling, self._housekeeper.shortage.is_filling
        if was_filling and not self._is_filling:
            end_condition(self._log, FILLING)
        stream = self._stream
        if self._age_s() > STALE_S:
            self._is_interrupted = True
            reason = "the directory is unusable or hangs, or the member has no quorum"
            if stream is not None and stream.is_writing_base and not stream.restorable_s:
                reason = "the member is still writing a snapshot or the missing revisions"
            self._report("the backup is not up to date", reason)
        elif self._is_interrupted and self.is_open() and self._restorable_timeline():
            self._is_interrupted, self._retry_s = False, RETRY_S_MIN
            kept = (_HOOK_FAILED, _CLEANUP_FAILED)
            self._logged = {key: last for key, last in self._logged.items() if key in kept}
            self._log.info("the backup is up to date again")

    def _note_progress(self) -> None:
        if (stream := self._stream) is not None:
            if stream.restorable_s:
                self._is_key_rejected = False
                self._is_paused = self._is_paused and stream.has_failed
            fallback_s = self._started_s if stream.is_broken else self._restorable_s
            self._restorable_s = stream.restorable_s or fallback_s
            self._needed_revision = stream.needed_revision or self._needed_revision
        if not self._is_paused:  # A backup that waits for space must not fill the quota.
            self._runtime.hold_history(b"", self._needed_revision)

    def _restorable_timeline(self) -> str:
        stream = self._stream
        return stream.timeline if stream is not None and stream.restorable_s else ""

    def _age_s(self) -> float:
        return max(0.0, time.monotonic() - self._restorable_s)

    def _snapshot_unix_s(self) -> float:
        return 0 if self._stream is None else self._stream.snapshot_ms / 1000

    def _has_key_mismatch(self) -> bool:
        return self._is_key_rejected or self._housekeeper.has_key_mismatch

    def written_timeline(self) -> str | None:
        """Return the timeline in use, "" after a failure, or None until then. Thread-safe."""
        return self._restorable_timeline() or ("" if self._failures else None)

    def facts(self) -> BackupFacts:
        """Return the backup's state, for `petcd doctor`."""
        self._note_progress()
        return BackupFacts(
            age_ms=round(self._age_s() * 1000),
            snapshot_unix_s=round(self._snapshot_unix_s()),
            failures=self._failures,
            is_verification_failing=self._verifier is not None and self._verifier.is_failing,
            has_key_mismatch=self._has_key_mismatch(),
            remote=self._remote.facts() if self._remote else None,
        )

    def families(self) -> list[Family]:
        """Return the backup's metrics."""
        facts = self.facts()
        families = gauges.families_of(gauges.BACKUP, facts)
        families += gauges.families_of([gauges.REMOTE_COPY], facts.remote)
        if (hook := self._hook) is not None:
            families += [
                _family("hook_failures_total", "The total number of failed hooks.", hook.failures),
                _family("hook_pending_files", "The files that wait for the hook.", hook.pending),
            ]
        if (verifier := self._verifier) is not None:
            families += [
                _family(
                    "last_verification_timestamp_seconds",
                    "The Unix time of the last successful verification, or 0 if there was none.",
                    verifier.verified_s,
                ),
                *gauges.families_of([gauges.VERIFICATION], facts),
            ]
        return families

    # -- shutdown -----------------------------------------------------------------------------

    async def finish(self) -> None:
        """Write the remaining changes, but wait only briefly. Call this after `Engine.stop`."""
        self._watchdog.cancel()
        self._housekeeper.close()
        self._capture.stop()
        until_s = time.monotonic() + STOP_WAIT_S
        while self._stream is not None and self._stream.is_running:
            if time.monotonic() > until_s:
                self._log.warn("stopping without waiting for the backup directory")
                break
            await asyncio.sleep(0.005)
        if self._remote is not None:
            await asyncio.to_thread(self._remote.close, STOP_WAIT_S)
        if self._hook is not None:
            await asyncio.to_thread(self._hook.close, STOP_WAIT_S)
            if self._hook.pending:
                self._log.warn("the backup hook has skipped some files", count=self._hook.pending)

    def close(self) -> None:
        """Stop all work. Call this before the backend is closed. May block for a moment."""
        self._capture.close_views()
        self.end()
        self._housekeeper.close()
        if self._hook is not None:
            self._hook.close(0.0)
        if self._remote is not None:
            self._remote.close(0.0)
        if self._verifier is not None:
            self._verifier.close()


def _family(name: str, description: str, value: float) -> Family:
    kind = counter if name.endswith("_total") else gauge
    return kind(f"petcd_backup_{name}", description, value)
