"""Measures automatic leadership transfers: away from a slow disk, and back to a preferred member.

The fault tests' shim delays a member's syncs. The shim works only for petcd, and etcd has neither
feature, so both scenarios skip etcd.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field

from bench.failover.scenario import Result, Setup, Skipped
from bench.h2load import LoadFailed
from testkit.clusters import UNREACHABLE, Cluster, leader_of
from testkit.member import Member
from testkit.requests import PUT, RANGE, one_put, one_range
from testkit.servers import PRECISE_POLL_S, Server

SLOW_SYNC_S = 0.2
TARGET_S = 5.0
GIVE_UP_S = 60.0
IN_FLIGHT = 2
PAUSE_S = 0.005
POLL_S = 0.05
# After a transfer, a request that was lost with the old leader fails within this time.
AFTERMATH_S = 1.5


@dataclass
class Requests:
    """The outcomes of the requests of `load`."""

    succeeded: int = 0
    errors: list[str] = field(default_factory=list)

    def text(self) -> str:
        return f"{len(self.errors)} of {self.succeeded + len(self.errors)} requests failed"


async def slow_disk(setup: Setup) -> Result:
    """time until a leader whose syncs take 200 ms has stepped down, under load"""
    if not setup.is_petcd:
        raise Skipped("etcd keeps a leader whose disk is slow")
    async with cluster_of([member(number) for number in (1, 2, 3)]) as cluster:
        took_s, requests = await slow_down_leader(cluster)
    return Result(
        f"stepped down after {took_s:.1f} s, {requests.text()}",
        {"stepped down within 5 s": took_s < TARGET_S},
    )


async def preferred_member(setup: Setup) -> Result:
    """time from the restart of the killed member with the highest priority until it leads"""
    if not setup.is_petcd:
        raise Skipped("etcd has no leader priority")
    preferred = member(1, "--leader-priority=2")
    async with cluster_of([preferred, member(2), member(3)]) as cluster:
        startup_s, took_s, requests = await kill_and_return(cluster, preferred)
    return Result(
        f"leads after {took_s:.1f} s, including {startup_s:.1f} s of startup, {requests.text()}",
        {"leads within 5 s": took_s < TARGET_S, "no request fails": not requests.errors},
    )


def member(number: int, *flags: str) -> Member:
    return Member("petcd", *flags, name=f"m{number}")


@contextlib.asynccontextmanager
async def cluster_of(members: Sequence[Server]) -> AsyncIterator[Cluster]:
    cluster = Cluster(list(members))
    try:
        await cluster.start()
        yield cluster
    finally:
        cluster.close()


async def slow_down_leader(cluster: Cluster) -> tuple[float, Requests]:
    """Delay the leader's syncs under load. Return the seconds until another member leads."""
    leader = await cluster.leader()
    assert isinstance(leader, Member)
    async with load(cluster.members) as requests:
        leader.set_faults(sync_s=SLOW_SYNC_S)
        took_s = await until_leader(cluster, lambda found: found is not leader)
    return took_s, requests


async def kill_and_return(cluster: Cluster, preferred: Server) -> tuple[float, float, Requests]:
    """Kill the preferred leader, and restart it under load.

    Return the seconds from the restart until the member serves, and until the member leads.
    """
    await until_leader(cluster, lambda found: found is preferred)
    await asyncio.sleep(AFTERMATH_S)  # a kill during the transfer would count as a failed transfer
    preferred.kill()
    await cluster.leader()
    async with load([one for one in cluster.members if one is not preferred]) as requests:
        startup_s = await preferred.start(poll_s=PRECISE_POLL_S)
        took_s = startup_s + await until_leader(cluster, lambda found: found is preferred)
    return startup_s, took_s, requests


async def until_leader(cluster: Cluster, is_wanted: Callable[[Server], bool]) -> float:
    """Return the seconds until the leader is a wanted member. Raises LoadFailed."""
    begin = time.perf_counter()
    while (found := await leader_of(cluster.members)) is None or not is_wanted(found):
        if time.perf_counter() - begin > GIVE_UP_S:
            raise LoadFailed(f"leadership was not transferred within {GIVE_UP_S:.0f} s")
        await asyncio.sleep(POLL_S)
    return time.perf_counter() - begin


@contextlib.asynccontextmanager
async def load(members: Sequence[Server]) -> AsyncIterator[Requests]:
    """Send puts and linearizable reads to each member, and never retry a request."""
    requests, is_over = Requests(), asyncio.Event()

    async def send(server: Server, path: str, body: bytes) -> None:
        connection = await server.connect()
        with contextlib.closing(connection):
            while not is_over.is_set():
                try:
                    async with asyncio.timeout(GIVE_UP_S):
                        await connection.call(path, body)
                    requests.succeeded += 1
                except UNREACHABLE as error:
                    requests.errors.append(f"{server.name} {path}: {error!r}")
                await asyncio.sleep(PAUSE_S)

    calls = [(PUT, one_put())] * IN_FLIGHT + [(RANGE, one_range())]
    senders = [asyncio.ensure_future(send(one, *call)) for one in members for call in calls]
    try:
        yield requests
        await asyncio.sleep(AFTERMATH_S)
    finally:
        is_over.set()
        await asyncio.gather(*senders)
