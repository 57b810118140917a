"""The client process of the comparison with Redis Streams.

    python -m bench.recipes.rates SYSTEM PORT WORKERS COUNT

It prints the operations per second, and its own CPU milliseconds per operation. A worker takes one
job at a time and acknowledges it, until none is left.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from typing import Any
from uuid import uuid4

import petcd
from bench.recipes.messaging import VALUE, fill

TASKS = 50
Step = Callable[[], Awaitable[object]]
"""Performs one operation. The result is false if no job was left."""


async def _petcd_steps(stack: AsyncExitStack, port: int, workers: int, count: int) -> list[Step]:
    async def work(queue: petcd.AsyncQueue[str]) -> bool:
        job = await queue.pull(0)
        return job is not None and await job.done()

    name = uuid4().hex[:8]
    clients = [petcd.AsyncClient(f"127.0.0.1:{port}", timeout=60) for _ in range(workers or 1)]
    for client in clients:
        await (await stack.enter_async_context(client)).get(name)
    if not workers:
        return [partial(clients[0].topic(name).publish, VALUE)] * TASKS
    await fill(clients[0].queue(name).push, count)
    return [partial(work, client.queue(name)) for client in clients]


async def _redis_steps(stack: AsyncExitStack, port: int, workers: int, count: int) -> list[Step]:
    from redis.asyncio import Redis

    async def work(client: Any, consumer: str) -> bool:
        found = await client.xreadgroup("g", consumer, {name: ">"}, count=1)
        return bool(found and await client.xack(name, "g", found[0][1][0][0]))

    name = uuid4().hex[:8]
    clients: list[Any] = [Redis(host="127.0.0.1", port=port) for _ in range(workers or 1)]
    for client in clients:
        await (await stack.enter_async_context(client)).ping()
    if not workers:
        await asyncio.gather(*[clients[0].ping() for _ in range(TASKS)])  # Fill the pool.
        return [partial(clients[0].xadd, name, {"v": VALUE}, maxlen=10_000)] * TASKS
    await fill(lambda value: clients[0].xadd(name, {"v": value}), count)
    await clients[0].xgroup_create(name, "g", "0")
    return [partial(work, client, str(number)) for number, client in enumerate(clients)]


async def main(system: str, port: int, workers: int, count: int) -> None:
    """Process `count` jobs, or publish `count` messages if `workers` is 0."""
    finished: list[float] = []

    async def repeat(step: Step) -> None:
        for _ in range(count if workers else count // TASKS):
            if not await step():
                return
            finished.append(time.perf_counter())

    async with AsyncExitStack() as stack:
        prepare = _redis_steps if system == "redis" else _petcd_steps
        steps = await prepare(stack, port, workers, count)
        began, cpu_s = time.perf_counter(), time.process_time()
        await asyncio.gather(*map(repeat, steps))
        assert len(finished) == count, f"{len(finished)} of {count} operations succeeded"
        print(count / (finished[-1] - began), (time.process_time() - cpu_s) * 1000 / count)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], *map(int, sys.argv[2:])))
