"""Counts the writes that fail when the leader is killed, frozen or partitioned.

The members use client and peer TLS. The writers use etcd's Go client, put unique keys, and never
retry a put. Each round starts new writers, injects the fault, waits until a new leader has accepted
a write, and heals the fault. After the last round, every member must have every acknowledged key,
and no key may have a version above 1.

Most writers use the two followers. A few use a frozen or partitioned leader. Their failures are
reported separately and miss no target, because a member that catches up from a snapshot cannot know
the outcome of its proposals.
"""

import asyncio
import contextlib
import re
import shutil
import sys
from collections.abc import Callable
from http.client import HTTPConnection
from pathlib import Path

from bench.failover.go_writers import SOURCE, GoProcess, Writers, Writes, violations
from bench.failover.scenario import Result, Setup, Skipped
from bench.h2load import LoadFailed
from petcd.server.process.self_signed import self_signed
from petcd.wire.kv import KeyValue, RangeRequest, RangeResponse
from testkit.clusters import POLL_S, UNREACHABLE, call, enable_tls, fresh_members, leader_of
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.polling import WaitTimeout, async_wait_until
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.requests import PUT, RANGE, one_put, prefix_end
from testkit.servers import Server

MEMBERS = 3
ROUNDS, QUICK_ROUNDS = 20, 3
FOLLOWER_WRITERS, LEADER_WRITERS = 20, 4
PREFIX = "writes/"
LOAD_S = 0.3  # load before each fault
GIVE_UP_S = 60.0
# etcd fails a lost write only after its request timeout of 7 s. To keep the run short, the next
# round starts this long after the recovery, and the remaining writes are counted when they return.
# If the next fault hits their member first, they fail with a different message.
ETCD_DRAIN_S = 1.0
RETRIED = re.compile(rb"^petcd_proposals_retried_total (\S+)$", re.MULTILINE)

Fault = Callable[[ProxiedCluster, Server], None]


async def writes_kill(setup: Setup) -> Result:
    """failed writes of etcd's Go client, with TLS, when the leader is killed"""
    return await count_failures(setup, ProxiedCluster.kill)


async def writes_freeze(setup: Setup) -> Result:
    """failed writes of etcd's Go client, with TLS, when the leader is frozen with SIGSTOP"""
    return await count_failures(setup, ProxiedCluster.pause)


async def writes_partition(setup: Setup) -> Result:
    """failed writes of etcd's Go client, with TLS, when the leader is partitioned from its peers"""
    if sys.platform != "linux":
        raise Skipped("the proxies need Linux to identify TLS connections")
    return await count_failures(setup, partition)


def partition(cluster: ProxiedCluster, leader: Server) -> None:
    """Hold the leader's peer traffic. As with TCP, the bytes arrive when the partition heals."""
    for member in cluster.members:
        if member is not leader:
            for link in cluster.network.both(leader.name, member.name):
                link.held = True
    cluster.network.changed()


async def count_failures(setup: Setup, fault: Fault) -> Result:
    if shutil.which("go") is None:
        raise Skipped("Go is not installed")
    try:
        program = build_go_program(SOURCE)
    except GoUnavailable as error:
        raise LoadFailed(str(error)) from None
    members = fresh_members([setup.kind] * MEMBERS)
    urls = {member: enable_tls(member) for member in members}
    for member in members:
        for port in ("client", "peer"):  # etcd would create slower P-521 keys.
            self_signed(str(member.folder / "data" / "fixtures" / port), ["127.0.0.1"], 1)
    cluster = ProxiedCluster(members, free_ports(MEMBERS), uses_proxies=fault is partition)
    cluster.identify_callers_by_process()
    try:
        await cluster.start()
        return await Trial(setup, cluster, urls, program, fault).run()
    finally:
        await cluster.aclose()


