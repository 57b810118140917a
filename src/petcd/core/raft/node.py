"""One member's Raft node: the rules for terms, the changes of role, and the outputs.

           timeout                 a quorum would vote              a quorum has voted
Follower ----------> Candidate (pre-vote) ----------> Candidate (election) ----------> Leader
   ^                        |                                 |                          |
   +------------------------+---------------------------------+--------------------------+
              a later term, a leader of this term, a lost vote, or a lost quorum
"""

from typing import Final

from petcd.core.raft import forwarding, two_voters
from petcd.core.raft.candidate import Candidate
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.errors import ProposalDropped, StepPeerNotFound, broken
from petcd.core.raft.follower import Follower
from petcd.core.raft.kinds import NONE, EntryType, MessageType
from petcd.core.raft.leader import Leader
from petcd.core.raft.replica import Replica
from petcd.core.raft.state import State
from petcd.core.raft.types import ConfChange, Entry, HardState, Message, ReadState, Snapshot
from petcd.core.raft.voting import TRANSFER, answer_vote_request

_FROM_LEADER: Final = frozenset((MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP))
_TO_LEADER: Final = frozenset((MessageType.APP_RESP, MessageType.HEARTBEAT_RESP))
_VOTE_REQUESTS: Final = frozenset((MessageType.VOTE, MessageType.PRE_VOTE))
_VOTE_RESPONSES: Final = frozenset((MessageType.VOTE_RESP, MessageType.PRE_VOTE_RESP))
_RESPONSES: Final = _TO_LEADER | _VOTE_RESPONSES | {MessageType.READ_INDEX_RESP}
# Any leader may handle these requests if their term is 0.
_FOR_ANY_TERM: Final = frozenset((MessageType.PROP, MessageType.READ_INDEX))
# See `report_commit`.
YIELDED_WINS: Final = 2


class Write:
    """What the WAL must store next: first the snapshot, then the entries and the hard state.

    Attributes:
        entries: They replace the stored entries from their first index on.
        hard_state: None if it has not changed.
        must_sync: If False, only the commit index has changed, which any later write may store.
        messages: To be sent after the write.
    """

    def __init__(
        self,
        snapshot: Snapshot | None,
        entries: list[Entry],
        hard_state: HardState | None,
        must_sync: bool,
        messages: list[Message],
    ) -> None:
        self.snapshot = snapshot
        self.entries = entries
        self.hard_state = hard_state
        self.must_sync = must_sync
        self.messages = messages


