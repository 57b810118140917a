"""Recognizes the rare situations of the Raft cycle, of snapshots, and of crashes and restarts."""

from collections.abc import Callable

from petcd.core.cluster.quorum_check import is_outdated
from petcd.core.raft.kinds import EntryType, MessageType
from petcd.core.raft.types import Message, Snapshot
from petcd.server.cycle.proposal_queue import PROPOSED
from petcd.server.engine import Engine
from petcd.storage.errors import StorageFailed, WalCorrupt
from petcd.storage.wal.reader import Replay
from petcd.wire.raftpb import ConfChange
from sim.check.durable import Durable
from sim.situations.hooks import before_each_call
from sim.situations.raft import RaftObserver
from sim.situations.table import Situation


class MemberObserver:
    """Observes one process of one member.

    A message is compared with the state at its arrival, which the messages before it in the inbox
    may still change. A snapshot is compared with the state at which Raft gets it.
    """

    def __init__(self, engine: Engine, durable: Durable) -> None:
        self._member = member = engine.member
        self._durable = durable
        self._raft = RaftObserver(member.node, durable)
        self._reads = engine.requests.reads
        self._pending = engine.requests.proposals.pending
        self._lost = engine.requests.proposals.lost
        self._retried = 0
        self._writer = engine.replication.wal_writer
        self._receiver = receiver = engine.snapshots.receiver
        self._term, self._applied = member.term, member.applied_index
        self._rounds = 0, 0  # the numbers of unconfirmed and of confirmed rounds of reads
        self._seen: set[bytes] = set()
        self._accepted: set[bytes] = set()  # the proposals that arrived while this member led
        self._offer, receiver.offer = receiver.offer, self._offering  # type: ignore[method-assign]
        before_each_call(receiver.received, self._snapshot_arriving)
        before_each_call(receiver.install, self._installing)
        before_each_call(engine.snapshots.sender.ended, self._transfer_ending)

    def observe(self) -> None:
        """Look at the step that the member has just taken."""
        member = self._member
        self._raft.observe()
        rounds = len(self._reads._asking), len(self._reads._confirmed)
        if rounds != self._rounds:
            if rounds[0] > self._rounds[0] > 0:
                Situation.READ_ROUNDS_OVERLAP.count()
            if rounds[1] > self._rounds[1]:
                Situation.READ_WAITS_FOR_APPLY.count()
        if self._lost.retried_total != self._retried:
            self._retried = self._lost.retried_total
            Situation.PROPOSAL_RETRIED.count()
        if member.term != self._term:
            self._term = member.term
            if self._rounds[0]:
                Situation.READ_LOSES_LEADER.count()
            if self._has_proposed():
                Situation.PROPOSAL_LOSES_LEADER.count()
        if member.applied_index != self._applied:
            self._applied = member.applied_index
            if self._writer.busy_s > 0:
                Situation.APPLY_DURING_WRITE.count()
        self._rounds = rounds

    def _has_proposed(self) -> bool:
        return any(each.stage == PROPOSED for each in self._pending.by_id.values())

    def received(self, message: Message) -> None:
        """Look at a message that has reached the member's inbox."""
        kind = message.type
        if kind == MessageType.APP and self._receiver.is_coming(message.index):
            Situation.APPEND_NEEDS_SNAPSHOT.count()
        elif kind == MessageType.TERM_PROP_RESP:
            Situation.BATCH_MISSING.count()
        elif kind in (MessageType.PROP, MessageType.TERM_PROP):
            if message.entries:
                self._proposal(message)
        else:
            self._raft.received(message)
        if kind == MessageType.READ_INDEX_RESP:
            asking, context = self._reads._asking, message.entries[0].data
            if asking and not any(context in each.requests for each in asking):
                Situation.LATE_READ_INDEX.count()

    def _proposal(self, message: Message) -> None:
        member, entry = self._member, message.entries[0]
        if 0 < message.term < member.term and member.is_leader:
            Situation.OLD_PROPOSAL.count()
        if entry.data not in self._seen:  # Raft does not get a copy
            self._seen.add(entry.data)
            self._raft.received(message)
        if entry.data in self._accepted:
            if member.is_leader:
                Situation.DUPLICATE_AT_LEADER.count()
            elif member.leader_id:
                Situation.DUPLICATE_AT_DEPOSED.count()
        elif member.is_leader:
            self._accepted.add(entry.data)
            if entry.type == EntryType.CONF_CHANGE:
                context = ConfChange.decode(entry.data).context or b""
                if is_outdated(context, member.membership.members()):
                    Situation.OUTDATED_CHANGE.count()

    def _snapshot_arriving(self, message: Message, body: object) -> None:
        assert message.snapshot is not None
        if self._receiver.is_busy and message.snapshot.metadata.index > self._member.applied_index:
            Situation.SECOND_SNAPSHOT.count()

    def _offering(self, step: Callable[[Message], None], may_install: bool) -> None:
        def observed_step(message: Message) -> None:
            self._raft.received(message)
            step(message)

        self._offer(observed_step, may_install)
        if self._receiver.has_offer:
            Situation.SNAPSHOT_WAITS.count()

    def _installing(self, snapshot: Snapshot) -> None:
        index = snapshot.metadata.index
        if self._durable.last_index > index:
            Situation.SNAPSHOT_WITH_ENTRIES.count()
        if self._has_proposed():
            Situation.SNAPSHOT_OVER_PROPOSAL.count()

    def _transfer_ending(self, peer_id: int, ok: bool) -> None:
        if not ok:
            Situation.SNAPSHOT_FAILS.count()

    def exited(self) -> None:
        """Look at the state in which the process has ended."""
        if self._member.is_entry_unfinished:
            Situation.EXIT_IN_ENTRY.count()
        if self._member.applied_index < self._member.log.compacted:
            Situation.EXIT_IN_INSTALL.count()


def observe_replay(replay: Replay, synced_index: int, applied_index: int) -> None:
    """Look at the WAL of a restarted member, which had synced its log up to `synced_index`."""
    entries = replay.entries
    if replay.torn_bytes:
        Situation.TORN_TAIL.count()
    if entries and entries[-1].index > synced_index:
        Situation.UNSYNCED_SURVIVES.count()
    if replay.hard_state.commit < applied_index:
        Situation.COMMIT_BELOW_APPLIED.count()
    unapplied = (entry for entry in entries if entry.index > applied_index and entry.term > 1)
    if any(entry.type != EntryType.NORMAL for entry in unapplied):
        Situation.CHANGE_REPLAYED.count()


def observe_fatal_error(error: BaseException) -> None:
    """Look at the reason for which a member exits."""
    if isinstance(error, WalCorrupt):
        Situation.WAL_CORRUPT.count()
    elif isinstance(error, StorageFailed):
        Situation.WRITE_FAILS.count()
