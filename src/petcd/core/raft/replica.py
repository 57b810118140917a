"""A leader's view of one follower, and the appends that bring the follower's log up to date.

    PROBING <------> WAITING            one append at a time finds the last common entry
       |  ^             |  ^
       |  +- STREAMING <+  |            then many appends are in flight (section 10.2.2)
       v     |     ^       |
    SNAPSHOT <     +-------+            a snapshot replaces entries that are compacted

A follower never requests entries. After a lost append or response, its next heartbeat response
therefore makes the leader send an append again.
"""

from collections import deque
from enum import Enum, auto
from typing import Final

from petcd.core.raft import history
from petcd.core.raft.errors import broken
from petcd.core.raft.kinds import MessageType
from petcd.core.raft.state import State
from petcd.core.raft.types import Entry, Message, Snapshot, SnapshotMetadata

# The size of one append, unless it has a single entry, and the most appends that are in flight to
# one follower. etcd has the same limits.
MESSAGE_BYTES_MAX = 1024 * 1024
INFLIGHT_MESSAGES_MAX = 512
# Announces in the unused `reject_hint` of appends and heartbeats that this leader knows TERM_PROP.
KNOWS_TERM_PROP = 1


class Flow(Enum):
    """How a follower gets the log."""

    PROBING = auto()
    """A probe is due: one append that tests whether the follower has the entry at `position`."""
    WAITING = auto()
    """A probe or a snapshot has been sent, and the follower has not responded yet."""
    STREAMING = auto()
    """The follower has acknowledged an entry, and gets the later entries without waiting."""
    SNAPSHOT = auto()
    """A snapshot is being transferred."""


PROBING: Final = Flow.PROBING
WAITING: Final = Flow.WAITING
STREAMING: Final = Flow.STREAMING
SNAPSHOT: Final = Flow.SNAPSHOT

TRANSITIONS: Final[dict[Flow, set[Flow]]] = {
    PROBING: {PROBING, WAITING, STREAMING, SNAPSHOT},
    WAITING: {PROBING, WAITING, STREAMING},
    STREAMING: {PROBING, SNAPSHOT},
    SNAPSHOT: {WAITING, STREAMING},
}


