"""`RawNode`, the caller's interface to Raft. The `core.raft` docstring explains how to drive it.

`RawNode` converts method calls into messages for `step`, and changes of the `Raft` state into
`Ready` objects. It is not thread-safe.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.config import Config
from petcd.core.raft.core import Raft
from petcd.core.raft.errors import StepLocalMessage, StepPeerNotFound, broken
from petcd.core.raft.kinds import (
    LOCAL_APPLY_THREAD,
    NO_LIMIT,
    EntryType,
    MessageType,
    SnapshotStatus,
    StateType,
)
from petcd.core.raft.membership import apply_conf_change
from petcd.core.raft.ready import Ready, storage_append_message, storage_apply_message
from petcd.core.raft.roles import leader, reads
from petcd.core.raft.sizes import payloads_size
from petcd.core.raft.start import Peer, bootstrap, make_raft
from petcd.core.raft.step import step, tick
from petcd.core.raft.storage_acks import append_done, apply_done
from petcd.core.raft.types import (
    ConfChange,
    ConfChangeV2,
    ConfState,
    Entry,
    HardState,
    Message,
    Snapshot,
)

_LEADER: Final = StateType.LEADER
_LOCAL_TYPES: Final = frozenset(
    (
        MessageType.HUP,
        MessageType.BEAT,
        MessageType.UNREACHABLE,
        MessageType.SNAP_STATUS,
        MessageType.CHECK_QUORUM,
        MessageType.STORAGE_APPEND,
        MessageType.STORAGE_APPEND_RESP,
        MessageType.STORAGE_APPLY,
        MessageType.STORAGE_APPLY_RESP,
    )
)
_RESPONSE_TYPES: Final = frozenset(
    (
        MessageType.APP_RESP,
        MessageType.VOTE_RESP,
        MessageType.HEARTBEAT_RESP,
        MessageType.UNREACHABLE,
        MessageType.READ_INDEX_RESP,
        MessageType.PRE_VOTE_RESP,
        MessageType.STORAGE_APPEND_RESP,
        MessageType.STORAGE_APPLY_RESP,
    )
)


class RawNode:
    """A Raft node. Raises `ValueError` if the settings are invalid."""

    __slots__ = (
        "_apply_index",
        "_apply_payload",
        "_async",
        "_last_commit",
        "_last_lead",
        "_last_state",
        "_last_term",
        "_last_vote",
        "_self_messages",
        "_stable_index",
        "_stable_log_term",
        "_stable_snapshot",
        "_stable_term",
        "raft",
    )

    def __init__(self, config: Config) -> None:
        r = make_raft(config)
        self.raft: Raft = r
        self._async = config.async_storage_writes
        self._last_lead = r.lead
        self._last_state = r.state
        self._last_term = r.term
        self._last_vote = r.vote
        self._last_commit = r.log.committed
        # The following fields hold the work that `ready()` recorded for the next call of
        # `advance()`.
        self._self_messages: list[Message] = []
        self._stable_term = 0
        self._stable_index = 0
        self._stable_log_term = 0
        self._stable_snapshot: Snapshot | None = None
        self._apply_index = 0
        self._apply_payload = 0

    def bootstrap(self, peers: list[Peer]) -> None:
        """Bootstrap a new group with `peers` as its voters.

        Raises `ValueError` if there are no peers or the storage is not empty.
        """
        bootstrap(self.raft, peers)
        self._last_term = self._last_vote = self._last_commit = 0

    # ---- input ----

    def tick(self) -> None:
        """Advance the logical clock by one tick."""
        tick(self.raft)

    def step(self, message: Message) -> None:
        """Process a message from another node or a response from a storage thread.

        Raises:
            StepLocalMessage: Another node sent a local-only message type.
            StepPeerNotFound: A response came from a node that is not in the configuration.
            ProposalDropped: A forwarded proposal was dropped.
            ConfChangeCorrupt: A forwarded configuration change cannot be decoded.
        """
        kind = message.type
        if message.from_ < LOCAL_APPLY_THREAD:
            if kind in _LOCAL_TYPES:
                raise StepLocalMessage
            if kind in _RESPONSE_TYPES and message.from_ not in self.raft.tracker.progress:
                raise StepPeerNotFound(message.from_)
        step(self.raft, message)

    def campaign(self) -> None:
        """Start an election, if this node is eligible."""
        step(self.raft, Message(MessageType.HUP))

    def report_commit(self, index: int) -> None:
        """Report a voter's commit index. A node that lacks that entry yields its first elections.

        Such a node can win only if a majority of the disks was rolled back, so a healthy cluster
        loses no time. After a rollback, the voter wins instead, and its committed entries survive.
        """
        raft = self.raft
        if index > raft.log.last_index() >= raft.known_commit:
            raft.campaigns = 0  # Only the elections after this report count.
        raft.known_commit = max(raft.known_commit, index)

    def propose(self, data: bytes) -> None:
        """Propose one payload. May raise `ProposalDropped`. Even if no exception is raised, the
        proposal can be lost and never committed."""
        self.propose_batch([data])

    def propose_batch(self, payloads: list[bytes]) -> None:
        """Propose payloads as consecutive entries, all or none. May raise `ProposalDropped`."""
        r = self.raft
        if r.state == _LEADER:
            leader.propose_data(r, payloads)
            return
        entries = [Entry(EntryType.NORMAL, 0, 0, data) for data in payloads]
        step(r, Message(MessageType.PROP, from_=r.id, entries=entries))

    def propose_conf_change(self, change: ConfChange | ConfChangeV2, suffix: bytes = b"") -> None:
        """Propose a configuration change, with the protobuf fields `suffix` appended to the entry.

        If the change is not allowed yet, for example because an earlier change is unapplied, the
        leader appends an empty entry instead and reports no error. May raise `ProposalDropped`.
        """
        kind, data = encode_conf_change(change)
        step(self.raft, Message(MessageType.PROP, entries=[Entry(kind, data=data + suffix)]))

    def apply_conf_change(self, change: ConfChange | ConfChangeV2) -> ConfState:
        """Apply a committed configuration change and return the resulting configuration.

        The application must call this for every committed change that it does not reject.
        """
        return apply_conf_change(self.raft, change.as_v2())

    def read_index(self, context: bytes) -> None:
        """Request a read index for a linearizable read.

        The result is a `ReadState` with this context in a later Ready. The request may be lost;
        after a timeout, retry with a new context.
        """
        r = self.raft
        if r.state == _LEADER:
            reads.request(r, 0, context)
            return
        step(r, Message(MessageType.READ_INDEX, entries=[Entry(data=context)]))

    def transfer_leader(self, transferee: int) -> None:
        """Try to transfer leadership to `transferee`."""
        step(self.raft, Message(MessageType.TRANSFER_LEADER, from_=transferee))

    def forget_leader(self) -> None:
        """Make this follower forget its leader, so that it can grant votes without waiting for the
        election timeout. The leader's next message undoes this."""
        step(self.raft, Message(MessageType.FORGET_LEADER))

    def report_unreachable(self, node: int) -> None:
        """Report that the last message to `node` could not be sent."""
        step(self.raft, Message(MessageType.UNREACHABLE, from_=node))

    def report_snapshot(self, node: int, status: int) -> None:
        """Report the result of sending a snapshot: `SnapshotStatus.FINISH` or `FAILURE`."""
        rejected = status == SnapshotStatus.FAILURE
        step(self.raft, Message(MessageType.SNAP_STATUS, from_=node, reject=rejected))

    # ---- output ----

    def has_ready(self) -> bool:
        """Return whether `ready()` would return any work."""
        r = self.raft
        log = r.log
        unstable = log.unstable
        return bool(
            r.msgs
            or r.msgs_after_append
            or len(unstable.entries) > unstable.offset_in_progress - unstable.offset
            or log.committed != self._last_commit
            or r.read_states
            or r.term != self._last_term
            or r.vote != self._last_vote
            or r.lead != self._last_lead
            or r.state != self._last_state
            or (unstable.snapshot is not None and not unstable.snapshot_in_progress)
            or log.has_next_committed(not self._async)
        )

    def ready(self) -> Ready:
        """Return the outstanding work, which the caller must then process.

        Unless storage writes are asynchronous, call `advance` before calling `ready` again.
        """
        r = self.raft
        log = r.log
        unstable = log.unstable
        entries: list[Entry] = unstable.next_entries() if unstable.has_next_entries() else []
        committed = log.next_committed(not self._async)
        ready = Ready(entries, committed)
        ready.messages = r.msgs
        r.msgs = []
        if r.lead != self._last_lead or r.state != self._last_state:
            ready.soft_state = r.soft_state()
            self._last_lead = r.lead
            self._last_state = r.state
        self._take_hard_state(ready)
        if unstable.snapshot is not None and not unstable.snapshot_in_progress:
            ready.snapshot = unstable.snapshot
        if r.read_states:
            ready.read_states = r.read_states
            r.read_states = []
        # `size` is the encoded size of the committed entries. It counts toward the limit on bytes
        # handed to the application but not yet applied. Only asynchronous storage writes need it:
        # in synchronous mode, `advance()` marks the entries as applied before the next Ready.
        size = log.applying_bytes(committed) if committed and self._async else 0
        if self._async:
            self._order_storage_work(ready)
        else:
            self._note_for_advance(ready)
        r.msgs_after_append = []
        unstable.accept_in_progress()
        if committed:
            log.accept_applying(committed[-1].index, size, not self._async)
        return ready

    def _take_hard_state(self, ready: Ready) -> None:
        r = self.raft
        commit = r.log.committed
        moved = r.term != self._last_term or r.vote != self._last_vote
        ready.must_sync = moved or bool(ready.entries)
        if moved or commit != self._last_commit:
            ready.hard_state = HardState(r.term, r.vote, commit)
            self._last_term = r.term
            self._last_vote = r.vote
            self._last_commit = commit

    def _order_storage_work(self, ready: Ready) -> None:
        r = self.raft
        append = storage_append_message(r, ready)
        if append is not None:
            ready.messages.append(append)
        if ready.committed_entries:
            ready.messages.append(storage_apply_message(r, ready.committed_entries))

    def _note_for_advance(self, ready: Ready) -> None:
        """Record what `advance()` must do once the caller has processed this Ready.

        Also distribute the responses that may be delivered only after the Ready is persisted.
        Responses for other nodes are added to `ready.messages`, and responses addressed to this
        node are kept until `advance()`.
        """
        r = self.raft
        if (
            self._self_messages
            or self._stable_index
            or self._apply_index
            or self._stable_snapshot is not None
        ):
            broken("the previous Ready still needs its advance()")
        for message in r.msgs_after_append:
            if message.to == r.id:
                self._self_messages.append(message)
            else:
                ready.messages.append(message)
        entries = r.log.unstable.entries
        if entries or ready.snapshot is not None:
            self._stable_term = r.term
            self._stable_index = entries[-1].index if entries else 0
            self._stable_log_term = entries[-1].term if entries else 0
            self._stable_snapshot = ready.snapshot
        committed = ready.committed_entries
        if committed:
            self._apply_index = committed[-1].index
            if r.max_uncommitted_size < NO_LIMIT:
                self._apply_payload = payloads_size(committed)

    def advance(self) -> None:
        """Report that the caller has persisted the last Ready, and has applied its committed
        entries or queued them to be applied in order.

        Must not be called with asynchronous storage writes, where the STORAGE_APPEND_RESP and
        STORAGE_APPLY_RESP messages report completion instead.
        """
        if self._async:
            broken("advance() is only for synchronous storage writes")
        r = self.raft
        messages = self._self_messages
        if messages:
            self._self_messages = []
            for message in messages:
                step(r, message)
        if self._stable_index or self._stable_snapshot is not None:
            index, snapshot = self._stable_index, self._stable_snapshot
            self._stable_index = 0
            self._stable_snapshot = None
            append_done(r, self._stable_term, index, self._stable_log_term, snapshot)
        if self._apply_index:
            index = self._apply_index
            self._apply_index = 0
            apply_done(r, index, 0, self._apply_payload)

    def advance_persisted(self) -> None:
        """Like `advance`, but the Ready's committed entries do not count as applied yet.

        The caller reports them with `applied_to`. Until then, this node neither campaigns past an
        unapplied configuration change nor accepts another change.
        """
        assert not self._apply_payload, "max_uncommitted_size is not supported here"
        self._apply_index = 0
        self.advance()

    def applied_to(self, index: int) -> None:
        """Report that the entries up to `index` are applied. See `advance_persisted`."""
        apply_done(self.raft, index, 0, 0)
