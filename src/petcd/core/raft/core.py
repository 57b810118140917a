"""The state of a Raft node and its role transitions.

`Raft` holds all of a node's state. These modules operate on it:

    step                          terms, votes, ticks, dispatch by role
    leader, candidate, follower   message handling for each role
    membership                    configuration changes
    election                      campaigns
    reads                         linearizable reads
    replication                   messages that a leader sends
    storage_acks                  completed storage writes

Role transitions:

                    times out                 wins
      follower ------------> candidate ---------------> leader
          ^    (pre-candidate first,   |                  |
          |     if pre_vote is on)     | sees a leader    | sees a higher term,
          +----------------------------+------------------+ or loses its quorum

Invariants:

* `term` never decreases. `vote` changes from one ID to another only when the term increases.
* A response that depends on durable state (APP_RESP, VOTE_RESP, PRE_VOTE_RESP) waits in
  `msgs_after_append` until that state is persisted. Other messages may be sent immediately.
* A leader sends no messages to itself, except the APP_RESP that acknowledges that it has persisted
  its own entries.

This module uses no clock, file or socket. Randomness comes from `Config.random`.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.config import Config
from petcd.core.raft.errors import broken
from petcd.core.raft.kinds import MESSAGE_TYPE_NAMES, NONE, STATE_NAMES, MessageType, StateType
from petcd.core.raft.log import RaftLog
from petcd.core.raft.logger import INFO, Logger
from petcd.core.raft.read_only import ReadOnly, ReadRequest
from petcd.core.raft.tracking.tracker import Tracker
from petcd.core.raft.types import Entry, HardState, Message, ReadState, SoftState

_APP_RESP: Final = MessageType.APP_RESP
_VOTE_TYPES: Final = (
    MessageType.VOTE,
    MessageType.VOTE_RESP,
    MessageType.PRE_VOTE,
    MessageType.PRE_VOTE_RESP,
)
_FORWARDED_TYPES: Final = (MessageType.PROP, MessageType.READ_INDEX)
_SENT_AFTER_APPEND: Final = (_APP_RESP, MessageType.VOTE_RESP, MessageType.PRE_VOTE_RESP)


class Raft:
    """The state of one node. Fields may be read freely, but only this package modifies them."""

    __slots__ = (
        "campaigns",
        "check_quorum",
        "disable_conf_change_validation",
        "disable_proposal_forwarding",
        "election_elapsed",
        "election_timeout",
        "heartbeat_elapsed",
        "heartbeat_timeout",
        "id",
        "is_learner",
        "known_commit",
        "lead",
        "lead_transferee",
        "log",
        "logger",
        "max_msg_size",
        "max_uncommitted_size",
        "msgs",
        "msgs_after_append",
        "pending_conf_index",
        "pending_reads",
        "pre_vote",
        "random",
        "randomized_election_timeout",
        "read_only",
        "read_states",
        "state",
        "step_down_on_removal",
        "term",
        "tracker",
        "uncommitted_size",
        "vote",
    )

    def __init__(self, config: Config) -> None:
        self.id = config.id
        self.term = 0
        self.vote = NONE
        self.lead = NONE
        self.state: int = StateType.FOLLOWER
        self.is_learner = False
        self.logger: Logger = config.logger
        self.log = RaftLog(config.storage, config.logger, config.max_committed_size_per_ready)
        self.tracker = Tracker(config.max_inflight_msgs, config.max_inflight_bytes)
        self.read_only = ReadOnly(config.read_only_option)

        self.msgs: list[Message] = []
        """Messages to other nodes that may be sent immediately."""
        self.msgs_after_append: list[Message] = []
        """Messages to any node, including this node, that may be delivered only after the entries,
        snapshot and hard state that are not yet persisted have been written to disk."""
        self.read_states: list[ReadState] = []
        self.pending_reads: list[ReadRequest] = []
        """Read requests that the leader delays until it has committed an entry in its current term.
        """

        self.known_commit = 0
        """The highest commit index that a voter has reported (`RawNode.report_commit`)."""
        self.campaigns = 0
        """How many elections this node has started since it was created."""
        self.lead_transferee = NONE
        self.pending_conf_index = 0
        """No configuration change may be proposed until the log is applied up to this index."""
        self.uncommitted_size = 0
        """Payload bytes of this leader's uncommitted proposals. May be an underestimate."""

        self.election_elapsed = 0
        """On a follower or candidate, the ticks since the last message from a leader or the last
        role change. On a leader, the ticks since it last checked that a quorum is active."""
        self.heartbeat_elapsed = 0
        self.election_timeout = config.election_tick
        self.heartbeat_timeout = config.heartbeat_tick
        self.randomized_election_timeout = 0
        self.random = config.random

        self.max_msg_size = config.max_size_per_msg
        self.max_uncommitted_size = config.max_uncommitted_size
        self.check_quorum = config.check_quorum
        self.pre_vote = config.pre_vote
        self.disable_proposal_forwarding = config.disable_proposal_forwarding
        self.disable_conf_change_validation = config.disable_conf_change_validation
        self.step_down_on_removal = config.step_down_on_removal

    # ---- exported state --------------------------------------------------------------------------

    def soft_state(self) -> SoftState:
        """Return the current leader and this node's role."""
        return SoftState(self.lead, self.state)

    def hard_state(self) -> HardState:
        """Return the term, vote and commit index."""
        return HardState(self.term, self.vote, self.log.committed)

    def promotable(self) -> bool:
        """Return whether this node may campaign: it is a voter and has no pending snapshot."""
        progress = self.tracker.progress.get(self.id)
        return (
            progress is not None and not progress.is_learner and self.log.unstable.snapshot is None
        )

    def committed_in_term(self) -> bool:
        """Return whether an entry of the current term is committed (dissertation section 6.4)."""
        return self.log.maybe_term(self.log.committed) == self.term

    # ---- messages ----

    def send(self, message: Message) -> None:
        """Queue a message, filling in `from_` if it is unset and `term` if the type requires it.

        Append and vote responses are held until the state they depend on is durable (dissertation
        section 3.8). Responses that reject an append or a vote are held too. Sending those early
        might be safe, but they are too rare for that optimization to matter.
        """
        kind = message.type
        if message.from_ == NONE:
            message.from_ = self.id
        if kind in _VOTE_TYPES:
            if message.term == 0:
                broken(f"an outgoing {MESSAGE_TYPE_NAMES[kind]} has no term")
        else:
            if message.term != 0:
                broken(
                    f"an outgoing {MESSAGE_TYPE_NAMES[kind]} already has the term {message.term}"
                )
            if kind not in _FORWARDED_TYPES:
                message.term = self.term
        if kind in _SENT_AFTER_APPEND:
            self.msgs_after_append.append(message)
            return
        if message.to == self.id:
            broken(f"node {self.id:x} cannot send a {MESSAGE_TYPE_NAMES[kind]} to itself")
        self.msgs.append(message)

    def append_entries(self, entries: list[Entry]) -> None:
        """Append entries of the current term to the leader's own log.

        The leader's copy counts toward the quorum only after it has been persisted.
        """
        last = self.log.append(entries)
        self.msgs_after_append.append(Message(_APP_RESP, self.id, self.id, self.term, 0, last))

    # ---- roles ----

    def become_follower(self, term: int, lead: int) -> None:
        """Become a follower of `lead` in `term`. `lead` is 0 if the leader is unknown."""
        self._reset(term)
        self.lead = lead
        self.state = StateType.FOLLOWER
        if self.logger.level <= INFO:
            self.logger.info(f"{self.id:x} became follower at term {self.term}")

    def become_candidate(self) -> None:
        """Start a new term as a candidate and vote for this node."""
        self._forbid_transition_from(StateType.LEADER, "candidate")
        self._reset(self.term + 1)
        self.vote = self.id
        self.state = StateType.CANDIDATE
        if self.logger.level <= INFO:
            self.logger.info(f"{self.id:x} became candidate at term {self.term}")

    def become_pre_candidate(self) -> None:
        """Become a pre-candidate. Neither the term nor the vote changes."""
        self._forbid_transition_from(StateType.LEADER, "pre-candidate")
        self.tracker.clear_votes()
        self.lead = NONE
        self.state = StateType.PRE_CANDIDATE
        if self.logger.level <= INFO:
            self.logger.info(f"{self.id:x} became pre-candidate at term {self.term}")

    def become_leader(self) -> None:
        """Become the leader of the current term and append an empty entry (Raft section 8).

        The log may contain an unapplied configuration change. Instead of scanning the log for such
        an entry, the leader allows no new configuration change until the whole existing log is
        applied.
        """
        self._forbid_transition_from(StateType.FOLLOWER, "leader")
        self._reset(self.term)
        self.lead = self.id
        self.state = StateType.LEADER
        progress = self.tracker.progress[self.id]
        progress.become_replicate()
        progress.recent_active = True
        last = self.log.last_index()
        self.pending_conf_index = last
        self.append_entries([Entry(0, self.term, last + 1)])
        if self.logger.level <= INFO:
            self.logger.info(f"{self.id:x} became leader at term {self.term}")

    def _forbid_transition_from(self, state: int, to: str) -> None:
        if self.state == state:
            broken(f"a {STATE_NAMES[state][5:].lower()} cannot become a {to} directly")

    def _reset(self, term: int) -> None:
        """Reset the role-specific state, such as the known leader, at the start of a role change.

        Pending linearizable reads are dropped, and their callers retry. A node must never confirm a
        read that it received during an earlier period as leader.
        """
        if self.term != term:
            self.term = term
            self.vote = NONE
        self.lead = NONE
        self.election_elapsed = 0
        self.heartbeat_elapsed = 0
        self.reset_randomized_election_timeout()
        self.lead_transferee = NONE
        self.tracker.clear_votes()
        last = self.log.last_index()
        for one, progress in self.tracker.progress.items():
            progress.restart(last if one == self.id else 0, last + 1)
        self.pending_conf_index = 0
        self.uncommitted_size = 0
        self.read_only = ReadOnly(self.read_only.option)
        self.pending_reads = []

    # ---- time ----

    def reset_randomized_election_timeout(self) -> None:
        """Pick a random election timeout in [election_timeout, 2 * election_timeout)."""
        self.randomized_election_timeout = self.election_timeout + self.random(
            self.election_timeout
        )

    def past_election_timeout(self) -> bool:
        """Return whether the randomized election timeout has elapsed."""
        return self.election_elapsed >= self.randomized_election_timeout
