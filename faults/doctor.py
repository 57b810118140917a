"""Checks the failure tolerance that `petcd doctor` reports against a real three-member cluster.

Each generated state has a random leader and random cut peer links. If doctor reports that the
cluster tolerates a failure, each member is frozen in turn, and the others must accept a write.
"""

import argparse
import asyncio
import io
import json
import sys
import time
from contextlib import suppress
from itertools import permutations

from petcd.cli import petcd_runner
from petcd.cli.ctl.console import Console
from petcd.wire.kv import PutRequest
from testkit.clusters import UNREACHABLE, call
from testkit.member import Member
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.requests import PUT
from testkit.servers import Server

WAIT_S = 30.0
SETTLE_S = 0.5


def _tolerance(member: Server) -> int:
    out = io.BytesIO()
    console = Console(io.BytesIO(), out, out)
    words = ["doctor", "-wjson", "--skip=hashes", f"--endpoints=127.0.0.1:{member.port}"]
    petcd_runner.run(words, {}, console)
    console.flush()
    return int(json.loads(out.getvalue())["failure_tolerance"])


async def _is_writable(members: list[Server]) -> bool:
    deadline = time.monotonic() + WAIT_S
    while time.monotonic() < deadline:
        for member in members:
            with suppress(*UNREACHABLE):
                await call(member, PUT, PutRequest(key=b"doctor").encode(), 1)
                return True
        await asyncio.sleep(0.1)
    return False


async def _check_state(cluster: ProxiedCluster) -> bool:
    """Generate one state, and return whether doctor's claim holds in it."""
    members, random = cluster.members, cluster.random
    cluster.heal()
    async with asyncio.timeout(WAIT_S):  # A doctor that always reports 0 must not pass.
        while not await asyncio.to_thread(_tolerance, members[0]):
            await asyncio.sleep(0.1)
    with suppress(*UNREACHABLE):
        await cluster.move_leader(random.choice(members))
    links = list(permutations([each.name for each in members], 2))
    cut = random.sample(links, random.choice((0, 1, 1, 2, 2, 3)))
    for source, target in cut:
        cluster.network.link(source, target).cut = True
    cluster.network.changed()
    await asyncio.sleep(SETTLE_S)
    tolerance = await asyncio.to_thread(_tolerance, random.choice(members))
    print(f"tolerates {tolerance} with cut links {cut}", flush=True)
    for member in members if tolerance else ():
        cluster.pause(member)
        is_writable = await _is_writable([each for each in members if each is not member])
        cluster.resume(member)
        if not is_writable:
            print(f"FAILED: no write succeeds without {member.name}")
            return False
    return True


async def check(states: int, seed: int) -> bool:
    """Return whether doctor's claim holds in all of `states` generated states."""
    members: list[Server] = [Member("petcd", name=f"m{n}") for n in (1, 2, 3)]
    cluster = ProxiedCluster(members, free_ports(3), seed)
    try:
        await cluster.start()
        for _ in range(states):
            if not await _check_state(cluster):
                return False
        return True
    finally:
        await cluster.aclose()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--states", type=int, default=50, help="number of states to generate")
    parser.add_argument("--seed", type=int, default=0, help="seed of the generator")
    arguments = parser.parse_args()
    sys.exit(0 if asyncio.run(check(arguments.states, arguments.seed)) else 1)
