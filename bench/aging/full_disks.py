"""Generated cases of who fills which disk, when, and whether the space returns.

Each case runs on petcd and on etcd, which has no backup. petcd must accept writes wherever etcd
does, and wherever a quorum has room. The exception is a quorum whose free space is within petcd's
documented margin. If the keys outgrow all disks, petcd may only raise NOSPACE. Where there is room,
every member and every backup must then reach all acknowledged writes, with no help but a
supervisor's restarts and time.
"""

import asyncio
import sys
import time
from random import Random
from typing import NamedTuple

import petcd
from bench.aging.limited_site import (
    COMMON,
    OWN,
    QUOTA_BYTES,
    SHARED,
    Disks,
    LimitedSite,
    limited_site,
)
from bench.aging.site import ETCD, Layout
from bench.aging.verdicts import Settings, Verdict
from testkit.polling import WaitTimeout
from testkit.servers import Server, ServerFailed
from testkit.small_disks import KINDS, fill, release

CASES = 24
FOLLOWER = "a program fills a follower's disk"
LEADER = "a program fills the leader's disk"
MAJORITY = "a program fills a majority's disks"
BACKUP_DISK = "a program fills the backup's disks"
BUSY = "a busy period fills the backup"
KEYS = "the keys outgrow all disks"
CAUSES = (FOLLOWER, BUSY, MAJORITY, LEADER, BACKUP_DISK, KEYS)
ACCEPTED, NOSPACE, UNAVAILABLE = "accepts writes", "has a NOSPACE alarm", "is unavailable"
TXN_BYTES = 50_000
FAILOVER_S = 25.0
RETENTION_S = 600
# A member that has been down needs a snapshot.
FLAGS = ("--snapshot-count=10", "--snapshot-catchup-entries=2")


class Case(NamedTuple):
    """The disk fills once the keys take `share` of the quota. A program leaves `left_bytes`."""

    disks: Disks
    cause: str
    share: float = 0.55
    value_bytes: int = 4_100
    left_bytes: int = 0
    returns: bool = True
    has_retention: bool = False

    def __str__(self) -> str:
        text = f"{self.disks}{' with a set retention' * self.has_retention}; {self.cause}"
        if self.cause not in (BUSY, KEYS):
            text += f" but for {self.left_bytes // 1000} kB{' for good' * (not self.returns)}"
        return f"{text}, at {self.share:.0%} of the quota"


def draw(seed: int) -> Case:
    random, cause = Random(seed), CAUSES[(seed - 1) % len(CAUSES)]
    members = 3 if cause in (FOLLOWER, LEADER) else random.choice((1, 3))
    places = [SHARED] * 2 * (cause not in (BACKUP_DISK, KEYS)) + [OWN] + [COMMON] * (members > 1)
    disks = Disks(
        members,
        random.choice(places),
        random.choice(KINDS),
        has_wal=cause not in (BUSY, KEYS) and random.random() < 0.4,
        data_bytes=random.choice((2, 3)) * QUOTA_BYTES if cause == KEYS else 0,
    )
    ample_bytes = 3_000_000 + disks.margin_bytes() * (cause == MAJORITY)
    return Case(
        disks,
        cause,
        share=0.1 if cause == KEYS else random.choice((0.02, 0.3, 0.55)),
        value_bytes=4_100 if cause == KEYS else random.choice((500, 4_100, 25_000)),
        left_bytes=random.choice((0, 400_000, ample_bytes)),
        # Without a quorum, no key could be checked, so a majority's space always returns.
        returns=random.random() < 0.6 or cause in (BUSY, KEYS, MAJORITY),
        has_retention=random.random() < 0.4,
    )


