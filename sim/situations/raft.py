"""Recognizes Raft's rare situations from a node's messages, role, log and disk."""

from petcd.core.raft import replica as flows
from petcd.core.raft.kinds import EntryType, MessageType
from petcd.core.raft.node import Node
from petcd.core.raft.types import Message
from petcd.core.raft.voting import TRANSFER
from sim.check.durable import Durable
from sim.check.raft_state import Role, has_change, role_of, term_at
from sim.situations.table import Situation

_LEADER = Role.LEADER
_CANDIDATE = Role.CANDIDATE


class RaftObserver:
    """Observes one node from its start until it stops."""

    def __init__(self, raft: Node, durable: Durable) -> None:
        self._raft = raft
        self._durable = durable
        self._stored_vote = raft.term, raft.state.vote
        self._role = role_of(raft), raft.term, raft.successor_id
        self._config = raft.state.config
        self._committed = raft.log.committed
        self._has_led = False

    def observe(self) -> None:
        """Compare the node with its state at the previous call."""
        raft = self._raft
        if raft.state.config is not self._config:
            self._configuration_changed()
        role = role_of(raft), raft.term, raft.successor_id
        if role != self._role:
            self._role_changed(*self._role)
            self._role = role
        if role[0] == _LEADER and raft.log.committed != self._committed:
            self._committed = raft.log.committed
            if self._committed > self._durable.last_index:
                Situation.COMMIT_BEFORE_OWN_SYNC.count()

    def _configuration_changed(self) -> None:
        raft = self._raft
        before, voters = self._config.voters, raft.state.config.voters
        self._config = raft.state.config
        if raft.state.id not in before:
            return
        if self._role[0] == _LEADER and raft.state.id not in voters:
            Situation.LEADER_REMOVED.count()
        if self._role[0] == _LEADER and len(before) == 1 < len(voters):
            Situation.SOLE_VOTER_JOINED.count()
        if len(before) == 2 and voters < before:
            Situation.ONE_OF_TWO_REMOVED.count()

    def _role_changed(self, state: Role, term: int, transferee: int) -> None:
        raft = self._raft
        if state == _LEADER and raft.term == term:
            if role_of(raft) == _LEADER and transferee:
                Situation.TRANSFER_ABORTED.count()
            elif role_of(raft) != _LEADER and raft.state.id in self._config.voters:
                Situation.QUORUM_LOST.count()
        elif role_of(raft) == _LEADER:
            if self._has_led:
                Situation.REELECTION.count()
            if self._has_change_from(raft.log.applied + 1):
                Situation.INHERITED_CHANGE.count()
            self._has_led = True
        elif state == _CANDIDATE and role_of(raft) != Role.FOLLOWER:
            Situation.REPEATED_ELECTION.count()

    def _has_change_from(self, index: int) -> bool:
        log = self._raft.log
        return has_change(log, index - 1, log.last)

    def received(self, message: Message) -> None:
        """Look at a message before the node handles it."""
        raft, kind = self._raft, message.type
        if 0 < message.term < raft.term:
            self._old_message(message)
        elif kind == MessageType.APP:
            self._append(message)
        elif kind in (MessageType.APP_RESP, MessageType.HEARTBEAT_RESP):
            self._response(message)
        elif kind in (MessageType.PROP, MessageType.TERM_PROP):
            self._proposal(message)
        elif kind == MessageType.READ_INDEX:
            if role_of(raft) == _LEADER and term_at(raft.log, raft.log.committed) != raft.term:
                Situation.READ_BEFORE_COMMIT.count()
        elif kind in (MessageType.VOTE, MessageType.PRE_VOTE):
            self._vote_request(message)
        elif kind == MessageType.PRE_VOTE_RESP:
            if (role_of(raft), raft.term) == (
                _CANDIDATE,
                message.term,
            ) and not message.reject:
                Situation.LATE_PRE_VOTE.count()
        elif message.snapshot is not None and kind == MessageType.SNAP:
            self._snapshot(message.snapshot.metadata.index, message.snapshot.metadata.term)

    def _old_message(self, message: Message) -> None:
        kind, state = message.type, role_of(self._raft)
        if kind == MessageType.APP:
            Situation.OLD_APPEND.count()
        elif kind == MessageType.SNAP:
            Situation.SNAPSHOT_OF_OLD_TERM.count()
        elif kind == MessageType.READ_INDEX_RESP:
            Situation.OLD_READ_INDEX.count()
        elif kind == MessageType.APP_RESP and state == _LEADER and not message.reject:
            Situation.OLD_ACKNOWLEDGEMENT.count()
        elif kind == MessageType.HEARTBEAT_RESP and state == _LEADER and message.context:
            Situation.OLD_CONFIRMATION.count()
        elif kind == MessageType.VOTE_RESP and state == _CANDIDATE and not message.reject:
            Situation.OLD_VOTE.count()

    def _vote_request(self, request: Message) -> None:
        raft, log = self._raft, self._raft.log
        if raft.state.id in raft.state.config.learners:
            Situation.LEARNER_ASKED.count()
        if request.term == raft.term:
            if request.type == MessageType.VOTE and raft.state.vote not in (0, request.from_):
                Situation.SECOND_CANDIDATE.count()
                vote = raft.state.vote
                if (raft.term, vote) == self._stored_vote and vote != raft.state.id:
                    Situation.VOTED_BEFORE_RESTART.count()
        elif raft._has_live_leader and request.context != TRANSFER:
            Situation.VOTE_IN_LEASE.count()
        elif request.log_term == log.last_term and request.index < log.last:
            Situation.SHORTER_CANDIDATE.count()
        elif request.log_term < log.last_term and request.index > log.last:
            Situation.LONGER_CANDIDATE.count()

    def _append(self, append: Message) -> None:
        raft, log = self._raft, self._raft.log
        if role_of(raft) == _CANDIDATE and raft.term == append.term:
            Situation.CANDIDATE_FINDS_LEADER.count()
        if append.index < log.committed:
            Situation.APPEND_BELOW_COMMIT.count()
        elif term_at(log, min(append.index, log.last)) > append.log_term:
            Situation.FOLLOWER_SKIPS_TERM.count()
        elif append.index < log.last and term_at(log, append.index) == append.log_term:
            self._overlapping_append(append)

    def _overlapping_append(self, append: Message) -> None:
        log = self._raft.log
        last = log.last
        for entry in append.entries[: last - append.index]:
            if term_at(log, entry.index) != entry.term:
                Situation.APPEND_CONFLICTS.count()
                if not self._durable.holds(last, log.last_term):
                    Situation.UNSYNCED_REPLACED.count()
                if self._has_change_from(entry.index):
                    Situation.CHANGE_REPLACED.count()
                return
        if append.index + len(append.entries) < min(append.commit, last):
            Situation.UNVERIFIED_TAIL.count()

    def _response(self, response: Message) -> None:
        raft, log = self._raft, self._raft.log
        progress = raft.replicas.get(response.from_)
        if progress is None:
            return
        if response.term > raft.term:
            Situation.STALE_LEADER_TOLD.count()
            return
        if len(progress.in_flight) >= flows.INFLIGHT_MESSAGES_MAX:
            Situation.WINDOW_FULL.count()
        if response.type == MessageType.HEARTBEAT_RESP:
            if progress.flow is flows.WAITING:
                Situation.PROBE_RESUMED.count()
        elif response.reject:
            if response.index <= progress.match:
                Situation.STALE_REJECTION.count()
            elif term_at(log, response.reject_hint) > response.log_term > 0:
                Situation.LEADER_SKIPS_TERM.count()
        elif response.index > log.committed:
            if progress.id in raft.state.config.learners:
                Situation.LEARNER_AHEAD.count()
            elif term_at(log, response.index) < raft.term:
                Situation.INHERITED_ENTRY.count()
        elif response.index > progress.match:
            Situation.LAGGING_COMMIT.count()

    def _proposal(self, proposal: Message) -> None:
        raft, is_change = self._raft, proposal.entries[0].type != EntryType.NORMAL
        if role_of(raft) != _LEADER:
            if raft.leader_id:
                Situation.PROPOSAL_AT_FOLLOWER.count()
        elif raft.successor_id:
            Situation.PROPOSAL_IN_TRANSFER.count()
        elif is_change and self._has_change_from(raft.log.applied + 1):
            Situation.SECOND_CHANGE.count()

    def _snapshot(self, index: int, term: int) -> None:
        log = self._raft.log
        if index <= log.committed:
            Situation.SNAPSHOT_STALE.count()
        elif term_at(log, index) == term:
            Situation.SNAPSHOT_MATCHES.count()
        elif index <= log.last:
            Situation.SNAPSHOT_CONFLICTS.count()