class Node:
    """Starts as a follower without a leader. `state` must be as it is on disk.

    Attributes:
        stored: The hard state as of the last `begin_write`.
    """

    def __init__(self, state: State) -> None:
        self.state = state
        self.log = state.log
        self.role: Follower | Candidate | Leader = Follower(state)
        self.stored = HardState(state.term, state.vote, state.log.committed)
        self._is_writing = False
        self._sender: forwarding.Sender | None = None
        self._reported_commit = 0
        self._yields_left = 0

    def bootstrap(self, entries: list[Entry]) -> None:
        """Start an empty log with the entries of term 1, which all initial members have."""
        self.state.enter_term(1)
        self.log.append(entries)
        self.log.commit_to(self.log.last)

    # -- status ------------------------------------------------------------------------------------

    @property
    def term(self) -> int:
        """The current term."""
        return self.state.term

    @property
    def leader(self) -> Leader | None:
        """The role, if this node leads."""
        return self.role if isinstance(self.role, Leader) else None

    @property
    def leader_id(self) -> int:
        """The leader of the current term, or NONE if this node knows none."""
        role = self.role
        if isinstance(role, Follower):
            return role.leader_id
        return self.state.id if isinstance(role, Leader) else NONE

    @property
    def successor_id(self) -> int:
        """The voter to which this node is transferring its leadership, or NONE."""
        return self.role.successor_id if isinstance(self.role, Leader) else NONE

    @property
    def replicas(self) -> dict[int, Replica]:
        """The other members by ID if this node leads, and otherwise none."""
        return self.role.replicas if isinstance(self.role, Leader) else {}

    # -- elections ---------------------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the clock by one heartbeat interval."""
        role = self.role
        if isinstance(role, Leader):
            if not role.tick():
                self.role = Follower(self.state)
        elif role.timer.tick():
            self.campaign()

    @property
    def may_campaign(self) -> bool:
        """Whether this node is a voter that does not lead, and knows no newer configuration."""
        is_outdated = self.log.snapshot is not None or self.log.has_committed_change
        is_voter = self.state.id in self.state.config.voters
        return is_voter and not is_outdated and not isinstance(self.role, Leader)

    def campaign(self) -> None:
        """Try to become the leader, as after an election timeout."""
        if not self.may_campaign:
            return
        if self.state.pre_vote:
            self.role = candidate = Candidate(self.state, is_pre_vote=True)
            candidate.votes[self.state.id] = True
            self._conclude(candidate)
        else:
            self._start_election(b"")

    def _start_election(self, context: bytes) -> None:
        """The node's own vote counts once it is durable, in `end_write`."""
        state = self.state
        state.enter_term(state.term + 1)
        state.vote = state.id
        self.role = Candidate(state, is_pre_vote=False, context=context)

    def _conclude(self, candidate: Candidate) -> None:
        if candidate.has_lost:
            self.role = Follower(self.state)
        elif not candidate.has_won:
            return
        elif self._yields_left and self.log.last < self._reported_commit:
            self._yields_left -= 1
            self.role = Follower(self.state)
        elif candidate.is_pre_vote:
            self._start_election(b"")
        else:
            self.role = Leader(self.state)

    def report_commit(self, index: int) -> None:
        """Take note of a commit index that another member has reported outside of Raft.

        A node that lacks a committed entry can win only if a majority has lost synced data. The
        node then gives up its next wins, so that the member with the entry can campaign and restore
        the data. The number is limited, because that member may have failed since.
        """
        if index > self.log.last >= self._reported_commit:
            self._reported_commit, self._yields_left = index, YIELDED_WINS

    def forget_leader(self) -> None:
        """Let a follower grant votes at once, because its leader is known to be down."""
        if isinstance(self.role, Follower):
            self.role.leader_id = NONE

    # -- requests of this member -------------------------------------------------------------------

    def propose(self, kind: int, payloads: list[bytes]) -> None:
        """Append entries of the type `kind`, or forward them. Raises ProposalDropped."""
        if isinstance(self.role, Leader):
            self.role.propose(kind, payloads)
        else:
            entries = [Entry(kind, 0, 0, data) for data in payloads]
            self._proposal(Message(MessageType.PROP, from_=self.state.id, entries=entries))

    @property
    def can_propose_in_term(self) -> bool:
        """Whether the leader of the current term is known to support `propose_in_term`."""
        role = self.role
        if isinstance(role, Follower):
            return role.leader_knows_term_prop
        return isinstance(role, Leader)

    def propose_in_term(self, payloads: list[bytes], origin: bytes) -> None:
        """Propose normal entries that are appended at most once, and only in the current term.

        `origin` identifies this process. Raises ProposalDropped.
        """
        if isinstance(self.role, Leader):
            self.role.propose(EntryType.NORMAL, payloads)
            return
        if self.leader_id == NONE:
            raise ProposalDropped
        sender = self._sender = self.sender or forwarding.Sender(self.state, self.leader_id, origin)
        sender.send(payloads)

    @property
    def sender(self) -> forwarding.Sender | None:
        """The sender of the batches that `propose_in_term` has forwarded in this term, if any."""
        sender = self._sender
        return sender if sender is not None and sender.term == self.state.term else None

    def read_index(self, context: bytes) -> None:
        """Request a read index. `context` must be unique. Without a leader, nothing happens."""
        entries = [Entry(data=context)]
        self._read(Message(MessageType.READ_INDEX, from_=self.state.id, entries=entries))

    def transfer_leader(self, member_id: int) -> None:
        """Ask the leader to hand over to a voter. Without a leader, nothing happens."""
        role = self.role
        if isinstance(role, Leader):
            role.transfer_to(member_id)
        elif isinstance(role, Follower) and role.leader_id != NONE:
            role.forward(Message(MessageType.TRANSFER_LEADER, 0, member_id, self.state.term))

    def reconfigure(self, change: ConfChange) -> None:
        """Use the configuration after a membership change that is being applied."""
        self.state.config = self.state.config.after(change)
        if isinstance(self.role, Leader):
            self.role.reconfigured()

    def report_unreachable(self, member_id: int) -> None:
        """Take note that the transport has dropped a message to a member."""
        if isinstance(self.role, Leader) and member_id in self.role.replicas:
            self.role.replicas[member_id].unreachable()

    def report_snapshot(self, member_id: int, index: int) -> None:
        """Take note that a member has received a snapshot at `index`, or none if `index` is 0."""
        if isinstance(self.role, Leader) and member_id in self.role.replicas:
            self.role.replicas[member_id].snapshot_ended(index)

    # -- messages ----------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Handle another member's message. Raises RaftError, OtherHistory.

        A request may come from an unknown member, because the configuration can be outdated.
        """
        if message.type in _RESPONSES and message.from_ not in self.state.config.members:
            raise StepPeerNotFound
        if message.term == self.state.term or self._admits_other_term(message):
            self._dispatch(message)

    def _admits_other_term(self, message: Message) -> bool:
        """Apply the rules for terms (section 3.3), and return whether to handle the message."""
        state, kind = self.state, message.type
        if message.term < state.term:
            if kind == MessageType.APP or kind == MessageType.HEARTBEAT:
                # This deposes the sender. Otherwise a node whose term ran ahead could never rejoin.
                state.after_write.append(state.message(MessageType.APP_RESP, message.from_))
            # The rejection of an outdated pre-vote tells its sender the current term.
            return kind == MessageType.PRE_VOTE or (message.term == 0 and kind in _FOR_ANY_TERM)
        if kind in _VOTE_REQUESTS and self._has_live_leader and message.context != TRANSFER:
            return False  # A removed or disconnected member must not depose it (section 4.2.3).
        is_granted_pre_vote = kind == MessageType.PRE_VOTE_RESP and not message.reject
        if kind != MessageType.PRE_VOTE and not is_granted_pre_vote:  # Their term has not begun.
            state.enter_term(message.term)
            self.role = Follower(state)
        return True

    @property
    def _has_live_leader(self) -> bool:
        role = self.role
        return role.has_live_leader if isinstance(role, Follower) else isinstance(role, Leader)

    def _dispatch(self, message: Message) -> None:
        role, kind = self.role, message.type
        if kind in _TO_LEADER:
            if isinstance(role, Leader):
                role.handle_response(message)
        elif kind in _FROM_LEADER:
            if isinstance(role, Candidate):
                self.role = role = Follower(self.state)
            if isinstance(role, Follower):
                role.follow(message)
        elif kind == MessageType.TERM_PROP:
            if isinstance(role, Leader):
                role.accept(message)
        elif kind == MessageType.TERM_PROP_RESP:
            if (sender := self.sender) is not None:
                sender.hear(message)
        elif kind == MessageType.PROP:
            self._proposal(message)
        elif kind == MessageType.READ_INDEX:
            self._read(message)
        elif kind == MessageType.READ_INDEX_RESP:
            if isinstance(role, Follower) and len(message.entries) == 1:
                self.state.reads.append(ReadState(message.index, message.entries[0].data))
        elif kind == MessageType.TRANSFER_LEADER:
            self.transfer_leader(message.from_)
        else:
            self._election_message(message)

    def _election_message(self, message: Message) -> None:
        role, kind = self.role, message.type
        if kind in _VOTE_REQUESTS:
            has_voted = answer_vote_request(self.state, message, self.leader_id)
            if has_voted and not isinstance(role, Leader):
                role.timer.restart()
        elif kind in _VOTE_RESPONSES and isinstance(role, Candidate):
            role.count(message)
            self._conclude(role)
        elif kind == MessageType.TIMEOUT_NOW and isinstance(role, Follower) and self.may_campaign:
            self._start_election(TRANSFER)

    def _proposal(self, proposal: Message) -> None:
        role, entries = self.role, proposal.entries
        if not entries or any(entry.type != entries[0].type for entry in entries):
            raise ProposalDropped
        if entries[0].type != EntryType.NORMAL:
            decode_conf_change(entries[0])  # An invalid change would stop every member.
        if isinstance(role, Leader):
            role.propose(entries[0].type, [entry.data for entry in entries])
        elif isinstance(role, Follower) and role.leader_id != NONE:
            role.forward(proposal)
        else:
            raise ProposalDropped

    def _read(self, request: Message) -> None:
        role = self.role
        if len(request.entries) != 1:
            return
        if isinstance(role, Leader):
            role.read(request)
        elif isinstance(role, Follower) and role.leader_id != NONE:
            role.forward(request)

    # -- outputs -----------------------------------------------------------------------------------

    @property
    def has_output(self) -> bool:
        """Whether `take_reads` or `take_messages` may return anything."""
        state, role = self.state, self.role
        has_messages = bool(state.outbox) or (isinstance(role, Leader) and role.has_news)
        return bool(state.reads) or (has_messages and not two_voters.must_stay_silent(state))

    def take_reads(self) -> list[ReadState]:
        """Return the read indexes that have been confirmed since the last call."""
        reads, self.state.reads = self.state.reads, []
        return reads

    def take_messages(self) -> list[Message]:
        """Return the messages that may be sent now, even while a write is running.

        Call this before applying entries, so that a removed member learns of its removal.
        """
        state, role = self.state, self.role
        if two_voters.must_stay_silent(state):
            return []
        if isinstance(role, Leader) and role.has_news:
            role.send_due()
        messages, state.outbox = state.outbox, []
        return messages

    @property
    def has_write(self) -> bool:
        """Whether `begin_write` has anything to store or to send."""
        has_entries = self.log.writing < self.log.last
        return has_entries or bool(self.state.after_write) or self._has_new_hard_state

    @property
    def _has_new_vote_or_term(self) -> bool:
        return self.state.term != self.stored.term or self.state.vote != self.stored.vote

    @property
    def _has_new_hard_state(self) -> bool:
        return self.log.committed != self.stored.commit or self._has_new_vote_or_term

    def begin_write(self) -> Write:
        """Return everything that has changed since the last write, which must have ended."""
        if self._is_writing:
            broken("two writes overlap")
        self._is_writing = True
        state, log = self.state, self.log
        entries, log.writing = log.between(log.writing, log.last), log.last
        must_sync = (
            bool(entries)
            or log.snapshot is not None
            or log.unsynced_change > 0
            or self._has_new_vote_or_term
        )
        hard_state = None
        if self._has_new_hard_state:
            hard_state = self.stored = HardState(state.term, state.vote, log.committed)
        messages, state.after_write = state.after_write, []
        return Write(log.snapshot, entries, hard_state, must_sync, messages)

    def end_write(self, write: Write) -> None:
        """Count a write as durable. Its snapshot, if any, must have been installed."""
        self._is_writing = False
        if not write.must_sync:
            return
        role, log = self.role, self.log
        log.durable, log.synced_commit = log.writing, self.stored.commit
        if self.stored.term == self.state.term:
            log.commit_before_term = None
        if isinstance(role, Leader):
            role.advance_commit()
        elif isinstance(role, Candidate) and role.term == self.stored.term:
            role.votes[self.state.id] = True
            self._conclude(role)
