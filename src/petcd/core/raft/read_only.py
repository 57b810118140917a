"""The queue of linearizable reads that are waiting for a quorum to confirm the leader.

Reads are numbered 1, 2, 3 and so on. A read's number is called its position. A heartbeat carries
the position of the newest read, and a follower's response counts toward the quorum for all reads up
to that position. A read is therefore confirmed only by heartbeats that were sent after it arrived,
and any number of reads can share one round of heartbeats:

    confirmed ]  [ waiting ...................... ]
              ^ number of confirmed reads         ^ confirmed + len(waiting): heartbeat context

Positions are meaningful only to one leader in one term. Every role change creates a new `ReadOnly`,
and responses from an earlier term are dropped by `step` before they reach this queue.

Source: dissertation section 6.4.
"""

from __future__ import annotations

from petcd.core.raft.tracking.quorum import JointVoters


class ReadRequest:
    """A request for a linearizable read, with the opaque `context` that identifies the request.

    `from_` is the ID of the requesting node. For a read requested on this node, it may also be 0.
    """

    __slots__ = ("context", "from_", "index")

    def __init__(self, from_: int, context: bytes) -> None:
        self.from_ = from_
        self.context = context
        self.index = 0
        """The commit index at the time the leader queued the read."""


class ReadOnly:
    """The reads that are waiting for confirmation during one term of leadership."""

    __slots__ = ("_acks", "_confirmed", "_waiting", "option", "responded")

    def __init__(self, option: int) -> None:
        self.option = option
        self.responded: set[int] = set()
        """The nodes that have responded to a heartbeat since the last heartbeat tick."""
        self._acks: dict[int, int] = {}
        self._waiting: list[ReadRequest] = []
        self._confirmed = 0

    def add(self, request: ReadRequest, commit: int) -> None:
        """Queue a read that must observe all entries up to `commit`."""
        request.index = commit
        self._waiting.append(request)

    def waiting_count(self) -> int:
        """Return the number of waiting reads."""
        return len(self._waiting)

    def heartbeat_context(self) -> bytes:
        """Return the context for the next heartbeat: the position of the newest waiting read, or
        b"" if no read is waiting."""
        if not self._waiting:
            return b""
        return (self._confirmed + len(self._waiting)).to_bytes(8, "little")

    def acknowledge(self, node: int, context: bytes) -> None:
        """Record a heartbeat response from `node`. A malformed context is ignored."""
        if len(context) == 8:
            position = int.from_bytes(context, "little")
            if position > self._acks.get(node, 0):
                self._acks[node] = position

    def take_confirmed(self, voters: JointVoters) -> list[ReadRequest]:
        """Remove and return the reads that a quorum of `voters` has confirmed."""
        confirmed = min(voters.committed_index(self._acks), self._confirmed + len(self._waiting))
        if confirmed <= self._confirmed:
            return []
        count = confirmed - self._confirmed
        taken = self._waiting[:count]
        del self._waiting[:count]
        self._confirmed = confirmed
        return taken
