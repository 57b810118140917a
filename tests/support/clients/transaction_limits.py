"""Uses every recipe once, and prints each scenario's result or error as JSON.

    python transaction_limits.py ENDPOINT

The script also runs with the client of the last release.
"""

import asyncio
import json
import sys
from uuid import uuid4

import petcd

LONG = 600


async def drain(queue) -> list[str]:
    values = []
    while job := await queue.pull(0):
        assert await job.done()
        values.append(job.value)
    return values


async def fill(push, count: int) -> None:
    for number in range(count):
        await push(f"{number:02}")


async def jobs_in_order(client, name):
    async with client.queue(name, ttl=LONG) as queue:
        await fill(queue.push, 20)
        await queue.push("urgent", priority=0)
        return await drain(queue), await queue.size()


async def concurrent_pushes(client, name):
    async with client.queue(name, ttl=LONG) as queue:
        await asyncio.gather(*map(queue.push, map(str, range(20))))
        return sorted(await drain(queue))


async def retries_in_a_backlog(client, name):
    async with client.queue(name, ttl=LONG) as queue:
        await fill(queue.push, 20)
        for _ in range(3):
            assert await (await queue.pull(0)).again()
        return (await queue.pull(0)).attempts, await drain(queue)


async def delayed_jobs(client, name):
    async with client.queue(name, ttl=LONG) as queue:
        await fill(queue.push, 45)
        for _ in range(40):
            assert await (await queue.pull(0)).again(LONG)
        return await drain(queue), await queue.size()


async def dead_letters(client, name):
    async with client.queue(name, ttl=LONG, attempts=2, retry_delay=0) as queue:
        await fill(queue.push, 2)
        while job := await queue.pull(0):
            try:
                async with job:
                    raise KeyError
            except KeyError:
                pass
        dead = [pair.value for pair in await queue.dead()]
        return dead, await queue.revive(), await drain(queue)


async def competing_workers(client, name):
    queues = [client.queue(name, ttl=LONG) for _ in range(6)]
    await fill(queues[0].push, 80)
    return sorted(x for values in await asyncio.gather(*map(drain, queues)) for x in values)


async def idle_workers(client, name):
    queues = [client.queue(name, ttl=LONG) for _ in range(4)]
    pulls = asyncio.gather(*[queue.pull(30) for queue in queues])
    try:
        await asyncio.sleep(0.3)
        await fill(queues[0].push, 4)
        return sorted(job.value for job in await pulls)
    finally:
        pulls.cancel()


async def subscription(client, name):
    async with client.topic(name, ttl=LONG, max_messages=5) as topic:
        await fill(topic.publish, 8)
        messages = topic.subscribe(after=0)
        return [(await anext(messages)).value for _ in range(5)]


async def consumer_group(client, name):
    async with client.topic(name, ttl=LONG) as topic, topic.group("g", after=0) as group:
        for _ in range(3):
            await topic.publish("message")
            assert await (await group.pull(0)).done()
        return await group.size()


async def locks(client, name):
    async def hold(lock):
        async with lock:
            await asyncio.sleep(0.01)

    for index, make in enumerate([client.lock, client.write_lock, client.read_lock]):
        await asyncio.gather(*[hold(make(f"{name}{index}")) for _ in range(3)])
    await asyncio.gather(*[hold(client.semaphore(name, 2)) for _ in range(4)])


async def election(client, name):
    async with client.election(name) as candidate:
        await candidate.campaign("ann")
        return (await candidate.leader()).value


async def counter(client, name):
    async with client.counter(name) as visitors:
        return sorted(await asyncio.gather(*[visitors.add() for _ in range(5)]))


async def double_barrier(client, name):
    async def step():
        async with client.double_barrier(name, 2):
            pass

    await asyncio.gather(step(), step())


async def discovery(client, name):
    registry = client.registry()
    async with registry.register(name, "10.0.0.7:80"), registry.balancer(name) as balancer:
        return balancer.pick().address


SCENARIOS = [
    *(jobs_in_order, concurrent_pushes, retries_in_a_backlog, delayed_jobs, dead_letters),
    *(competing_workers, idle_workers, subscription, consumer_group),
    *(locks, election, counter, double_barrier, discovery),
]


async def outcome(endpoint: str, scenario) -> dict[str, object]:
    async with petcd.AsyncClient(endpoint, timeout=60) as client:
        try:
            return {"result": await scenario(client, uuid4().hex[:8])}
        except petcd.errors.ClientError as error:
            return {"error": str(error)}


async def main(endpoint: str) -> None:
    print(json.dumps({each.__name__: await outcome(endpoint, each) for each in SCENARIOS}))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
