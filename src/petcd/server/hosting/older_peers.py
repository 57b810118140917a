"""Keeps this member apart from members that run a petcd release before `version.OLDEST_PEER`.

Only a peer's `/version` tells its release: the published kinds are stale after a full stop. This
member asks whenever a peer opens its stream, as every new process does.

* While a peer is too old, this member exchanges no Raft messages with it, and logs an error. To
  Raft that is a partition, so it is safe, and one forgotten host cannot stop an upgraded cluster.
* If the other voters are no quorum, this member could never serve, and exits.

Messages pass for the one round trip that the question takes. That loses no write, because every
release has the same Raft protocol.
"""

import asyncio
from collections.abc import Callable

from petcd.core.cluster import Membership, format_id
from petcd.core.cluster.quorum_check import quorum, voters_of
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.start.opening import DataUnusable
from petcd.version import FULL_STOP_ADVICE, is_too_old

ASK_AGAIN_S = 5.0


class OlderPeers:
    """Finds the peers that are too old for this member. Use it on the event loop, and `stop` it."""

    def __init__(
        self,
        membership: Membership,
        members: ClusterMembers,
        ids: set[int],
        die: Callable[[BaseException], None],
        log: LogLines,
    ) -> None:
        """This object keeps the IDs of those peers in `ids`, which the network reads."""
        self._ids = ids
        self._membership = membership
        self._members = members
        self._die = die
        self._log = log
        self._checks: dict[int, asyncio.Task[None]] = {}

    def check(self, peer_id: int) -> None:
        """Ask a peer for its release, until it reports one that is not too old."""
        if earlier := self._checks.get(peer_id):
            earlier.cancel()
        self._checks[peer_id] = asyncio.create_task(self._ask(peer_id))

    def stop(self) -> None:
        """Stop asking."""
        for task in self._checks.values():
            task.cancel()

    async def _ask(self, peer_id: int) -> None:
        while peer := self._membership.get(peer_id):
            if versions := (await self._members.versions([peer]))[peer_id]:
                if not is_too_old(versions.petcd):
                    break
                self._exclude(peer_id, peer.name or format_id(peer_id), versions.petcd)
            await asyncio.sleep(ASK_AGAIN_S)
        self._ids.discard(peer_id)
        del self._checks[peer_id]

    def _exclude(self, peer_id: int, name: str, release: str) -> None:
        self._ids.add(peer_id)
        reason = f"member {name} runs petcd {release}"
        voters = {voter.id for voter in voters_of(self._membership.members())}
        if len(voters - self._ids) < quorum(len(voters)):
            self._die(DataUnusable(f"{reason}; {FULL_STOP_ADVICE}", is_permanent=False))
        else:
            self._log.error(
                "ignoring a member whose petcd is too old",
                remote_peer_id=format_id(peer_id),
                reason=reason,
            )
