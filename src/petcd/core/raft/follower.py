"""The role that accepts a leader's log, and forwards requests to that leader."""

from petcd.core.raft import history
from petcd.core.raft.configuration import Configuration
from petcd.core.raft.errors import AcknowledgedEntriesLost
from petcd.core.raft.kinds import NONE, MessageType
from petcd.core.raft.state import State
from petcd.core.raft.types import Message, Snapshot
from petcd.core.raft.voting import ElectionTimer
from petcd.wire.stamp import stamp_of


class Follower:
    """A voter or a learner within one term.

    Attributes:
        leader_id: NONE while it knows no leader.
        leader_knows_term_prop: Whether the leader of this term has announced that message type.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        self.leader_id = NONE
        self.leader_knows_term_prop = False
        self.timer = ElectionTimer(state)
        self._acknowledged = 0  # the index in the last acknowledgement

    @property
    def has_live_leader(self) -> bool:
        """Whether the leader was heard within the minimum election timeout."""
        return self.leader_id != NONE and self.timer.elapsed < self._state.election_ticks

    def follow(self, message: Message) -> None:
        """Handle an append, a heartbeat or a snapshot of the current term. Raises OtherHistory."""
        self.leader_id = message.from_
        self.timer.restart()
        if message.reject_hint:
            self.leader_knows_term_prop = True
        if message.type == MessageType.APP:
            self._append(message)
        elif message.type == MessageType.HEARTBEAT:
            self._heartbeat(message)
        elif message.snapshot is not None:
            self._snapshot(message, message.snapshot)

    def forward(self, request: Message) -> None:
        """Send a copy of a request to the leader. Its sender stays the member that has asked."""
        copy = Message(request.type, self.leader_id, request.from_, request.term)
        copy.entries = request.entries
        self._state.outbox.append(copy)

    def _append(self, append: Message) -> None:
        """Accept the entries if this log has their predecessor (section 3.5)."""
        log = self._state.log
        history.check_append(log, append)
        if append.index < log.committed:
            self._acknowledge_committed()
            return
        if not log.has(append.index, append.log_term):
            self._reject(append)
            return
        log.merge(append.entries)
        # The append says nothing about later entries, which may be those of a deposed leader.
        verified = append.index + len(append.entries)
        commit = min(append.commit, verified)
        is_only_commit = commit > log.committed and verified == self._acknowledged
        log.commit_to(commit)
        # If the earlier acknowledgement was lost, the leader repeats the append. The commit index
        # can rise only up to `verified`, so a repetition soon gets a response.
        if not is_only_commit:
            self._acknowledge(verified)

    def _reject(self, append: Message) -> None:
        state = self._state
        rejection = state.message(MessageType.APP_RESP, self.leader_id)
        rejection.index, rejection.reject = append.index, True
        rejection.reject_hint = state.log.last_possible_match(append.index, append.log_term)
        rejection.log_term = state.log.term(rejection.reject_hint)
        state.after_write.append(rejection)

    def _acknowledge(self, index: int) -> Message:
        """Acknowledgements are cumulative, so this one replaces a lower one that still waits."""
        waiting = self._state.after_write
        if waiting and _is_implied(waiting[-1], self.leader_id, index):
            waiting.pop()
        acknowledgement = self._state.message(MessageType.APP_RESP, self.leader_id)
        acknowledgement.index = self._acknowledged = index
        waiting.append(acknowledgement)
        return acknowledgement

    def _acknowledge_committed(self) -> None:
        """Acknowledge all committed entries, which the leader of one history must have too."""
        log = self._state.log
        history.describe_entry(log, self._acknowledge(log.committed))

    def _heartbeat(self, heartbeat: Message) -> None:
        """The leader announces no commit index beyond what this node has acknowledged."""
        state, log = self._state, self._state.log
        if heartbeat.commit > log.last:
            raise AcknowledgedEntriesLost(
                f"this member has acknowledged entry {heartbeat.commit}, but its log ends at "
                f"{log.last}. Was the raft log corrupted, truncated, or lost?"
            )
        log.commit_to(heartbeat.commit)
        response = state.message(MessageType.HEARTBEAT_RESP, self.leader_id)
        response.context = heartbeat.context
        state.outbox.append(response)

    def _snapshot(self, message: Message, snapshot: Snapshot) -> None:
        """Replace the log, unless it has the snapshot's last entry (section 5.1)."""
        state, log, metadata = self._state, self._state.log, snapshot.metadata
        history.check_snapshot(log, message, metadata.index, metadata.term)
        config = Configuration(metadata.conf_state.voters, metadata.conf_state.learners)
        if metadata.index > log.committed and state.id in config.members:
            if log.has(metadata.index, metadata.term):
                log.commit_to(metadata.index)
            else:
                log.replace_with(snapshot, stamp_of(message.context))
                state.config = config
        self._acknowledge_committed()


def _is_implied(earlier: Message, leader_id: int, index: int) -> bool:
    is_acknowledgement = earlier.type == MessageType.APP_RESP and not earlier.reject
    return is_acknowledgement and earlier.to == leader_id and earlier.index <= index
