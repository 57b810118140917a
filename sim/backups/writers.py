"""Drives a member's `Stream` and the loop of `petcd backup run` against a model cluster."""

import hashlib
import io
import os
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from random import Random
from typing import Any, cast
from unittest.mock import patch

from petcd.client.errors import COMPACTED, Compacted
from petcd.core.mvcc.revision import parse_row_key
from petcd.server.backup.batches import Base, Batch, Moment
from petcd.server.backup.shared_view import SharedView
from petcd.server.backup.stream import Destination, Item, Stream
from petcd.storage.backup import writing
from petcd.storage.backup.clock import WallClock, now_ms
from petcd.storage.backup.directory import BackupDirectory
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import KeyRejected
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.names import parse_name
from petcd.storage.journal import Journal
from petcd.storage.snapshots.file import write_snapshot
from petcd.tools.backup_agent import loop
from petcd.tools.backup_agent.source import AuthState, Source, auth_version
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, EventType, KeyValue
from petcd.wire.maintenance import StatusResponse
from petcd.wire.watch import WatchResponse
from sim.backups.model import Cluster, State

RETENTION_S = 200


@dataclass
class Clock:
    """The true time, and the error of the wall clock of the process that is running."""

    now_ms: int = 1_900_000_000_000
    error_ms: int = 0


@contextmanager
def virtual(clock: Clock, random: Random) -> Iterator[None]:
    """Replace this process's clocks, random names, syncs and the agent's job thread."""

    def run_inline(job: Callable[[], Any]) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(job())
        return future

    patches: list[tuple[Any, str, Any]] = [
        (time, "time_ns", lambda: (clock.now_ms + clock.error_ms) * 1_000_000),
        (time, "monotonic", lambda: (clock.now_ms - Clock.now_ms) / 1000 + 1),
        (secrets, "token_hex", lambda size: random.randbytes(size).hex()),
        (os, "fsync", lambda fd: None),
        (writing, "sync_data", lambda fd: None),
        (loop, "_in_thread", run_inline),
        (loop, "RETRY_PAUSE_S", 0),
    ]
    with ExitStack() as stack:
        for owner, name, new in patches:
            stack.enter_context(patch.object(owner, name, new))
        yield


class Writer:
    """One process that writes a backup. `runs` has the clock error of each of its runs."""

    snapshot_interval_s = 100

    def __init__(
        self, cluster: Cluster, name: str, directory: str, keys: Keys | None, clock: Clock
    ) -> None:
        self.cluster, self.name, self.directory, self.keys = cluster, name, directory, keys
        self.error_ms = clock.error_ms
        self.began_ms = self.ended_ms = clock.now_ms
        self.runs: dict[str, int] = {}
        self.label = ""
        self.failures: list[str] = []
        self.housekeeper = Housekeeper(
            retention_s=RETENTION_S,
            retention_count=1,
            finished=lambda path: None,
            report=self.failures.append,
        )

    def finished(self, path: str) -> None:
        """Note which run has written a file."""
        file = parse_name(os.path.basename(path))
        assert file is not None
        self.runs.setdefault(file.run, self.error_ms)
        self.label = f"{path.split(os.sep)[-2]}@{file.run}"

    def start(self, lag: int) -> None:
        """Start. A member first replays `lag` entries."""
        raise NotImplementedError

    def step(self) -> None:
        """Process what has happened in the cluster."""
        raise NotImplementedError

    def stop(self, *, is_crash: bool) -> None:
        """Exit."""
        raise NotImplementedError


class _InlineStream(Stream):
    def _start_base_thread(self, run: Callable[[], None]) -> None:
        run()


class _NullLog:
    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *args, **fields: None


