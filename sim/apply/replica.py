"""One member, built by the production startup code, that follows a scripted leader."""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple
from unittest.mock import Mock

from petcd.base.scheduler import Scheduler
from petcd.base.steps import finish
from petcd.core.member.apply import Outcome
from petcd.core.member.meta import LOG_START, load_conf_state
from petcd.core.member.v2.markers import mark_noted
from petcd.core.member.v2.nodes import Event
from petcd.core.mvcc.store import DeleteOutcome, PutOutcome
from petcd.core.mvcc.txn import delete_response
from petcd.core.mvcc.txn_response import TxnResult
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.raft.types import Entry, Message, MessageType, Snapshot, SnapshotMetadata
from petcd.server.config.settings import default_config
from petcd.server.cycle.change_listeners import ChangeListeners
from petcd.server.snapshots.receiver import SnapshotReceiver, _write_metadata
from petcd.storage.backend import BUCKETS
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.snapshots.store import MemorySnapshots
from petcd.wire.internal import Metadata
from sim.check.loaded_state import check_database, load_member
from sim.check.snapshot_install import check_installs
from sim.loop import Process, Schedule

TERM = 1
LEADER_ID = 99
WATCHES = ((b"/", True), (b"/a", True), (b"/a/b", False))  # a path, and whether it is recursive
_CONFIG = default_config("/")

# The events that each of `WATCHES` has received. A watch that has ended has received "None".
Seen = list[list[str]]


class Copy(NamedTuple):
    """A snapshot, and the rows of its database."""

    snapshot: Snapshot
    body: Any


class Replica:
    """A process on `disk`. A crash is a new replica on the same disk.

    Its event loop never runs, so the suite decides when background work happens.
    """

    def __init__(self, member_id: int, disk: MemoryStore, step_work: int) -> None:
        self.disk, self.backend = disk, MemoryBackend(disk)
        self.member = load_member(_CONFIG, self.backend, Metadata(NodeID=member_id, ClusterID=1))
        self.member.applier.step_work = step_work
        loop, hub = Process(Schedule(), 0), WatchHub(self.member.store, lambda _: b"", lambda: None)
        self._scheduler = Scheduler(loop, loop.time)
        self.listeners = ChangeListeners(loop, self._scheduler, hub, self.member.applier.v2)
        self.recent_events: list[Event] = []  # of all keys, until the suite has checked them
        self._events: list[list[Event | None]] = [[] for _ in WATCHES]
        for number in range(len(WATCHES)):
            self._watch(number)

    def _watch(self, number: int) -> None:
        self.listeners.v2.add(*WATCHES[number], True, 0, self._events[number].append)

    def apply_next(self, log: Sequence[Entry]) -> tuple[Outcome, object, Seen]:
        """Apply one entry. Return its outcome, the outcome in a comparable form, and its events."""
        member = self.member
        index, term = member.applied_index, member.applied_term
        append = Message(MessageType.APP, member.id, LEADER_ID, TERM, term, index, [log[index]])
        append.commit = index + 1
        member.step(append)
        member.node.end_write(member.node.begin_write())
        while not (applied := member.apply_some(0.0, lambda: 0.0, 0.0)):
            pass
        [(request_id, _, outcome)] = applied
        result = request_id, _comparable(outcome), member.store.revision
        if changes := member.store.take_changes():
            self.listeners.notify(changes)
        return outcome, result, self._take_events()

    def _take_events(self) -> Seen:
        while self.listeners.v2.catch_up_step():
            pass
        self.recent_events += filter(None, self._events[0])
        seen = [[repr(event) for event in events] for events in self._events]
        for number, events in enumerate(self._events):
            if None in events:
                self._watch(number)
            events.clear()
        return seen

    def commit(self) -> None:
        """Commit the database, and check that a restart would load the same state from it."""
        self.backend.commit()
        check_database(self.member, self.disk, _CONFIG)

    def copy(self) -> Copy:
        """Return a snapshot of the applied entries."""
        member, backend = self.member, self.backend
        self.commit()
        position = SnapshotMetadata(load_conf_state(backend), member.applied_index, TERM)
        body = MemorySnapshots(backend).save(backend.snapshot_view()).body
        return Copy(Snapshot(b"", position), body)

    def install(self, copy: Copy) -> Seen:
        """Install a snapshot with the production code, and return the events that follow."""
        member, store, unused = self.member, MemorySnapshots(self.backend), Mock()
        receiver = SnapshotReceiver(
            member=member, wal=unused, committer=unused, jobs=unused, store=store,
            scheduler=self._scheduler, tasks=unused, schedule_cycle=unused, log=unused,
            refused=unused,
            backend=self.backend, installed=lambda _: self.listeners.skip_to(member.store.revision),
        )  # fmt: skip
        check_installs(receiver, self.backend, _CONFIG)
        message = Message(MessageType.SNAP, member.id, LEADER_ID, TERM)
        message.snapshot = copy.snapshot
        staged = store.stage(copy.body, partial(_write_metadata, message))
        mark_noted(staged)  # as for a leader that runs petcd
        staged.commit()
        steps: Any = receiver._read_steps(copy.snapshot, staged)
        receiver._prepared = finish(steps)
        member.step(message)
        write = member.node.begin_write()
        assert write.snapshot is not None
        receiver.install(write.snapshot)
        member.node.end_write(write)
        return self._take_events()

    def compact_step(self) -> bool:
        """Do one step of background compaction. Return whether more remains."""
        return self.member.store.compact_step() or self.member.applier.v2.trim_step()

    def rows(self) -> set[tuple[bytes, bytes, bytes]]:
        """Finish compaction, and return every stored row with its bucket."""
        while self.compact_step():
            pass
        rows = {(name, *row) for name in BUCKETS for row in self.backend.scan(name, b"", None)}
        return {row for row in rows if row[1] != LOG_START}


def _comparable(outcome: Outcome) -> object:
    if isinstance(outcome, PutOutcome):
        return outcome.revision, outcome.prev
    if isinstance(outcome, DeleteOutcome):
        # Only the bytes count. The steps of a read depend on how far compaction has progressed.
        parts = finish(outcome.unread.read_steps()).kvs if outcome.unread else []
        response = delete_response(b"", outcome.deleted, outcome.prevs)
        return outcome.revision, response + b"".join(parts)
    return outcome.encode(b"") if isinstance(outcome, TxnResult) else repr(outcome)
