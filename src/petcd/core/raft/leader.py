"""The role that orders proposals, replicates them, and decides what is committed.

Events only update the leader's state. `send_due` then derives the messages from that state, so any
number of proposals, acknowledgements and reads share one append and one heartbeat per follower.
"""

from petcd.core.raft import forwarding, history, two_voters
from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.kinds import NONE, EntryType, MessageType
from petcd.core.raft.reads import Reads
from petcd.core.raft.replica import Replica
from petcd.core.raft.state import State
from petcd.core.raft.types import Entry, Message


class Leader:
    """The leader of one term.

    Attributes:
        first_index: The empty entry with which the term begins. Its commit also commits the entries
            of earlier terms (section 3.6.2).
        replicas: All other members of the configuration.
        successor_id: The target of a leadership transfer, or NONE.
        has_news: Whether `send_due` may have something to send.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        self.first_index = state.log.last + 1
        self.replicas: dict[int, Replica] = {}
        self.reads = Reads(state, self.first_index)
        self.successor_id = NONE
        self.has_news = True
        self._forwarded = forwarding.Receiver(state)
        self._is_heartbeat_due = False
        self._is_successor_told = False
        self._ticks_since_check = 0
        self._ticks_in_transfer = 0
        self._update_replicas(are_active=False)
        self._append(EntryType.NORMAL, [b""])

    def tick(self) -> bool:
        """Advance the clock. Return False if the leader must step down."""
        self.has_news = self._is_heartbeat_due = True
        for replica in self.replicas.values():
            replica.tick()
        if self.successor_id != NONE:
            self._continue_transfer()
        self._ticks_since_check += 1
        return self._ticks_since_check < self._state.election_ticks or self._check_quorum()

    def _check_quorum(self) -> bool:
        """Return whether a quorum has responded within an election timeout (section 6.2)."""
        self._ticks_since_check = 0
        active = [self._state.id]
        for replica in self.replicas.values():
            if replica.is_active:
                active.append(replica.id)
            replica.is_active = False
        return self._state.config.is_quorum(active)

    def send_due(self) -> None:
        """Put the messages that have become due in the outbox."""
        state = self._state
        self.has_news = False
        for replica in self.replicas.values():
            replica.replicate()
        if self._is_heartbeat_due or self.reads.needs_round:
            self._is_heartbeat_due = False
            context = self.reads.heartbeat_context()
            for replica in self.replicas.values():
                replica.send_heartbeat(context)
        if self.successor_id != NONE and not self._is_successor_told:
            self._is_successor_told = self.replicas[self.successor_id].match == state.log.last
            if self._is_successor_told:
                state.outbox.append(state.message(MessageType.TIMEOUT_NOW, self.successor_id))

    # -- proposals and reads -----------------------------------------------------------------------

    def propose(self, kind: int, payloads: list[bytes]) -> None:
        """Append entries. Raises ProposalDropped. Silently drops a change unless `may_change`."""
        self._check_accepting()
        if kind == EntryType.NORMAL or (len(payloads) == 1 and self.may_change):
            self._append(kind, payloads)

    def accept(self, proposal: Message) -> None:
        """Append a follower's batch of this term if it is the next. Raises ProposalDropped."""
        self._check_accepting()
        if self._forwarded.admit(proposal) and proposal.entries:
            self._append(EntryType.NORMAL, [entry.data for entry in proposal.entries])

    def _check_accepting(self) -> None:
        if self.successor_id != NONE or self._state.id not in self._state.config.voters:
            raise ProposalDropped

    @property
    def may_change(self) -> bool:
        """Whether every inherited entry and every membership change is applied."""
        log = self._state.log
        return log.applied >= self.first_index - 1 and not log.changes

    def _append(self, kind: int, payloads: list[bytes]) -> None:
        log, term = self._state.log, self._state.term
        first = log.last + 1
        log.append([Entry(kind, term, first + n, data) for n, data in enumerate(payloads)])
        self.has_news = True

    def read(self, request: Message) -> None:
        """Handle a READ_INDEX request."""
        self.reads.add(request)
        self.has_news = True

    def _release_reads(self) -> None:
        if self.reads.waiting:
            state, own = self._state, self.reads.round + 1
            voters = state.config.voters
            rounds = [own if id == state.id else self.replicas[id].read_round for id in voters]
            self.reads.release(state.config.reached_by_quorum(rounds))

    # -- responses ---------------------------------------------------------------------------------

    def handle_response(self, response: Message) -> None:
        """Handle the response to an append, a snapshot or a heartbeat."""
        replica = self.replicas.get(response.from_)
        if replica is None:
            return
        replica.is_active = self.has_news = True
        if response.type == MessageType.HEARTBEAT_RESP:
            replica.heartbeat_answered()
            replica.read_round = max(replica.read_round, self.reads.round_of(response.context))
            self._release_reads()
        elif response.reject:
            replica.rejected(response)
        elif history.is_foreign(self._state.log, response):
            self._show_own_entry(response)
        else:
            replica.acknowledged(response.index)
            if response.index > self._state.log.committed:
                self.advance_commit()

    def _show_own_entry(self, acknowledgement: Message) -> None:
        """Let a follower of another history find the contradiction, in an empty append."""
        state = self._state
        append = state.message(MessageType.APP, acknowledgement.from_)
        append.index = acknowledgement.index
        if append.index <= state.log.last:
            history.describe_entry(state.log, append)
        state.outbox.append(append)

    def advance_commit(self) -> None:
        """Commit what a quorum has on disk, if that includes an entry of this term (section 3.6).

        A quorum's copies do not protect an entry of an earlier term, because a candidate with a
        later last term could still win and replace that entry.
        """
        state, log = self._state, self._state.log
        voters = state.config.voters
        matches = [log.durable if id == state.id else self.replicas[id].match for id in voters]
        index = state.config.reached_by_quorum(matches)
        if index <= log.committed or index < self.first_index:
            return
        if two_voters.removed_voter(state, log.committed, index) == state.id:
            (remaining_id,) = voters - {state.id}
            self.transfer_to(remaining_id)
            return
        log.commit_to(index)
        self.has_news = True
        self._release_reads()

    # -- membership --------------------------------------------------------------------------------

    def reconfigured(self) -> None:
        """Follow a new configuration, whose quorum may have confirmed more than the previous one.

        A leader that has been removed keeps leading without a vote, until its server stops it.
        """
        # A new member counts as active, because it has had no time to respond.
        self._update_replicas(are_active=True)
        if self.successor_id not in self._state.config.voters:
            self.successor_id = NONE
        self.has_news = True
        self.advance_commit()
        self._release_reads()

    def _update_replicas(self, *, are_active: bool) -> None:
        state, known = self._state, self.replicas
        self.replicas = {
            id: known[id] if id in known else Replica(state, id, is_active=are_active)
            for id in sorted(state.config.members - {state.id})
        }

    # -- leadership transfer (section 3.10) --------------------------------------------------------

    def transfer_to(self, member_id: int) -> None:
        """Accept no more proposals, and tell a voter to campaign once it has the whole log.

        The leader's own ID cancels a transfer.
        """
        if member_id == self._state.id:
            self._end_transfer()
        elif member_id in self._state.config.voters and member_id != self.successor_id:
            self.successor_id = member_id
            self._ticks_in_transfer = 0
            self._is_successor_told = False
            self.has_news = True

    def _continue_transfer(self) -> None:
        """Tell the successor again, which may not have been able to campaign, or give up."""
        self._is_successor_told = False
        self._ticks_in_transfer += 1
        if self._ticks_in_transfer >= self._state.election_ticks:
            self._end_transfer()

    def _end_transfer(self) -> None:
        self.successor_id = NONE
        self.advance_commit()  # starts over if the leader's own removal is waiting