class Trial:
    """All rounds of one fault on a running cluster. `urls` has the members' TLS endpoints."""

    def __init__(
        self,
        setup: Setup,
        cluster: ProxiedCluster,
        urls: dict[Server, str],
        program: Path,
        fault: Fault,
    ) -> None:
        self._setup = setup
        self._cluster = cluster
        self._urls = urls
        self._program = program
        self._fault = fault
        self._is_kill = fault is ProxiedCluster.kill
        self._at_followers, self._at_leader = Writes(), Writes()
        self._processes: list[GoProcess] = []
        self._finishing: list[asyncio.Task[None]] = []
        self._retried_by_killed = 0  # a restart resets the member's metric

    async def run(self) -> Result:
        rounds = QUICK_ROUNDS if self._setup.is_quick else ROUNDS
        try:
            for number in range(rounds):
                await self._round(number)
            await asyncio.gather(*self._finishing)
        finally:
            for process in self._processes:
                await process.kill()
            await asyncio.gather(*self._finishing, return_exceptions=True)
        return await self._result(rounds)

    async def _round(self, number: int) -> None:
        cluster = self._cluster
        leader = await cluster.leader()
        followers = [member for member in cluster.members if member is not leader]
        groups = [Writers(FOLLOWER_WRITERS, [self._urls[m] for m in followers], self._at_followers)]
        if self._is_kill:
            self._retried_by_killed += await asyncio.to_thread(retried_proposals, leader)
        else:
            groups.append(Writers(LEADER_WRITERS, [self._urls[leader]], self._at_leader))
        process = await GoProcess.start(self._program, f"{PREFIX}{number}", groups)
        self._processes.append(process)
        await asyncio.sleep(LOAD_S)
        self._fault(cluster, leader)
        await until_new_leader_writes(followers)
        cluster.heal()
        await cluster.wait_healthy(GIVE_UP_S)
        self._finishing.append(asyncio.create_task(process.finish()))
        await asyncio.wait(self._finishing, timeout=None if self._setup.is_petcd else ETCD_DRAIN_S)

    async def _result(self, rounds: int) -> Result:
        members = self._cluster.members
        acknowledged = self._at_followers.acknowledged | self._at_leader.acknowledged
        found = violations(acknowledged, [await stored_keys(member) for member in members])
        figures = [f"{rounds} rounds", f"followers: {self._at_followers.text()}"]
        if not self._is_kill:
            figures.append(f"old leader: {self._at_leader.text()}")
        figures.append(f"{len(found.lost)} lost, {len(found.applied_twice)} applied twice")
        if self._setup.is_petcd:
            retried = [await asyncio.to_thread(retried_proposals, member) for member in members]
            figures.append(f"{self._retried_by_killed + sum(retried)} proposals retried")
        targets = {
            "no write fails on a follower": not self._at_followers.errors,
            "no write is lost": not found.lost,
            "no write is applied twice": not found.applied_twice,
        }
        return Result("; ".join(figures), targets)


async def until_new_leader_writes(followers: list[Server]) -> None:
    """Wait until one of `followers` leads and has accepted a write. Raises LoadFailed."""

    async def has_written() -> bool:
        if leader := await leader_of(followers):
            with contextlib.suppress(*UNREACHABLE):
                await call(leader, PUT, one_put(), GIVE_UP_S)
                return True
        return False

    try:
        await async_wait_until(has_written, timeout_s=GIVE_UP_S, interval_s=POLL_S)
    except WaitTimeout:
        raise LoadFailed(f"no new leader accepted a write within {GIVE_UP_S:.0f} s") from None


async def stored_keys(member: Server) -> list[KeyValue]:
    """Return the writers' keys, from a linearizable read."""
    request = RangeRequest(key=PREFIX.encode(), range_end=prefix_end(PREFIX.encode()))
    return list(RangeResponse.decode(await call(member, RANGE, request.encode(), GIVE_UP_S)).kvs)


def retried_proposals(member: Server) -> int:
    """Return how many proposals the member has retried since it started, or 0 for etcd."""
    with contextlib.closing(HTTPConnection("127.0.0.1", member.port, timeout=GIVE_UP_S)) as http:
        http.request("GET", "/metrics")
        found = RETRIED.search(http.getresponse().read())
    return int(float(found[1])) if found else 0
