"""The cases for queues, topics and consumer groups. An operation is one job or message."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from random import Random

import petcd
from bench.recipes.meter import TTL_S, Case, Trial

VALUE = "x" * 100
OPERATIONS = 30
Queue = petcd.AsyncQueue[str]


async def fill(write: Callable[[str], Awaitable[object]], count: int) -> None:
    """Write `count` values, 50 at a time."""
    for start in range(0, count, 50):
        await asyncio.gather(*[write(VALUE) for _ in range(min(50, count - start))])


async def _pull(queue: Queue) -> petcd.AsyncJob[str]:
    job = await queue.pull(0)
    assert job is not None, "a waiting job was not found"
    return job


async def _work(queue: Queue, count: int, *, fails: bool = False) -> None:
    for _ in range(count):
        job = await _pull(queue)
        assert await (job.again(TTL_S, error="failed") if fails else job.done())


async def _queue_with(trial: Trial, size: int, state: str) -> Queue:
    queue = trial.client.queue("q", ttl=TTL_S, attempts=1 if state == "dead" else 5)
    await fill(partial(queue.push, delay=TTL_S if state == "delayed" else 0), size)
    if state == "running":
        for _ in range(size):
            await _pull(queue)
    elif state in ("dead", "failing"):
        await _work(queue, size, fails=True)
    return queue


async def beside(state: str, trial: Trial, size: int) -> None:
    """Push, pull and finish jobs beside `size` others."""
    queue = await _queue_with(trial, size, state)
    async with trial.measuring(OPERATIONS):
        for _ in range(OPERATIONS):
            await queue.push(VALUE)
            await _work(queue, 1, fails=state == "failing")


async def new_workers(trial: Trial, size: int) -> None:
    """Each job is pulled by a worker that has never seen the queue."""
    await fill((await _queue_with(trial, size, "delayed")).push, OPERATIONS)
    async with trial.measuring(OPERATIONS):
        for _ in range(OPERATIONS):
            async with trial.client.queue("q", ttl=TTL_S) as queue:
                await _work(queue, 1)


async def retries(trial: Trial, size: int) -> None:
    """Delays end one at a time beside `size` longer ones, and the jobs fail again."""
    queue = await _queue_with(trial, size, "delayed")
    async with trial.measuring(OPERATIONS):
        for _ in range(OPERATIONS):
            await queue.push(VALUE, delay=0.001)
            await asyncio.sleep(0.003)
            await _work(queue, 1, fails=True)


async def workers(trial: Trial, size: int, *, fails: bool = False) -> None:
    """Workers with their own clients compete for a backlog."""
    queues = [trial.new_client().queue("q", ttl=TTL_S) for _ in range(size)]
    await fill(queues[0].push, 100 * size + 1000)
    async with trial.measuring(100 * size):
        await asyncio.gather(*[_work(queue, 100, fails=fails) for queue in queues])


async def long_jobs(trial: Trial, size: int) -> None:
    """Each worker has a job, and the jobs end in random order."""
    queues = [trial.new_client().queue("q", ttl=TTL_S) for _ in range(size)]
    await fill(queues[0].push, 12 * size + OPERATIONS)
    jobs = [await _pull(queue) for queue in queues]
    async with trial.measuring(10 * size):
        for worker in Random(0).choices(range(size), k=10 * size):
            assert await jobs[worker].done()
            jobs[worker] = await _pull(queues[worker])


async def consumers(trial: Trial, size: int) -> None:
    """Consumers with their own clients compete for the messages of a lagging group."""
    topics = [trial.new_client().topic("t", ttl=TTL_S) for _ in range(size)]
    await fill(topics[0].publish, 100 * size)
    async with trial.measuring(100 * size):
        await asyncio.gather(*[_work(topic.group("g", after=0), 100) for topic in topics])


async def publishers(trial: Trial, size: int) -> None:
    topic = trial.client.topic("t", ttl=TTL_S)
    async with trial.measuring(3 * size):
        for _ in range(3):
            await asyncio.gather(*[topic.publish(VALUE) for _ in range(size)])


async def full_topic(trial: Trial, size: int) -> None:
    """A group keeps up with a topic that is at its limit."""
    topic = trial.client.topic("t", ttl=TTL_S, max_messages=size)
    await fill(topic.publish, size)
    async with topic.group("g") as group, trial.measuring(OPERATIONS):
        for _ in range(OPERATIONS):
            await topic.publish(VALUE)
            await _work(group, 1)


async def lagging_subscriber(trial: Trial, size: int) -> None:
    async with trial.client.topic("t", ttl=TTL_S) as topic:
        await fill(topic.publish, size)
        messages = topic.subscribe(after=0)
        async with trial.measuring(size):
            for _ in range(size):
                await anext(messages)


async def lagging_group(trial: Trial, size: int, *, fails: bool = False) -> None:
    topic = trial.client.topic("t", ttl=TTL_S)
    await fill(topic.publish, size)
    async with topic.group("g", after=0) as group, trial.measuring(size):
        await _work(group, size, fails=fails)


CASES = {
    **{
        f"queue-{state}": Case(
            partial(beside, state), "jobs", 500, 15, grows_on_etcd=state == "running"
        )
        for state in ("waiting", "delayed", "running", "dead", "failing")
    },
    "queue-new-workers": Case(new_workers, "delayed jobs", 500, 15),
    "queue-retries": Case(retries, "delayed jobs", 500, 15),
    "queue-workers": Case(workers, "workers", 5, 5, is_race=True, grows_on_etcd=True),
    "queue-outage": Case(
        partial(workers, fails=True), "workers", 5, 5, is_race=True, grows_on_etcd=True
    ),
    "queue-long-jobs": Case(long_jobs, "workers", 5, 4, grows_on_etcd=True),
    "topic-publishers": Case(publishers, "tasks", 40, 5),
    "topic-full": Case(full_topic, "messages", 1000, 20),
    "subscriber-lagging": Case(lagging_subscriber, "messages", 500, 20),
    "group-lagging": Case(lagging_group, "messages", 500, 25),
    "group-failing": Case(partial(lagging_group, fails=True), "messages", 500, 25),
    "group-consumers": Case(consumers, "consumers", 5, 5, is_race=True, grows_on_etcd=True),
}
