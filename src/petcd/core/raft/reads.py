"""Gives linearizable reads their read index (section 6.4).

A read must see every entry that was committed before it began. The leader's commit index covers
those entries if two conditions hold: the leader has committed an entry of its own term, and a
quorum was in no later term at some time after the read began.

Heartbeats establish the second condition. They carry the number of a round, which a follower
echoes. A round confirms all reads that arrived before its first heartbeat was sent.

A follower's read needs no round if that follower and the leader are a quorum. The leader was in its
term when the request arrived, and the follower ignores the response if it is in a later term. Both
moments are after the read began.
"""

from collections import deque
from typing import Final, NamedTuple

from petcd.core.raft.kinds import MessageType
from petcd.core.raft.state import State
from petcd.core.raft.types import Message, ReadState

_ROUND_BYTES: Final = 8


class _Read(NamedTuple):
    request: Message
    read_index: int
    round: int


class Reads:
    """The reads that wait at one leader. `first_index` is the first entry of the leader's term."""

    def __init__(self, state: State, first_index: int) -> None:
        self._state = state
        self._first_index = first_index
        self.round = 0  # the newest round whose heartbeats have been sent
        self.waiting: deque[_Read] = deque()

    def add(self, request: Message) -> None:
        """Respond to a READ_INDEX request, or let it wait for the next round."""
        state, committed = self._state, self._state.log.committed
        read = _Read(request, max(committed, self._first_index), self.round + 1)
        if committed >= self._first_index and state.config.is_quorum((state.id, request.from_)):
            self._respond(read)
        else:
            self.waiting.append(read)

    @property
    def needs_round(self) -> bool:
        """Whether a read has arrived since the last heartbeats."""
        return bool(self.waiting) and self.waiting[-1].round > self.round

    def heartbeat_context(self) -> bytes:
        """Return the context for heartbeats that are sent now, which may start a round."""
        if not self.waiting:
            return b""
        self.round = self.waiting[-1].round
        return self.round.to_bytes(_ROUND_BYTES, "little")

    def round_of(self, context: bytes) -> int:
        """Return the round that a heartbeat response confirms, or 0."""
        number = int.from_bytes(context, "little")
        return number if len(context) == _ROUND_BYTES and number <= self.round else 0

    def release(self, confirmed_round: int) -> None:
        """Respond to the reads up to a round that a quorum has confirmed."""
        if self._state.log.committed >= self._first_index:
            while self.waiting and self.waiting[0].round <= confirmed_round:
                self._respond(self.waiting.popleft())

    def _respond(self, read: _Read) -> None:
        state, request = self._state, read.request
        if request.from_ == state.id:
            state.reads.append(ReadState(read.read_index, request.entries[0].data))
        else:
            response = state.message(MessageType.READ_INDEX_RESP, request.from_)
            response.index, response.entries = read.read_index, request.entries
            state.outbox.append(response)
