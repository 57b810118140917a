"""Counts the failed requests and the lost sessions when the leader or a peer connection fails.

The members use client and peer TLS. The writers use etcd's Go client, put unique keys, send other
kinds of request, hold a session with a TTL of 5 s, and retry nothing. Each round starts new
writers, injects the fault, and heals it once a session without renewals would have expired. After
the last round, every member must have every acknowledged key, and no key a version above 1.

The writers use the two followers, because the promise is for the clients of a healthy member.
"""

import asyncio
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from bench.failover.go_writers import SOURCE, GoProcess, Writers, Writes, violations
from bench.failover.scenario import Result, Setup, Skipped
from bench.h2load import LoadFailed
from petcd.server.process.self_signed import self_signed
from petcd.wire.kv import KeyValue, RangeRequest, RangeResponse
from testkit.clusters import call, enable_tls, fresh_members
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.requests import RANGE, prefix_end
from testkit.servers import Server

MEMBERS = 3
ROUNDS, QUICK_ROUNDS = 20, 1
WRITERS = 10
PREFIX = "writes/"
LOAD_S = 0.3  # load before each fault
GIVE_UP_S = 60.0
FAULT_S = 6.0  # more than the TTL of a session
RESETS, RESET_PAUSE_S = 8, 0.25

Fault = Callable[[ProxiedCluster, Server], object]


async def requests_kill(setup: Setup) -> Result:
    """failed requests and lost sessions of etcd's Go client when the leader is killed"""
    return await count_failures(setup, ProxiedCluster.kill)


async def requests_freeze(setup: Setup) -> Result:
    """failed requests and lost sessions of etcd's Go client when the leader is frozen"""
    return await count_failures(setup, ProxiedCluster.pause)


async def requests_partition(setup: Setup) -> Result:
    """failed requests and lost sessions of etcd's Go client when the leader is partitioned"""
    if sys.platform != "linux":
        raise Skipped("the proxies need Linux to identify TLS connections")
    return await count_failures(setup, partition)


async def requests_reset(setup: Setup) -> Result:
    """failed requests and lost sessions of etcd's Go client when the peer connections are reset"""
    return await count_failures(setup, reset)


def reset(cluster: ProxiedCluster, leader: Server) -> None:
    """Reset all peer connections several times, which loses the bytes that they carry."""
    for number in range(RESETS):
        loop = asyncio.get_running_loop()
        loop.call_later(number * RESET_PAUSE_S, cluster.network.reset_connections)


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
    cluster = ProxiedCluster(members, free_ports(MEMBERS), uses_proxies=fault in (partition, reset))
    # The search for a caller stops all proxies, so after a reset it would act as a partition.
    if fault is partition:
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
        self._writes = Writes()

    async def run(self) -> Result:
        rounds = QUICK_ROUNDS if self._setup.is_quick else ROUNDS
        for number in range(rounds):
            await self._round(number)
        return await self._result(rounds)

    async def _round(self, number: int) -> None:
        cluster = self._cluster
        leader = await cluster.leader()
        urls = [self._urls[member] for member in cluster.members if member is not leader]
        writers = [Writers(WRITERS, urls, self._writes)]
        process = await GoProcess.start(self._program, f"{PREFIX}{number}", writers)
        try:
            await asyncio.sleep(LOAD_S)
            self._fault(cluster, leader)
            await asyncio.sleep(FAULT_S)
            await process.finish()
        finally:
            await process.kill()
        cluster.heal()
        await cluster.wait_healthy(GIVE_UP_S)

    async def _result(self, rounds: int) -> Result:
        writes, members = self._writes, self._cluster.members
        found = violations(writes.acknowledged, [await stored_keys(member) for member in members])
        outcome = f"{len(found.lost)} writes lost, {len(found.applied_twice)} applied twice"
        targets = {
            "no request fails": not writes.errors,
            "no session is lost": not writes.lost_sessions,
            "no write is lost": not found.lost,
            "no write is applied twice": not found.applied_twice,
        }
        return Result(f"{rounds} rounds; {writes.text()}; {outcome}", targets)


async def stored_keys(member: Server) -> list[KeyValue]:
    """Return the writers' keys, from a linearizable read."""
    request = RangeRequest(key=PREFIX.encode(), range_end=prefix_end(PREFIX.encode()))
    return list(RangeResponse.decode(await call(member, RANGE, request.encode(), GIVE_UP_S)).kvs)
