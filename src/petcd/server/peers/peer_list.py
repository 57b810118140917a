"""Keeps the network's peer list in sync with the applied membership.

A joining member's own member list is empty until it has applied the log. It asks the existing
cluster for its initial peers, and receives the log from those peers. Those peers must stay
connected although they are not in its member list yet. A peer is therefore dropped only when the
log records its removal.
"""

from collections.abc import Callable, Iterable

from petcd.core.cluster import MemberInfo, Membership
from petcd.server.peers.network import Network


class Peers:
    """Maintains the network's list of peers. The list never contains this member or a removed
    member."""

    def __init__(self, membership: Membership, network: Network, flush: Callable[[], None]) -> None:
        """`flush` is called before a peer is dropped, to send any messages still held for it."""
        self._membership = membership
        self._network = network
        self._flush = flush
        self._known: dict[int, tuple[str, ...]] = {}
        self._seen_changes = -1

    def assume(self, members: Iterable[MemberInfo]) -> None:
        """Add the initial peers of a joining member, before the log lists them."""
        for member in members:
            self._add_or_update(member)

    def follow(self) -> None:
        """Update the network's peers from the membership. Cheap if nothing has changed."""
        membership = self._membership
        if membership.changes == self._seen_changes:
            return
        self._seen_changes = membership.changes
        for member in membership.members():
            self._add_or_update(member)
        removed = [known for known in self._known if membership.is_removed(known)]
        if removed:
            self._flush()
        for member_id in removed:
            del self._known[member_id]
            self._network.remove(member_id)

    def _add_or_update(self, member: MemberInfo) -> None:
        if member.id == self._membership.local_id:
            return
        known = self._known.get(member.id)
        if known is None:
            self._network.add(member.id, member.peer_urls)
        elif known != member.peer_urls:
            self._network.update(member.id, member.peer_urls)
        self._known[member.id] = member.peer_urls