class Replica:
    """One follower or learner within one leader's term.

    Attributes:
        match: The last entry that the follower has acknowledged in this term.
        position: The entry after which the next append starts. It is at least `match`.
        is_active: Whether the follower has responded since the last quorum check.
        read_round: The newest round of reads that the follower has confirmed.
        in_flight: The last index of each streamed append that is not acknowledged yet.
    """

    def __init__(self, state: State, id: int, *, is_active: bool) -> None:
        self._state = state
        self.id = id
        self.flow = PROBING
        self.match = 0
        self.position = state.log.last
        self.is_active = is_active
        self.read_round = 0
        self.in_flight: deque[int] = deque()
        self._told_commit = 0  # the commit index that the appends in flight give the follower
        self._needs_stamp = True  # whether appends must let the follower check the history
        self._may_repeat = True  # cleared until the next tick, because reads add heartbeats
        self._must_repeat = False

    def _enter(self, flow: Flow) -> None:
        if flow not in TRANSITIONS[self.flow]:
            broken(f"replica {self.id:x} cannot change from {self.flow.name} to {flow.name}")
        self.flow = flow
        self.in_flight.clear()
        self._told_commit = 0
        self._needs_stamp = True
        self._must_repeat = False

    # -- events ------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Allow one repeated append in the heartbeat interval that begins now."""
        self._may_repeat = True

    def acknowledged(self, index: int) -> None:
        """The follower has the leader's log up to `index`.

        Index 0 only answers a message of an earlier term.
        """
        if index < self.match or index == 0:
            return
        self.match = index
        if self.flow is not STREAMING and index >= self._state.log.compacted:
            self._enter(STREAMING)
            self.position = index
        self.position = max(self.position, index)
        in_flight = self.in_flight
        while in_flight and in_flight[0] <= index:
            in_flight.popleft()

    def rejected(self, rejection: Message) -> None:
        """The follower lacks the entry at `rejection.index`. Ignores outdated rejections."""
        index, hint = rejection.index, rejection.reject_hint
        if index <= self.match or self.flow is SNAPSHOT:
            return
        if self.flow is not STREAMING and index != self.position:
            return
        if rejection.log_term:
            hint = self._state.log.last_possible_match(hint, rejection.log_term)
        self._enter(PROBING)
        self.position = max(self.match, min(hint, index - 1))

    def heartbeat_answered(self) -> None:
        """The follower is reachable, so an unanswered append may have been lost."""
        if not self._may_repeat:
            return
        self._may_repeat = False
        if self.flow is WAITING:
            self._enter(PROBING)
        elif self.flow is STREAMING:
            self._must_repeat = self.match < self.position

    def unreachable(self) -> None:
        """The transport has dropped a message. Anything unacknowledged must be sent again."""
        if self.flow is STREAMING and self.match < self.position:
            self._enter(PROBING)
            self.position = self.match

    def snapshot_ended(self, index: int) -> None:
        """A snapshot at `index` has reached the follower. Index 0 means a failed transfer."""
        if self.flow is SNAPSHOT or (index and self.flow is not STREAMING):
            self._enter(WAITING)
            self.position = max(self.position, index)

    # -- sending -----------------------------------------------------------------------------------

    def replicate(self) -> None:
        """Send whatever the follower lacks and may get now."""
        if self.flow is WAITING or self.flow is SNAPSHOT:
            return
        log = self._state.log
        if self.position < log.compacted:
            if self.is_active:
                self._send_snapshot()
        elif self.flow is STREAMING:
            self._stream()
        else:
            self._send_append(log.batch(self.position, log.last, MESSAGE_BYTES_MAX))
            self._enter(WAITING)

    def _stream(self) -> None:
        log = self._state.log
        while self.position < log.last and len(self.in_flight) < INFLIGHT_MESSAGES_MAX:
            entries = log.batch(self.position, log.last, MESSAGE_BYTES_MAX)
            self._send_append(entries)
            self._needs_stamp = False
            self.position += len(entries)
            self.in_flight.append(self.position)
        # An empty append announces a commit index. Its response also shows what the follower has.
        has_room = len(self.in_flight) < INFLIGHT_MESSAGES_MAX
        if self._must_repeat or (has_room and self._told_commit < log.committed):
            self._send_append([])

    def _send_append(self, entries: list[Entry]) -> None:
        state, log = self._state, self._state.log
        append = state.message(MessageType.APP, self.id)
        append.index, append.log_term = self.position, log.term(self.position)
        append.entries, append.commit = entries, log.committed
        append.reject_hint = KNOWS_TERM_PROP
        if self._needs_stamp:
            append.context = history.append_context(log, self.position)
        state.outbox.append(append)
        self._told_commit = min(log.committed, self.position + len(entries))
        self._must_repeat = False

    def _send_snapshot(self) -> None:
        """Request a snapshot of at least `compacted`. The server puts a real one in the message."""
        state, log = self._state, self._state.log
        oldest = SnapshotMetadata(index=log.compacted, term=log.term(log.compacted))
        message = state.message(MessageType.SNAP, self.id)
        message.snapshot = Snapshot(metadata=oldest)
        state.outbox.append(message)
        self._enter(SNAPSHOT)

    def send_heartbeat(self, context: bytes) -> None:
        """A heartbeat names no entry, so its commit index must not exceed `match`."""
        state = self._state
        heartbeat = state.message(MessageType.HEARTBEAT, self.id)
        heartbeat.commit, heartbeat.context = min(state.log.committed, self.match), context
        heartbeat.reject_hint = KNOWS_TERM_PROP
        state.outbox.append(heartbeat)
