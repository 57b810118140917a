"""Automatic leadership transfers between real processes.

`./dev bench failover` measures how long the transfers take.
"""

import asyncio
import json
import urllib.request

import pytest

from bench.failover.leadership import (
    cluster_of,
    kill_and_return,
    load,
    member,
    slow_down_leader,
)
from petcd.server.autopilot.gate import OFF
from petcd.wire.maintenance import MoveLeaderRequest
from testkit.clusters import Cluster, call, member_id, status
from testkit.polling import async_wait_until
from testkit.requests import MOVE_LEADER
from testkit.servers import Server

pytestmark = pytest.mark.timeout(180)

# On a loaded machine, a short election timeout would cause elections that the tests do not expect.
FLAGS = ("--log-level=info", "--election-timeout=2000")
TRANSFERRING = "transferring leadership automatically"


def lines(server: Server, message: str) -> list[dict]:
    text = (server.folder / "log").read_text()
    return [json.loads(line) for line in text.splitlines() if f'"msg":"{message}"' in line]


def metrics(server: Server) -> list[str]:
    with urllib.request.urlopen(f"http://127.0.0.1:{server.port}/metrics", timeout=30) as response:
        return response.read().decode().splitlines()


async def until_logged(server: Server, message: str) -> None:
    await async_wait_until(lambda: lines(server, message), f"{server.name} did not log: {message}")


async def move_leader(cluster: Cluster, to: Server) -> None:
    leader, found = await cluster.leader(), await status(to)
    if leader is not to:
        await call(leader, MOVE_LEADER, MoveLeaderRequest(targetID=member_id(found)).encode(), 30)


def test_a_leader_whose_syncs_take_200_ms_steps_down() -> None:
    async def run() -> None:
        async with cluster_of([member(number, *FLAGS) for number in (1, 2, 3)]) as cluster:
            slow = await cluster.leader()
            _, requests = await slow_down_leader(cluster)
            assert requests.succeeded and not requests.errors
            (line,) = lines(slow, TRANSFERRING)
            assert float(line["local-sync"].removesuffix("s")) >= 0.2
            assert 'petcd_automatic_actions_total{action="leave-slow-disk"} 1' in metrics(slow)

    asyncio.run(run())


def test_the_preferred_member_leads_again_after_a_crash_and_no_request_fails() -> None:
    preferred = member(1, *FLAGS, "--leader-priority=2")
    members = [preferred, member(2, *FLAGS), member(3, *FLAGS, "--leader-priority=0")]

    async def run() -> None:
        async with cluster_of(members) as cluster:
            _, _, requests = await kill_and_return(cluster, preferred)
            assert requests.succeeded and not requests.errors
            assert "petcd_leader_priority 2" in metrics(preferred)
            await move_leader(cluster, members[1])
            await until_logged(members[1], "keeping leadership")
            assert await cluster.leader() is members[1]

    asyncio.run(run())


def test_leadership_stays_while_a_member_runs_etcd() -> None:
    leader = member(1, *FLAGS, "--leader-priority=0")
    etcd = Server("etcd", *FLAGS, name="m3")

    async def run() -> None:
        async with cluster_of([leader, member(2, *FLAGS), etcd]) as cluster:
            await until_logged(leader, OFF)
            await move_leader(cluster, leader)
            transfers = len(lines(leader, TRANSFERRING))
            leader.set_faults(sync_s=0.2)
            async with load([leader]):
                await asyncio.sleep(2.5)
            assert len(lines(leader, TRANSFERRING)) == transfers
            assert len(lines(leader, OFF)) == 1
            assert "petcd_automatic_operations_enabled 0" in metrics(leader)

    asyncio.run(run())
