"""Tracks peer connectivity, and uses it to choose the error for a request that timed out.

The outcome of a timed-out request is unknown. As in etcd, the error names the likely cause: the
leader changed while the request was waiting, or this member lost its connection to the leader or to
the quorum.
"""

from collections.abc import Iterable

from petcd.core.member import Member
from petcd.core.member.errors import TimedOut, TimedOutByConnectionLoss, TimedOutByLeaderFailure
from petcd.server.peers.network import Network


class Connections:
    """One member's view of which peers are connected, and since when."""

    def __init__(self, member: Member, network: Network, election_timeout_s: float) -> None:
        self._member = member
        self._network = network
        self._election_timeout_s = election_timeout_s

    def is_connected(self, member_id: int, since_s: float) -> bool:
        """Whether `member_id` is this member or has been connected continuously since `since_s`."""
        if member_id == self._member.id:
            return True
        active_s = self._network.active_since_s(member_id)
        return active_s is not None and active_s < since_s

    def count_connected(self, member_ids: Iterable[int], since_s: float) -> int:
        """Count the members that have been connected since `since_s`, including this member."""
        return sum(self.is_connected(member_id, since_s) for member_id in member_ids)

    def longest_connected(self, member_ids: Iterable[int]) -> int | None:
        """Return the peer that has been connected the longest, or None if none is connected."""
        active = []
        for member_id in member_ids:
            since_s = self._network.active_since_s(member_id)
            if since_s is not None and member_id != self._member.id:
                active.append((since_s, member_id))
        return min(active)[1] if active else None

    def late(self, asked_s: float) -> TimedOut:
        """Return the timeout error for a request that has been waiting since `asked_s`."""
        member = self._member
        elected_s = member.leader_since_s
        if elected_s - 2 * self._election_timeout_s < asked_s < elected_s:
            return TimedOutByLeaderFailure()
        leader_id = member.leader_id
        if leader_id == member.id:
            ids = [info.id for info in member.membership.members()]
            if self.count_connected(ids, asked_s) < len(ids) // 2 + 1:
                return TimedOutByConnectionLoss()
        elif leader_id and not self.is_connected(leader_id, asked_s):
            return TimedOutByConnectionLoss()
        return TimedOut()
