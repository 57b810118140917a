"""Recognizes Raft's rare situations from a node's messages, role, log and disk."""

from __future__ import annotations

from petcd.core.raft.core import Raft
from petcd.core.raft.kinds import EntryType, MessageType, StateType
from petcd.core.raft.roles.election import TRANSFER
from petcd.core.raft.tracking.progress import ProgressState
from petcd.core.raft.types import Message
from sim.check.durable import Durable
from sim.situations.table import Situation

_LEADER = StateType.LEADER
_CANDIDATE = StateType.CANDIDATE


class RaftObserver:
    """Observes one node from its start until it stops."""

    def __init__(self, raft: Raft, durable: Durable) -> None:
        self._raft = raft
        self._durable = durable
        self._stored_vote = raft.term, raft.vote
        self._role = raft.state, raft.term, raft.lead_transferee
        self._config = raft.tracker.config
        self._committed = raft.log.committed
        self._has_led = False

    def observe(self) -> None:
        """Compare the node with its state at the previous call."""
        raft = self._raft
        if raft.tracker.config is not self._config:
            self._configuration_changed()
        role = raft.state, raft.term, raft.lead_transferee
        if role != self._role:
            self._role_changed(*self._role)
            self._role = role
        if role[0] == _LEADER and raft.log.committed != self._committed:
            self._committed = raft.log.committed
            if self._committed > self._durable.last_index:
                Situation.COMMIT_BEFORE_OWN_SYNC.count()

    def _configuration_changed(self) -> None:
        raft = self._raft
        before, voters = self._config.voters.ids(), raft.tracker.config.voters.ids()
        self._config = raft.tracker.config
        if raft.id not in before:
            return
        if self._role[0] == _LEADER and raft.id not in voters:
            Situation.LEADER_REMOVED.count()
        if self._role[0] == _LEADER and len(before) == 1 < len(voters):
            Situation.SOLE_VOTER_JOINED.count()
        if len(before) == 2 and voters < before:
            Situation.ONE_OF_TWO_REMOVED.count()

    def _role_changed(self, state: int, term: int, transferee: int) -> None:
        raft = self._raft
        if state == _LEADER and raft.term == term:
            if raft.state == _LEADER and transferee:
                Situation.TRANSFER_ABORTED.count()
            elif raft.state != _LEADER and raft.id in self._config.voters.ids():
                Situation.QUORUM_LOST.count()
        elif raft.state == _LEADER:
            if self._has_led:
                Situation.REELECTION.count()
            if self._has_change_from(raft.log.applied + 1):
                Situation.INHERITED_CHANGE.count()
            self._has_led = True
        elif state == _CANDIDATE and raft.state != StateType.FOLLOWER:
            Situation.REPEATED_ELECTION.count()

    def _has_change_from(self, index: int) -> bool:
        log = self._raft.log
        start, end = max(index, log.first_index()), log.last_index() + 1
        return start < end and log.has_conf_change(start, end)

    def received(self, message: Message) -> None:
        """Look at a message before the node handles it."""
        raft, kind = self._raft, message.type
        if 0 < message.term < raft.term:
            self._old_message(message)
        elif kind == MessageType.APP:
            self._append(message)
        elif kind in (MessageType.APP_RESP, MessageType.HEARTBEAT_RESP):
            self._response(message)
        elif kind == MessageType.PROP:
            self._proposal(message)
        elif kind == MessageType.READ_INDEX:
            if raft.state == _LEADER and raft.log.maybe_term(raft.log.committed) != raft.term:
                Situation.READ_BEFORE_COMMIT.count()
        elif kind in (MessageType.VOTE, MessageType.PRE_VOTE):
            self._vote_request(message)
        elif kind == MessageType.PRE_VOTE_RESP:
            if (raft.state, raft.term) == (_CANDIDATE, message.term) and not message.reject:
                Situation.LATE_PRE_VOTE.count()
        elif message.snapshot is not None and kind == MessageType.SNAP:
            self._snapshot(message.snapshot.metadata.index, message.snapshot.metadata.term)

    def _old_message(self, message: Message) -> None:
        kind, state = message.type, self._raft.state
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
        if raft.id in raft.tracker.config.learners:
            Situation.LEARNER_ASKED.count()
        if request.term == raft.term:
            if request.type == MessageType.VOTE and raft.vote not in (0, request.from_):
                Situation.SECOND_CANDIDATE.count()
                if (raft.term, raft.vote) == self._stored_vote and raft.vote != raft.id:
                    Situation.VOTED_BEFORE_RESTART.count()
        elif raft.lead and raft.check_quorum and request.context != TRANSFER:
            if raft.election_elapsed < raft.election_timeout:
                Situation.VOTE_IN_LEASE.count()
        elif request.log_term == log.last_term() and request.index < log.last_index():
            Situation.SHORTER_CANDIDATE.count()
        elif request.log_term < log.last_term() and request.index > log.last_index():
            Situation.LONGER_CANDIDATE.count()

    def _append(self, append: Message) -> None:
        raft, log = self._raft, self._raft.log
        if raft.state == _CANDIDATE and raft.term == append.term:
            Situation.CANDIDATE_FINDS_LEADER.count()
        if append.index < log.committed:
            Situation.APPEND_BELOW_COMMIT.count()
        elif log.maybe_term(min(append.index, log.last_index())) > append.log_term:
            Situation.FOLLOWER_SKIPS_TERM.count()
        elif append.index < log.last_index() and log.maybe_term(append.index) == append.log_term:
            self._overlapping_append(append)

    def _overlapping_append(self, append: Message) -> None:
        log = self._raft.log
        last = log.last_index()
        for entry in append.entries[: last - append.index]:
            if log.maybe_term(entry.index) != entry.term:
                Situation.APPEND_CONFLICTS.count()
                if not self._durable.holds(last, log.last_term()):
                    Situation.UNSYNCED_REPLACED.count()
                if self._has_change_from(entry.index):
                    Situation.CHANGE_REPLACED.count()
                return
        if append.index + len(append.entries) < min(append.commit, last):
            Situation.UNVERIFIED_TAIL.count()

    def _response(self, response: Message) -> None:
        raft, log = self._raft, self._raft.log
        progress = raft.tracker.progress.get(response.from_)
        if raft.state != _LEADER or progress is None or response.from_ == raft.id:
            return
        if response.term > raft.term:
            Situation.STALE_LEADER_TOLD.count()
            return
        is_probing = progress.state == ProgressState.PROBE
        if progress.inflights.is_full():
            Situation.WINDOW_FULL.count()
        if response.type == MessageType.HEARTBEAT_RESP:
            if is_probing and progress.is_paused():
                Situation.PROBE_RESUMED.count()
        elif response.reject:
            if response.index <= progress.match:
                Situation.STALE_REJECTION.count()
            elif log.maybe_term(response.reject_hint) > response.log_term > 0:
                Situation.LEADER_SKIPS_TERM.count()
        elif response.index > log.committed:
            if progress.is_learner:
                Situation.LEARNER_AHEAD.count()
            elif log.maybe_term(response.index) < raft.term:
                Situation.INHERITED_ENTRY.count()
        elif response.index > progress.match:
            Situation.LAGGING_COMMIT.count()

    def _proposal(self, proposal: Message) -> None:
        raft, is_change = self._raft, proposal.entries[0].type != EntryType.NORMAL
        if raft.state != _LEADER:
            if raft.lead:
                Situation.PROPOSAL_AT_FOLLOWER.count()
        elif raft.lead_transferee:
            Situation.PROPOSAL_IN_TRANSFER.count()
        elif is_change and self._has_change_from(raft.log.applied + 1):
            Situation.SECOND_CHANGE.count()

    def _snapshot(self, index: int, term: int) -> None:
        log = self._raft.log
        if index <= log.committed:
            Situation.SNAPSHOT_STALE.count()
        elif log.maybe_term(index) == term:
            Situation.SNAPSHOT_MATCHES.count()
        elif index <= log.last_index():
            Situation.SNAPSHOT_CONFLICTS.count()
