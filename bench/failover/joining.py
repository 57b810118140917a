"""Measures automatic membership changes: a wiped member's return, and growth from one to five.

etcd has no `--join`. For etcd, the benchmark acts as an operator without any delay: it removes the
old ID, adds a learner, starts the member, and requests the promotion until that succeeds.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence

from bench.failover.scenario import Result, Setup
from bench.million import load
from petcd.wire.cluster import (
    MemberAddRequest,
    MemberAddResponse,
    MemberPromoteRequest,
    MemberRemoveRequest,
)
from petcd.wire.codec import Message
from testkit.clusters import UNREACHABLE, Cluster, call, member_id, running_cluster, status
from testkit.requests import MEMBER_ADD, MEMBER_REMOVE, PUT, RANGE, one_put, one_range
from testkit.servers import Server, ServerFailed, replace_disk

MEMBER_PROMOTE = "/etcdserverpb.Cluster/MemberPromote"
KEYS, QUICK_KEYS = 1_000_000, 20_000
VOTES_WITHIN_S = 30.0
MEMBERS, QUICK_MEMBERS = 5, 3
WRITERS = 8
WRITER_PAUSE_S = 0.002
POLL_S = 0.1
GIVE_UP_S = 180.0
RESPONSE_TIMEOUT_S = 10.0


async def wipe(setup: Setup) -> Result:
    """time until a wiped member with a million keys votes again"""
    keys = QUICK_KEYS if setup.is_quick else KEYS
    async with running_cluster([setup.kind] * 3) as cluster:
        leader, wiped = await cluster.leader(), await cluster.follower()
        await load(leader, keys, b"1")
        old = await status(wiped)
        if old is None:
            raise ServerFailed(f"{wiped.name} does not respond: {wiped.log()}")
        wiped.kill()
        replace_disk(wiped.folder / "data")
        started_s = time.perf_counter()
        if setup.is_petcd:
            await join(wiped, [leader])
        else:
            await request(leader, MEMBER_REMOVE, MemberRemoveRequest(ID=member_id(old)))
            await add_by_hand(wiped, cluster.members, leader)
        took_s = time.perf_counter() - started_s
    how = "by itself" if setup.is_petcd else "with scripted remove, add and promote"
    return Result(
        f"{keys:,} keys: votes again after {took_s:.1f} s, {how}",
        {"votes again within 30 s": took_s < VOTES_WITHIN_S},
    )


async def grow(setup: Setup) -> Result:
    """failed writes while a cluster grows from one member to five, under load"""
    size = QUICK_MEMBERS if setup.is_quick else MEMBERS
    async with running_cluster([setup.kind]) as cluster, writing(cluster) as writes:
        first = cluster.members[0]
        added = [Server(setup.kind, name=f"m{number}") for number in range(2, size + 1)]
        cluster.members += added
        started_s = time.perf_counter()
        if setup.is_petcd:
            await asyncio.gather(*(join(member, [first]) for member in added))
        else:
            for count, member in enumerate(added, 2):
                await add_by_hand(member, cluster.members[:count], first)
        took_s = time.perf_counter() - started_s
    how = "all started at once" if setup.is_petcd else "with scripted add and promote"
    return Result(
        f"{size} voters after {took_s:.1f} s, {how}; {writes.failed} of {writes.total} writes "
        f"failed, the slowest took {writes.slowest_s * 1e3:.0f} ms",
        {"no failed write": writes.total > 0 and not writes.failed},
    )


class Writes:
    """Counts the puts of all writers."""

    def __init__(self) -> None:
        self.total = self.failed = 0
        self.slowest_s = 0.0

    async def write(self, member: Server) -> None:
        """Send one put after another to `member`, without retries, until cancelled."""
        connection = await member.connect()
        try:
            while True:
                sent_s = time.perf_counter()
                try:
                    async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                        await connection.call(PUT, one_put())
                except UNREACHABLE:
                    self.failed += 1
                self.total += 1
                self.slowest_s = max(self.slowest_s, time.perf_counter() - sent_s)
                await asyncio.sleep(WRITER_PAUSE_S)
        finally:
            connection.close()


@contextlib.asynccontextmanager
async def writing(cluster: Cluster) -> AsyncIterator[Writes]:
    """Keep writing to the first member."""
    writes = Writes()
    writers = [asyncio.ensure_future(writes.write(cluster.members[0])) for _ in range(WRITERS)]
    try:
        yield writes
    finally:
        for writer in writers:
            writer.cancel()
        await asyncio.gather(*writers, return_exceptions=True)


async def join(member: Server, others: Sequence[Server]) -> None:
    """Start a petcd member with `--join`, and wait until it serves, which it does as a voter."""
    member.flags += ("--join=" + ",".join(f"http://127.0.0.1:{other.port}" for other in others),)
    await member.start()


async def add_by_hand(
    member: Server, members: Sequence[Server], leader: Server, timeout_s: float = GIVE_UP_S
) -> None:
    """Add `member` as a learner, start it and promote it. `members` includes `member`."""
    add = MemberAddRequest(peerURLs=[member.peer_url], isLearner=True)
    added = MemberAddResponse.decode(await request(leader, MEMBER_ADD, add)).member
    assert added is not None
    member.initial_cluster = ",".join(f"{each.name}={each.peer_url}" for each in members)
    member.initial_cluster_state = "existing"
    member.spawn()
    await retry(leader, MEMBER_PROMOTE, MemberPromoteRequest(ID=added.ID).encode(), timeout_s)
    await retry(member, RANGE, one_range(), timeout_s)


async def request(member: Server, path: str, message: Message) -> bytes:
    return await retry(member, path, message.encode(), GIVE_UP_S)


async def retry(member: Server, path: str, body: bytes, timeout_s: float) -> bytes:
    """Repeat a request until it succeeds. Raises TimeoutError after `timeout_s`."""
    async with asyncio.timeout(timeout_s):
        while True:
            with contextlib.suppress(*UNREACHABLE):
                return await call(member, path, body, RESPONSE_TIMEOUT_S)
            await asyncio.sleep(POLL_S)
