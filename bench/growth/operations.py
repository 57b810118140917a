"""Four operations that must not scan the store, on petcd and etcd with their default settings.

Each operation is a generator that prepares the member, yields, and then does the measured work.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from bench.growth.cases import NEWEST, OLDEST
from bench.growth.client import CALLERS, Client, Stream, Traffic, for_each, prefix, put_op, range_op
from bench.growth.cpu import cpu_when_idle_s
from bench.growth.dimensions import APP, TTL_S, connect
from bench.growth.matrix import SETTLE_S
from petcd.wire.kv import Compare, CompareTarget
from testkit.servers import running


def scattered_keys(count: int) -> list[bytes]:
    return [b"/app/%07d/" % (number * 7919 % 9_999_991) for number in range(count)]


async def resume(client: Client, changes: int) -> AsyncIterator[None]:
    async def watch(number: int) -> None:
        await stream.receive(await stream.watch(start_revision=revision, **prefix(keys[number])))

    keys, stream = scattered_keys(1000), Stream(client)
    await client.put_all(keys)
    revision = await client.put(b"/other")
    await client.put_all([b"/busy/%d" % (number % 100) for number in range(changes)])
    await client.put_all(keys)
    yield
    await for_each(range(len(keys)), watch, callers=50)


async def compact(client: Client, keys: int, *, untimed: int, timed: int) -> AsyncIterator[None]:
    await client.put_all([*scattered_keys(keys), b"/other"])
    for number in range(untimed + timed):
        if number == untimed:
            yield
        await client.call("KV/Compact", revision=await client.put(b"/other"), physical=True)


async def lock(client: Client, waiters: int) -> AsyncIterator[None]:
    """Send the requests of `concurrency.Mutex` in etcd's Go client."""

    async def lock_once() -> None:
        async with new_session:
            lease = (await client.call("Lease/LeaseGrant", TTL=TTL_S)).ID
        key, owner = b"/lock/%x" % lease, range_op(**queue, **OLDEST)
        joined = await client.call(
            "KV/Txn",
            compare=[Compare(key=key, target=CompareTarget.CREATE, create_revision=0)],
            success=[put_op(key, lease), owner],
            failure=[range_op(key=key), owner],
        )
        earlier = {**queue, **NEWEST, "max_create_revision": joined.header.revision - 1}
        while (found := await client.call("KV/Range", **earlier)).kvs:
            previous, revision = found.kvs[0].key, found.header.revision
            await stream.finish_watch(await stream.watch(key=previous, start_revision=revision))
        await client.call("KV/Range", key=key)
        await client.call("KV/DeleteRange", key=key)

    queue, stream = prefix(b"/lock/"), Stream(client)
    new_session = asyncio.Semaphore(CALLERS)  # If all join at once, their writes can time out.
    yield
    await asyncio.gather(*(lock_once() for _ in range(waiters)))


async def filter_ranges(client: Client, keys: int) -> AsyncIterator[None]:
    await client.put_all(scattered_keys(keys))
    revision = await client.put(b"/other")
    yield
    for _ in range(20):
        await client.call("KV/Range", min_mod_revision=revision, **prefix(APP))


class Operation(NamedTuple):
    """An operation, with the smaller of its two sizes."""

    steps: Callable[[Client, int], AsyncIterator[None]]
    size: int
    unit: str

    async def cpu_s(self, kind: str, size: int) -> float:
        """Return the CPU time of the operation on a new server of `kind`."""
        async with running(kind) as server:
            with ExitStack() as cleanup:
                steps = self.steps(await connect(server, Traffic(), cleanup), size)
                await anext(steps)
                await asyncio.sleep(SETTLE_S)
                before_s = await cpu_when_idle_s(server)
                await anext(steps, None)
                return await cpu_when_idle_s(server) - before_s


OPERATIONS = {
    "1,000 watchers of quiet prefixes resume": Operation(resume, 10_000, "changes elsewhere"),
    "The first compaction after the keys were written": Operation(
        partial(compact, untimed=0, timed=1), 30_000, "keys"
    ),
    "Five more compactions that remove one revision each": Operation(
        partial(compact, untimed=1, timed=5), 30_000, "keys"
    ),
    "Every waiter gets one lock once": Operation(lock, 150, "waiters"),
    "20 ranges whose `min_mod_revision` matches no key": Operation(filter_ranges, 50_000, "keys"),
}