class MemberWriter(Writer):
    """Feeds streams as `Capture` does."""

    def start(self, lag: int) -> None:
        self._to = Destination(
            directory=BackupDirectory(self.directory),
            writer=self.name,
            keys=self.keys,
            snapshot_interval_s=self.snapshot_interval_s,
            clock=WallClock(),
            housekeeper=self.housekeeper,
            log=cast(Any, _NullLog()),
            finished=self.finished,
            failed=self._failed,
            diverged=set(),
        )
        self._applied, self._current_ms = max(len(self.cluster.states) - lag, 1), 0
        self._begin()

    def step(self) -> None:
        if not self._stream.is_open:
            self._begin()
        entries: list[State | None] = [*self.cluster.states[self._applied :]]
        for state in entries or [None]:
            journal, proposed_ms = Journal(), 0
            if state is not None:
                self._applied, proposed_ms = self._applied + 1, state.time_ms + self.error_ms
                for bucket, key, value in state.writes:
                    journal.delete(bucket, key) if value is None else journal.put(
                        bucket, key, value
                    )
            moment = self._moment(proposed_ms)
            self._add(Batch(journal, [moment.revision] * len(journal.others), moment))
        self._current_ms = now_ms()
        self._add(self._current_ms)
        if self._stream.wants_snapshot:
            self._add(self._base())

    def stop(self, *, is_crash: bool) -> None:
        self._stream.has_failed = is_crash  # A failed stream discards its open segment.
        self._stream.end()
        list(self._steps)

    def _failed(self, what: str, error: Exception) -> None:
        if not isinstance(error, OSError | KeyRejected):
            raise error
        self.failures.append(f"{what}: {error}")

    def _begin(self) -> None:
        self._stream = _InlineStream(self._to, self._base())
        self._steps = self._stream.steps()
        next(self._steps, None)

    def _add(self, item: Item) -> None:
        if self._stream.is_open:
            self._stream.add(item)
            next(self._steps, None)

    def _moment(self, proposed_ms: int) -> Moment:
        state = self.cluster.states[self._applied - 1]
        return Moment(state.index, state.revision, now_ms(), self._current_ms, proposed_ms)

    def _base(self) -> Base:
        state, view = self.cluster.states[self._applied - 1], SharedView()
        view.provide(state.view())
        return Base(self.cluster.timeline_id, self._moment(0), state.compacted, view, [], 0)


class AgentWriter(Writer):
    """Runs the loop of `petcd backup run`."""

    def start(self, lag: int) -> None:
        settings = loop.Settings(
            directory=self.directory,
            scratch=self.directory,
            keys=self.keys,
            snapshot_interval_s=self.snapshot_interval_s,
            hash_interval_s=1e9,
            finished=self.finished,
        )
        self._stop, source = threading.Event(), cast(Source, _Api(self.cluster))
        self._loop = loop.BackupLoop(
            source, settings, self.housekeeper, log=_NullLog().log, stop=self._stop
        )
        self._steps = self._loop.steps()
        next(self._steps)

    def step(self) -> None:
        self._loop._sampler.sample()
        next(self._steps)

    def stop(self, *, is_crash: bool) -> None:
        if is_crash and (recorder := self._loop._recorder) is not None:
            recorder.segments.abort()
            recorder.segments._segment = None
            cast(Any, self._steps).close()
        self._stop.set()
        list(self._steps)


class _Api:
    """The client API of a model cluster, as both the `Source` and its watch."""

    partial_bytes = 0

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._sent = 0

    def header(self) -> ResponseHeader:
        return ResponseHeader(cluster_id=self._cluster.id, revision=self._cluster.last.revision)

    def auth_state(self) -> AuthState:
        last = self._cluster.last
        revision = int.from_bytes(last.buckets[b"auth"].get(b"authRevision", b""))
        return AuthState(auth_version(revision, is_enabled=False), last.revision)

    def status(self) -> StatusResponse:
        return StatusResponse(raftIndex=self.raft_index())

    def hold(self, directory: str, revision: int) -> None:
        pass

    def raft_index(self) -> int:
        return self._cluster.last.index

    def is_compacted(self, revision: int) -> bool:
        return 0 < revision < self._cluster.last.compacted

    def get(self, key: bytes, revision: int) -> KeyValue | None:
        if self.is_compacted(revision):
            raise Compacted(COMPACTED)
        last = self._cluster.last
        found = [
            kv
            for kv in self._history(last, 0)
            if kv.key == key and kv.mod_revision <= (revision or last.revision)
        ]
        return found[-1] if found and found[-1].version else None

    def snapshot_chunks(self) -> Iterator[bytes]:
        write_snapshot(self._cluster.last.view(), file := io.BytesIO())
        yield file.getvalue() + hashlib.sha256(file.getvalue()).digest()

    def watch(self, revision: int, *, fragment: bool) -> _Api:
        self._sent = revision
        return self

    def ready(self, timeout_s: float) -> bool:
        return self._sent < self._cluster.last.revision

    def receive(self) -> bytes:
        last, sent = self._cluster.last, self._sent
        if self.is_compacted(sent + 1):
            return WatchResponse(compact_revision=last.compacted).encode()
        self._sent = last.revision
        events = [
            Event(type=EventType.PUT if kv.version else EventType.DELETE, kv=kv)
            for kv in self._history(last, sent)
        ]
        return WatchResponse(events=events).encode()

    def _history(self, state: State, after: int) -> Iterator[KeyValue]:
        for row, value in state.buckets[b"key"].items():
            if (revision := parse_row_key(row)[0]) > after and value:
                kv = KeyValue.decode(value)
                kv.mod_revision = revision
                yield kv

    def _nothing(self, *args: object) -> None:
        return None

    hash = granted_ttl = cancel = fail_over = _nothing
