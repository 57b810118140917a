"""One member, built by the production startup code, that follows a scripted leader."""

from __future__ import annotations

from collections.abc import Sequence

from petcd.base.steps import finish
from petcd.core.member.apply import Outcome
from petcd.core.member.meta import load_applied, load_conf_state
from petcd.core.member.v2.nodes import Event
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.mvcc.revision import LargeRevision, split_at_large
from petcd.core.mvcc.store import DeleteOutcome, PutOutcome
from petcd.core.mvcc.txn_response import TxnResult
from petcd.core.raft import Entry, MemoryStorage, Message, MessageType, Snapshot, SnapshotMetadata
from petcd.server.config.settings import default_config
from petcd.server.start.opening import Opening
from petcd.storage.backend import BUCKETS
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.wire.internal import Metadata

TERM = 1
LEADER_ID = 99
WATCHES = ((b"/", True), (b"/a", True), (b"/a/b", False))  # a path, and whether it is recursive
_OPENING = Opening(default_config("/"), lambda limit: 0)


class Replica:
    """A process on `disk`. A crash is a new replica on the same disk."""

    def __init__(self, member_id: int, disk: MemoryStore, step_work: int) -> None:
        self.disk, self.backend, storage = disk, MemoryBackend(disk), MemoryStorage()
        position = SnapshotMetadata(load_conf_state(self.backend), *load_applied(self.backend))
        storage.apply_snapshot(Snapshot(b"", position))
        identity = Metadata(NodeID=member_id, ClusterID=1)
        self.member = _OPENING._assemble(self.backend, storage, identity)
        self.member.applier.step_work = step_work
        self.watchers = V2Watchers(self.member.applier.v2, lambda: None)
        self.recent_events: list[Event] = []  # of all keys, until the suite has checked them
        self._events: list[list[Event | None]] = [[] for _ in WATCHES]
        for (path, is_recursive), events in zip(WATCHES, self._events, strict=True):
            self.watchers.add(path, is_recursive, True, 0, events.append)

    def apply_next(self, log: Sequence[Entry]) -> tuple[Outcome, object]:
        """Apply one entry. Return its outcome, and all that clients see in a comparable form."""
        member = self.member
        index, term = member.applied_index, member.applied_term
        append = Message(MessageType.APP, member.id, LEADER_ID, TERM, term, index, [log[index]])
        append.commit = index + 1
        member.step(append)
        while ready := member.take_ready():
            member.complete(ready, 0.0)
        while not (applied := member.apply_some(0.0, lambda: 0.0, 0.0)):
            pass
        [(request_id, _, outcome)] = applied
        return outcome, (request_id, _comparable(outcome), member.store.revision, self._notify())

    def _notify(self) -> list[list[str]]:
        if changes := self.member.store.take_changes():
            for part in split_at_large(changes):
                if isinstance(part, LargeRevision):
                    self.watchers.notify_large(part)
                else:
                    self.watchers.notify(part)
        while self.watchers.catch_up_step():
            pass
        self.recent_events += filter(None, self._events[0])
        seen = [[repr(event) for event in events] for events in self._events]
        for events in self._events:
            events.clear()
        return seen

    def compact_step(self) -> bool:
        """Do one step of background compaction. Return whether more remains."""
        return self.member.store.compact_step() or self.member.applier.v2.trim_step()

    def rows(self) -> set[tuple[bytes, bytes, bytes]]:
        """Finish compaction, and return every stored row with its bucket."""
        while self.compact_step():
            pass
        return {(name, *row) for name in BUCKETS for row in self.backend.scan(name, b"", None)}


def _comparable(outcome: Outcome) -> object:
    if isinstance(outcome, PutOutcome):
        return outcome.revision, outcome.prev
    if isinstance(outcome, DeleteOutcome):
        prevs = finish(outcome.unread.read_steps()).kvs if outcome.unread else outcome.prevs
        return outcome.revision, outcome.deleted, prevs
    return outcome.encode(b"") if isinstance(outcome, TxnResult) else repr(outcome)
