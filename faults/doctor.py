"""Checks the failure tolerance that `petcd doctor` reports against a real three-member cluster.

Each generated state has a random leader and one or two faults. If doctor reports that the cluster
tolerates a failure, each member is frozen or killed in turn, and the others must accept a write.
Most faults leave the tolerance intact, because only a claim of tolerance can be refuted.
"""

import argparse
import asyncio
import json
import subprocess
import sys
import time
from contextlib import suppress
from itertools import cycle, islice, permutations

from petcd.wire.kv import PutRequest
from testkit.clusters import UNREACHABLE, call
from testkit.member import Member
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.requests import PUT
from testkit.servers import START_TIMEOUT_S, Server

WAIT_S = 30.0
SETTLE_S = 0.5
# A member notices a link that silently drops all data only when its read timeout expires.
SILENCE_S = 12.0
# The faults of consecutive states. The seed chooses the members, links and delays.
STATES = (
    ("slow",),
    ("cut",),
    ("repaired",),
    ("slow", "cut"),
    ("restarted",),
    ("stopped",),
    ("silent",),
    ("slow", "repaired"),
    ("restarted", "slow"),
    ("restarted", "repaired"),
)


def _tolerance(member: Server) -> int:
    program = [sys.executable, "-m", "petcd.cli.petcd"]
    words = ["doctor", "-wjson", "--skip=hashes", f"--endpoints=127.0.0.1:{member.port}"]
    ended = subprocess.run([*program, *words], stdout=subprocess.PIPE, check=False)
    return int(json.loads(ended.stdout)["failure_tolerance"])


async def _is_writable(members: list[Server]) -> bool:
    deadline = time.monotonic() + WAIT_S
    while time.monotonic() < deadline:
        for member in members:
            with suppress(*UNREACHABLE):
                await call(member, PUT, PutRequest(key=b"doctor").encode(), 1)
                return True
        await asyncio.sleep(0.1)
    return False


async def _inject(cluster: ProxiedCluster, fault: str) -> str:
    """Inject a fault from `STATES`, and return its description."""
    random = cluster.random
    if fault in ("stopped", "restarted"):
        member = random.choice(cluster.members)
        cluster.kill(member)
        if fault == "restarted":
            await _restart(cluster, member)
        return f"{fault} {member.name}"
    names = [each.name for each in cluster.members]
    pairs = random.sample(list(permutations(names, 2)), random.choice((1, 1, 2, 3)))
    links = [cluster.network.link(*pair) for pair in pairs]
    for link in links:
        if fault == "slow":
            link.delay_s = random.uniform(0.005, 0.08)
        elif fault == "silent":
            link.held = True
        else:
            link.cut = True
    cluster.network.changed()
    if fault == "silent":
        await asyncio.sleep(SILENCE_S)
    if fault == "repaired":
        await cluster.sleep(0.2, 2.0)
        for link in links:
            link.cut = False
        cluster.network.changed()
        await cluster.wait_healthy(WAIT_S)
    return f"{fault} {' '.join(map('>'.join, pairs))}"


async def _restart(cluster: ProxiedCluster, member: Server) -> None:
    cluster.spawn(member)
    await cluster.wait_healthy(START_TIMEOUT_S)


async def _generate_state(cluster: ProxiedCluster, faults: tuple[str, ...]) -> int:
    """Heal the cluster, inject `faults`, and return the tolerance that doctor reports."""
    members, random = cluster.members, cluster.random
    for member in members:  # After three kills, doctor would claim no tolerance for a while.
        (member.folder / "data/member/crashes").unlink(missing_ok=True)
    cluster.heal()
    async with asyncio.timeout(START_TIMEOUT_S):  # A doctor that always reports 0 must not pass.
        while not await asyncio.to_thread(_tolerance, members[0]):
            await asyncio.sleep(0.1)
    with suppress(*UNREACHABLE):
        await cluster.move_leader(random.choice(members))
    injected = [await _inject(cluster, fault) for fault in faults]
    await asyncio.sleep(SETTLE_S)
    tolerance = await asyncio.to_thread(_tolerance, random.choice(cluster.active()))
    print(f"tolerates {tolerance}: {', '.join(injected)}", flush=True)
    return tolerance


async def _survives_each_failure(cluster: ProxiedCluster, order: list[Server]) -> bool:
    """Freeze the members in turn, but kill the last, whose restart would change the state."""
    for member in order:
        (cluster.kill if member is order[-1] else cluster.pause)(member)
        if not await _is_writable([each for each in order if each is not member]):
            print(f"FAILED: no write succeeds without {member.name}")
            return False
        if member is not order[-1]:
            cluster.resume(member)
    return True


async def check(states: int, seed: int) -> bool:
    """Return whether doctor's claim holds in all of `states` generated states."""
    members: list[Server] = [Member("petcd", name=f"m{n}") for n in (1, 2, 3)]
    cluster = ProxiedCluster(members, free_ports(3), seed)
    try:
        await cluster.start()
        claims = 0
        for faults in islice(cycle(STATES), states):
            order = cluster.random.sample(members, len(members))
            if await _generate_state(cluster, faults):
                claims += 1
                if not await _survives_each_failure(cluster, order):
                    return False
        print(f"doctor claimed a tolerance in {claims} of {states} states, and each claim held")
        return True
    finally:
        await cluster.aclose()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--states", type=int, default=50, help="number of states to generate")
    parser.add_argument("--seed", type=int, default=0, help="seed of the generator")
    arguments = parser.parse_args()
    sys.exit(0 if asyncio.run(check(arguments.states, arguments.seed)) else 1)
