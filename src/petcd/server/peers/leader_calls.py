"""Ends a request to the leader as soon as another member leads.

A frozen or partitioned leader neither responds nor closes its connections. A forwarded lease
renewal would wait for it until the request's timeout, long after its successor could have served
the renewal. Every caller already sends its request to the current leader if no response arrives, so
a change of the leader only has to end the wait.
"""

from collections.abc import Callable
from functools import partial
from itertools import count

from petcd.core.member import Member
from petcd.server.peers.network import PeerCalls

type Respond = Callable[[int, bytes], None]


class LeaderCalls:
    """Implements `PeerCalls` for the requests that a follower forwards to its leader."""

    def __init__(self, member: Member, calls: PeerCalls) -> None:
        self._member = member
        self._calls = calls
        self._leader_id = 0
        self._numbers = count()
        self._open: dict[int, Respond] = {}

    def ask(
        self,
        member_id: int,
        target: str,
        body: bytes,
        timeout_s: float,
        done: Respond,
        *,
        token: bytes = b"",
    ) -> None:
        """Like `PeerCalls.ask`. `member_id` must be the leader. Its replacement gives status 0."""
        self.follow_leader()
        number = next(self._numbers)
        self._open[number] = done
        ended = partial(self._ended, number)
        self._calls.ask(member_id, target, body, timeout_s, ended, token=token)

    def follow_leader(self) -> None:
        """End the open requests if there is a new leader. Call this when the leader changes."""
        if self._member.leader_id not in (0, self._leader_id):
            self._leader_id = self._member.leader_id
            replaced, self._open = self._open, {}
            for done in replaced.values():
                done(0, b"")

    def _ended(self, number: int, status: int, body: bytes) -> None:
        if (done := self._open.pop(number, None)) is not None:
            done(status, body)
