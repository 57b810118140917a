"""Three real members with peer TLS. Each seed corrupts one database until its member repairs it.

Odd seeds choose the leader. In every third seed another member is down until the repair, so the
donor has no quorum. Every response must match a model, and in the end all members must have the
same hash. The campaign restarts a member only if LMDB crashed it, as a supervisor would. A seed
fixes the choices, but the page layout also depends on the timing of commits.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from random import Random

from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from petcd.wire.maintenance import HashKVResponse
from sim.bit_rot.corruption import corrupt
from testkit.clusters import UNREACHABLE, Cluster, call, enable_tls, fresh_members
from testkit.requests import HASH_KV, PUT, RANGE
from testkit.servers import Server

HEAL_TIMEOUT_S = 180.0
CALL_TIMEOUT_S = 10.0
# Long enough for a scrub of this small database.
SCRUB_S = 0.5
_LIST = RangeRequest(key=b"/", range_end=b"0").encode()


class _Campaign:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._model: dict[bytes, bytes] = {}
        self._crashes = 0
        self._down: Server | None = None
        self._until_s = 0.0

    async def run(self, seed: int) -> str:
        random, cluster = Random(seed), self._cluster
        self._crashes, self._until_s = 0, time.monotonic() + HEAL_TIMEOUT_S
        await self._write(random, 10 if self._model else 150)
        is_stopped = seed % 4 >= 2
        victim = await (cluster.leader() if seed % 2 else cluster.follower())
        snap = victim.folder / "data/member/snap"
        # Corruption of a free page or of unused space has no effect, so it is repeated.
        if is_degraded := seed % 3 == 0:
            self._down = random.choice([each for each in cluster.members if each is not victim])
            self._down.stop()
        while not (kept := list(snap.glob("db.damaged-*"))):
            if is_stopped:
                victim.stop()
            corrupt(snap / "db", random)
            if is_stopped:
                victim.spawn()
            await self._check_values()
            await asyncio.sleep(SCRUB_S)
            await self._write(random, 1)
            await self._check_values()
        if self._down is not None:
            self._down.spawn()
            self._down = None
        await self._check_hashes()
        kept[0].unlink()
        role, state = "leader" if seed % 2 else "follower", "stopped" if is_stopped else "running"
        outcome = f"{state} {role}: repaired" + (" without a quorum" if is_degraded else "")
        return outcome + (" after a crash in LMDB" if self._crashes else "")

    def _up(self) -> list[Server]:
        return [member for member in self._cluster.members if member is not self._down]

    async def _call(self, member: Server, path: str, body: bytes) -> bytes:
        while True:
            assert time.monotonic() < self._until_s, f"{member.name} did not heal: {member.log()}"
            for each in self._cluster.members:
                if each.process is not None and (code := each.process.poll()) is not None:
                    assert code < 0, f"{each.name} exited: {each.log()}"
                    self._crashes += 1
                    each.spawn()
            with suppress(*UNREACHABLE):
                return await call(member, path, body, CALL_TIMEOUT_S)
            await asyncio.sleep(0.1)

    async def _write(self, random: Random, count: int) -> None:
        """Write new keys only, so that a late duplicate of a retried put changes no value."""
        for _ in range(count):
            key = b"/key/%d" % len(self._model)
            value = self._model[key] = random.randbytes(random.choice((20, 300, 900, 5000)))
            member = random.choice(self._up())
            await self._call(member, PUT, PutRequest(key=key, value=value).encode())

    async def _check_values(self) -> None:
        for member in self._up():
            kvs = RangeResponse.decode(await self._call(member, RANGE, _LIST)).kvs
            assert {kv.key: kv.value for kv in kvs} == self._model, f"wrong data: {member.name}"

    async def _check_hashes(self) -> None:
        while True:
            members = self._cluster.members
            found = [HashKVResponse.decode(await self._call(m, HASH_KV, b"")) for m in members]
            if len({each.header.revision for each in found if each.header}) == 1:
                assert len({each.hash for each in found}) == 1, "the hashes differ"
                return


async def run_cluster(seeds: range, report: Callable[[int, str], None]) -> None:
    """Run the seeds on one cluster and report each outcome. Stops at the first failure."""
    members = fresh_members(["petcd"] * 3, "--scrub-interval=200ms")
    for member in members:
        enable_tls(member)
    cluster = Cluster(members)
    try:
        await cluster.start()
        campaign = _Campaign(cluster)
        for seed in seeds:
            try:
                report(seed, await campaign.run(seed))
            except AssertionError as error:
                report(seed, f"FAILED {error}")
                return
    finally:
        cluster.close()
