"""A `Cluster` whose peer traffic passes through proxies that inject network faults."""

import asyncio
import random
import shutil
import time
from collections.abc import Sequence

from petcd.wire.cluster import MemberAddRequest, MemberAddResponse, MemberRemoveRequest
from petcd.wire.maintenance import (
    MoveLeaderRequest,
)
from testkit.clusters import UNREACHABLE, Cluster, call, member_id, status
from testkit.member import Member
from testkit.proxy import Network, Proxy
from testkit.requests import MEMBER_ADD, MEMBER_REMOVE, MOVE_LEADER
from testkit.servers import START_TIMEOUT_S, Server, ServerFailed, replace_disk
from testkit.socket_owners import owner_of_port

POLL_S = 0.05
CHANGE_TIMEOUT_S = 20.0  # of membership: the leader must first be connected to the others
# When a wiped member is killed again: around the time at which the leader removes its old ID.
JOINING_S = (4.5, 7.0)


class ProxiedCluster(Cluster):
    """The members, and their proxies at `ports`; `runs` counts the starts of each.

    Without `uses_proxies`, peers connect directly, and network faults have no effect.
    """

    def __init__(
        self,
        members: list[Server],
        ports: Sequence[int],
        seed: int = 0,
        *,
        uses_proxies: bool = True,
    ) -> None:
        super().__init__(members)
        self.random = random.Random(seed)
        self.network = Network(self.random)
        self.ids: dict[str, int] = {}
        self.runs = {member.name: 0 for member in self.members}
        for member, port in zip(self.members, ports, strict=True):
            Proxy(self.network, member.name, port, member.peer_port)
            if uses_proxies:
                member.peer_url = f"{member.peer_url.rpartition(':')[0]}:{port}"
        self.introduce()

    async def start(self) -> None:
        """Returns when all members serve and the proxies know them by their ids."""
        for proxy in self.network.proxies:
            await proxy.start()
        for member in self.members:
            self.spawn(member)
        await self.wait_healthy(START_TIMEOUT_S)
        for member in self.members:
            await self.learn_id(member)

    def identify_callers_by_process(self) -> None:
        """Makes the links' faults apply to peer TLS too. Call this before `start`. Needs Linux."""

        def caller_at(port: int) -> str | None:
            names = {member.process.pid: member.name for member in self.members if member.process}
            pid = owner_of_port(port, names)
            return None if pid is None else names[pid]

        self.network.caller_at = caller_at

    async def learn_id(self, member: Server) -> None:
        answer = await status(member)
        if answer is None:
            raise ServerFailed(f"{member.name} did not report its member ID: {member.log()}")
        self.ids[member.name] = member_id(answer)
        self.network.names[member_id(answer)] = member.name

    async def aclose(self) -> None:
        """Stops the members and the proxies."""
        await asyncio.to_thread(self.close)
        await self.network.close()

    async def sleep(self, least_s: float, most_s: float) -> None:
        await asyncio.sleep(self.random.uniform(least_s, most_s))

    def spawn(self, member: Server) -> None:
        self.runs[member.name] += 1
        self.network.proxy_of(member.name).listen()
        super().spawn(member)

    def kill(self, member: Server) -> None:
        super().kill(member)
        self.network.proxy_of(member.name).refuse()

    def heal(self) -> None:
        """Clears all faults, resumes paused members and starts stopped members."""
        self.network.restore()
        for member in self.members:
            if isinstance(member, Member):
                member.set_faults()
            self.resume(member)
            self.network.proxy_of(member.name).listen()
            if member.process is not None and member.process.poll() is not None:
                raise ServerFailed(f"{member.name} exited unexpectedly: {member.log()}")
            if member.process is None:
                self.spawn(member)

    async def replace(self, member: Server, kind: str = "") -> None:
        """Removes the member and adds a new member with an empty disk in its place.

        The new one may be of another kind, such as `petcd` or `etcd-3.7`.
        """
        others = [one for one in self.active() if one is not member]
        self.kill(member)
        await self.change(others, MEMBER_REMOVE, MemberRemoveRequest(ID=self.ids[member.name]))
        add = MemberAddRequest(peerURLs=[member.peer_url])
        reply = await self.change(others, MEMBER_ADD, add)
        added = MemberAddResponse.decode(reply).member
        assert added is not None
        del self.network.names[self.ids[member.name]]
        self.ids[member.name] = added.ID
        self.network.names[added.ID] = member.name
        shutil.rmtree(member.folder / "data")
        member.initial_cluster_state = "existing"
        member.kind = kind or member.kind
        self.spawn(member)

    async def wipe(self, member: Server) -> None:
        """Erase the member's data, restart it with `--join`, and wait until it has its new ID.

        The member is also killed once at a random moment while it joins.
        """
        self.kill(member)
        replace_disk(member.folder / "data")
        flags = member.flags
        member.flags += ("--join=" + ",".join(f"http://127.0.0.1:{m.port}" for m in self.members),)
        self.spawn(member)
        await self.sleep(*JOINING_S)
        self.kill(member)
        self.spawn(member)
        await self.wait_healthy(START_TIMEOUT_S)
        member.flags = flags
        del self.network.names[self.ids[member.name]]
        await self.learn_id(member)

    async def move_leader(self, member: Server) -> None:
        """Transfers leadership to `member`."""
        leader = await self.leader()
        if leader is not member:
            request = MoveLeaderRequest(targetID=self.ids[member.name])
            await call(leader, MOVE_LEADER, request.encode(), CHANGE_TIMEOUT_S)

    async def change(
        self, others: Sequence[Server], path: str, request: MemberAddRequest | MemberRemoveRequest
    ) -> bytes:
        """Retries a membership change, which a leader rejects until its peers are connected."""
        begin = time.monotonic()
        while True:
            try:
                return await call(self.random.choice(others), path, request.encode(), 5)
            except UNREACHABLE as error:
                if time.monotonic() - begin > CHANGE_TIMEOUT_S:
                    raise ServerFailed(f"{path}: {error}") from None
                await asyncio.sleep(POLL_S)
