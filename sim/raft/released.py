"""Drives a Raft node of petcd 0.6.0, as that release's `Member` and `server.cycle.effects` did.

The group uses the current types, so values are converted on their way into and out of the node.
"""

from collections import deque
from contextlib import suppress
from types import ModuleType
from typing import Any

from petcd.core.raft import replica, types
from petcd.core.raft.types import EntryType, HardState, Message, MessageType
from sim.raft.process import ELECTION_TICKS, Host, Inputs, Process, Status
from sim.raft.released_core import released_core

_AFTER_SYNC = (
    MessageType.APP_RESP,
    MessageType.VOTE,
    MessageType.VOTE_RESP,
    MessageType.PRE_VOTE_RESP,
)
_PLAIN_FIELDS = (
    *("type", "to", "from_", "term", "log_term", "index", "commit"),
    *("reject", "reject_hint", "context"),
)


def _entries(version: ModuleType, entries: list[Any]) -> list[Any]:
    return [version.Entry(each.type, each.term, each.index, each.data) for each in entries]


def _snapshot(version: ModuleType, snapshot: Any) -> Any:
    metadata = snapshot.metadata
    conf_state = version.ConfState(metadata.conf_state.voters, metadata.conf_state.learners)
    return version.Snapshot(
        b"", version.SnapshotMetadata(conf_state, metadata.index, metadata.term)
    )


def _message(version: ModuleType, message: Any) -> Any:
    return version.Message(
        entries=_entries(version, message.entries),
        snapshot=message.snapshot and _snapshot(version, message.snapshot),
        **{name: getattr(message, name) for name in _PLAIN_FIELDS},
    )


class ReleasedProcess(Process):
    """A node of petcd 0.6.0. It has the same limits on appends as the current nodes of the run."""

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        self._core = core = released_core()
        disk, ledger, hard = host.disk, host.ledger, host.disk.hard_state
        base = ledger.snapshot(disk.compacted)
        base.metadata.conf_state = ledger.snapshot(disk.applied).metadata.conf_state
        self._storage = core.MemoryStorage()
        self._storage.apply_snapshot(_snapshot(core, base), ledger.history[disk.compacted].stamp)
        self._storage.append(_entries(core, disk.entries))
        commit = max(hard.commit, disk.applied)
        self._storage.set_hard_state(core.HardState(hard.term, hard.vote, commit))
        config = core.Config(
            id=host.id,
            election_tick=ELECTION_TICKS,
            heartbeat_tick=1,
            storage=self._storage,
            random=host.rng.randrange,
            applied=disk.applied,
            max_size_per_msg=replica.MESSAGE_BYTES_MAX,
            max_committed_size_per_ready=64 << 20,
            max_inflight_msgs=replica.INFLIGHT_MESSAGES_MAX,
            check_quorum=True,
            read_only_option=core.ReadOnlyOption.SAFE_LEAN,
            pre_vote=host.pre_vote,
        )
        self._node = core.RawNode(config)
        self._raft = self._node.raft
        self._ready: Any = None  # the Ready whose write is running
        self._unapplied: deque[Any] = deque()

    @property
    def inputs(self) -> Inputs:
        node: Inputs = self._node
        return node

    @property
    def is_writing(self) -> bool:
        return self._ready is not None

    def observe(self) -> Status:
        raft = self._raft
        return Status(raft.term, raft.state == self._core.StateType.LEADER, raft.log.committed)

    def step(self, message: Message) -> None:
        core = self._core
        with suppress(core.ProposalDropped, core.StepPeerNotFound):
            self._node.step(_message(core, message))

    def propose(self, kind: int, payloads: list[bytes]) -> None:
        core = self._core
        entries = [core.Entry(kind, data=data) for data in payloads]
        with suppress(core.ProposalDropped):
            if kind == EntryType.NORMAL:
                self._node.propose_batch(payloads)
            else:
                self._node.step(core.Message(MessageType.PROP, entries=entries))

    def report_snapshot(self, member_id: int, index: int) -> None:
        status = self._core.SnapshotStatus
        self._node.report_snapshot(member_id, status.FINISH if index else status.FAILURE)

    def cycle(self) -> None:
        raft = self._raft
        self._queue_durable()
        while self._ready is None and self._node.has_ready():
            self._begin(self._node.ready())
        if self._ready is None or self._must_sync_commit():
            return
        self._end_reads(raft.read_states)
        raft.read_states = []
        if raft.lead:
            messages, raft.msgs = raft.msgs, []
            self._send_all([each for each in messages if each.type != MessageType.VOTE])

    def _queue_durable(self) -> None:
        log = self._raft.log
        if log.applying == self.applied + len(self._unapplied):
            entries = log.next_committed(False)
            if entries and not _has_change(entries):
                log.accept_applying(entries[-1].index, 0, False)
                self._unapplied += entries

    def _must_sync_commit(self) -> bool:
        stored_commit = self._storage.initial_state()[0].commit
        return bool(self._core.two_voters.must_sync_commit(self._raft, stored_commit))

    def _begin(self, ready: Any) -> None:
        disk, hard = self.host.disk, ready.hard_state
        self._ready = ready
        self._end_reads(ready.read_states)
        if hard is not None:
            disk.unsynced = HardState(hard.term, hard.vote, hard.commit)
        if disk.unsynced is not None and _has_change(ready.committed_entries):
            ready.must_sync = True
        if self._must_sync_commit():
            ready.must_sync = True
        else:
            self._send_all([each for each in ready.messages if each.type not in _AFTER_SYNC])
            ready.messages = [each for each in ready.messages if each.type in _AFTER_SYNC]
        if ready.must_sync or ready.snapshot is not None:
            snapshot = ready.snapshot and _snapshot(types, ready.snapshot).metadata
            disk.begin_write(snapshot, _entries(types, ready.entries))
        else:
            self.end_write()

    def end_write(self) -> None:
        ready, self._ready = self._ready, None
        self.host.disk.end_write()
        if ready.snapshot is not None:
            self.applied = ready.snapshot.metadata.index
            stamp = self.host.ledger.history[self.applied].stamp
            self._storage.apply_snapshot(ready.snapshot, stamp)
        self._send_all(ready.messages)
        self._storage.append(ready.entries)
        if ready.hard_state is not None:
            self._storage.set_hard_state(ready.hard_state)
        self._unapplied += ready.committed_entries
        self._node.advance_persisted()

    def _end_reads(self, reads: list[Any]) -> None:
        for read in reads:
            self.host.ledger.end_read(self.id, read.context, read.index)

    def _send_all(self, messages: list[Any]) -> None:
        for message in messages:
            self.send(_message(types, message))

    def apply(self, count: int) -> bool:
        entries = [self._unapplied.popleft() for _ in range(min(count, len(self._unapplied)))]
        for entry in _entries(types, entries):
            change = self.host.ledger.apply(self.id, entry)
            if change is not None:
                self._node.apply_conf_change(self._core.ConfChange(change.type, change.node_id))
            self.applied = entry.index
        if entries:
            self._node.applied_to(self.applied)
        return bool(entries)

    def compact(self, index: int) -> None:
        if index >= self._storage.first_index():
            self._storage.create_snapshot(index, None, b"")
            self._storage.compact(index)


def _has_change(entries: list[Any]) -> bool:
    return any(entry.type != EntryType.NORMAL for entry in entries)