class Trial:
    """One case on one site."""

    def __init__(self, case: Case, site: LimitedSite) -> None:
        self._case, self._site = case, site
        self._filled: list[Server] = []
        self._keys = self._turn = 0

    async def cause_shortage(self) -> str:
        """Return the state of the cluster after the shortage and more writes."""
        case, site = self._case, self._site
        if (state := await self._write(case.share)) != ACCEPTED:
            raise ServerFailed(f"{site.kind} {state} before the shortage")
        if case.cause == BUSY:
            state = await self._write(14, is_churn=True)
            return await self._write(0.2) if state == ACCEPTED else state
        if case.cause == KEYS:
            return await self._write(0.8)
        leader, *followers = await self._leader_first()
        chosen = {FOLLOWER: followers[:1], LEADER: [leader], MAJORITY: followers or [leader]}
        self._filled = chosen.get(case.cause, site.cluster.members)
        for member in self._filled:
            disks = site.backup_disks if case.cause == BACKUP_DISK else site.data_disks
            fill(disks[member], case.left_bytes)
        return await self._write(0.25)

    async def _leader_first(self) -> list[Server]:
        follows = {}
        for member in self._site.cluster.members:
            async with self._site.client(member) as client:
                status = await client.maintenance.status()
                follows[member] = status.leader != status.member_id
        return sorted(follows, key=follows.__getitem__)

    async def _write(self, share: float, *, is_churn: bool = False) -> str:
        """Write `share` of the quota, as new keys or as compacted updates, through all members."""
        site, size = self._site, 8 * TXN_BYTES if is_churn else self._case.value_bytes
        left, progress_s = share * QUOTA_BYTES, time.monotonic()
        while left > 0:
            alive, self._turn = site.alive(), self._turn + 1
            if 2 * len(alive) <= self._case.disks.members:
                return UNAVAILABLE
            numbers = range(self._keys, self._keys + TXN_BYTES // size)
            keys, self._keys = [b"/keys/%d" % n for n in numbers] or [b"/status"], numbers.stop
            try:
                async with site.client(alive[self._turn % len(alive)], 5) as client:
                    await site.put(client, keys, size)
                    if is_churn:
                        await client.compact(site.revision, physical=True)
            except petcd.errors.ClientError as error:
                if "database space exceeded" in str(error):
                    return NOSPACE
                if time.monotonic() > progress_s + FAILOVER_S:
                    return UNAVAILABLE
            else:
                left, progress_s = left - len(keys) * (size + 50), time.monotonic()
            await asyncio.sleep(0.05)
        return ACCEPTED

    async def heal(self) -> int:
        """Wait until what has room is current, and count its lost keys. Raises WaitTimeout."""
        case, site, members = self._case, self._site, self._site.cluster.members
        if case.cause == KEYS:
            await self._delete_half()
        full = [] if case.returns else self._filled
        for member in set(self._filled) - set(full):
            release(site.data_disks[member])
            release(site.backup_disks[member])
        serving = [m for m in members if m not in full or case.cause == BACKUP_DISK]
        backing_up = [m for m in members if m not in full]
        found: list[dict[bytes, bytes]] = []

        async def serves() -> bool:
            if any(member not in site.alive() for member in serving):
                site.supervise()
            async with site.client(serving[0], 5) as client:
                await site.put(client, [b"/healed"], 10)
            found[:] = [await site.read_keys(member) for member in serving]
            return True

        async def is_backed_up() -> bool:
            if all(map(site.is_backed_up, backing_up)):
                return True
            await asyncio.sleep(1)
            await site.clock.advance(RETENTION_S / 4 * case.has_retention)
            return False

        await site.wait("the members do not heal", serves)
        await site.wait("the backup does not heal", is_backed_up)
        found += await site.restore_keys(backing_up)
        return sum(map(site.wrong_keys, found))

    async def _delete_half(self) -> None:
        async with self._site.client() as client:
            for prefix in (b"/keys/%d" % digit for digit in range(1, 4)):
                await client.delete(prefix=prefix)
                gone = [key for key in self._site.expected if key.startswith(prefix)]
                self._site.expected.update({key: {None} for key in gone})
            await client.compact((await client.maintenance.status()).revision)


async def judge(case: Case, python: str) -> tuple[str, bool]:
    """Run a case on etcd and on petcd. Return what happened, and whether petcd met the targets."""
    async with limited_site(ETCD, case.disks, Layout(flags=FLAGS)) as site:
        theirs = await Trial(case, site).cause_shortage()
    flags = [*FLAGS, *[f"--backup-retention={RETENTION_S}s"] * case.has_retention]
    async with limited_site("petcd", case.disks, Layout(flags=flags, python=python)) as site:
        trial = Trial(case, site)
        ours = await trial.cause_shortage()
        lost = await trial.heal()
    permitted = {ACCEPTED}
    if theirs != ACCEPTED and case.cause in (MAJORITY, KEYS):
        permitted = {ACCEPTED, NOSPACE, theirs} if case.cause == MAJORITY else {ACCEPTED, NOSPACE}
    if case.cause == MAJORITY and case.left_bytes < case.disks.margin_bytes():
        permitted.add(NOSPACE)
    may_exit = case.cause in (FOLLOWER, LEADER, MAJORITY)
    text = f"petcd {ours}, etcd {theirs}; healed after {site.exits} restarts, {lost} keys lost"
    return text, ours in permitted and not lost and (may_exit or not site.exits)


async def full_disks(settings: Settings) -> list[Verdict]:
    """Generated cases of full disks, from --seed on, beside etcd. Needs root."""
    running = asyncio.Semaphore(2)

    async def run(seed: int) -> Verdict:
        name = f"seed {seed}: {(case := draw(seed))}"
        try:
            async with running:
                verdict = Verdict(name, *await judge(case, settings.python))
        except (ServerFailed, petcd.errors.ClientError, WaitTimeout) as error:
            verdict = Verdict(name, repr(error), False)
        print(f"  finished seed {seed}: {verdict.text}", file=sys.stderr, flush=True)
        return verdict

    seeds = range(settings.seed, settings.seed + (1 if settings.is_quick else CASES))
    return await asyncio.gather(*map(run, seeds))
