"""A cluster whose member IDs end in the same 16 bits gives etcd's Go client its own results.

etcd's request IDs have only those bits of the member ID. The members use mutual TLS and
authentication. `PETCD_COLLISION_SECONDS` sets for how long leaders are killed.
"""

import asyncio
import contextlib
import itertools
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from petcd.core.cluster.ids import member_id
from testkit.clusters import Cluster
from testkit.go_programs import GoUnavailable, build_go_program
from tests.support.harness.external_tools import missing_tool
from tests.support.tls.certificates import Authority
from tests.support.tls.secure_members import SecureMember

SECONDS = float(os.environ.get("PETCD_COLLISION_SECONDS", 20))
TIMEOUT_S = 90.0


@contextlib.asynccontextmanager
async def go_clients(members: list[SecureMember], prefix: str) -> AsyncIterator[list[str]]:
    """Runs the clients. On exit, the list has the verdict and the counts of operations."""
    try:
        program = build_go_program(Path(__file__).parent / "go_registers")
    except GoUnavailable as error:
        missing_tool(str(error))
    files, report = (members[0].ca, members[0].root.cert, members[0].root.key), []
    endpoints = [f"https://127.0.0.1:{member.port}" for member in members]
    command = [program, *files, "root", "secret", prefix, *endpoints]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield report
        report += (await asyncio.to_thread(process.communicate))[0].decode().split()
        print(prefix, *report)


async def kill_leaders(cluster: Cluster) -> None:
    members = cluster.members
    for member in members:
        cluster.spawn(member)
    await cluster.wait_healthy(TIMEOUT_S)
    for line in ("user add root:secret", "user grant-role root root", "auth enable"):
        etcdctl = ["-m", "petcd.cli.etcdctl", *members[0].etcdctl_flags(), *line.split()]
        subprocess.run([sys.executable, *etcdctl], check=True)

    async with go_clients(members, "registers/") as report:
        end_s, kills = time.monotonic() + SECONDS, 0
        while time.monotonic() < end_s:
            await asyncio.sleep(5)
            leader, kills = await cluster.leader(), kills + 1
            cluster.kill(leader)
            cluster.spawn(leader)
            await cluster.wait_healthy(TIMEOUT_S)
    print(kills, "leaders were killed")
    assert report[0] == "Ok" and int(report[1]) > 20 * SECONDS


@pytest.mark.timeout(SECONDS + 600)
def test_the_history_is_linearizable_while_leaders_are_killed(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    members = [SecureMember("petcd", authority, f"m{number}") for number in (1, 2, 3)]
    token = next(
        token
        for token in map(str, itertools.count())
        if len({member_id([member.peer_url], token) & 0xFFFF for member in members[:2]}) == 1
    )
    for member in members:
        member.flags += (f"--initial-cluster-token={token}",)
    with contextlib.closing(Cluster(members)) as cluster:
        asyncio.run(kill_leaders(cluster))
