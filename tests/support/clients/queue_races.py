"""Workers compete for a queue on a real server, in virtual time, so that each run is repeatable."""

import asyncio
import contextlib
from collections import Counter
from dataclasses import dataclass
from functools import partial
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch
from uuid import uuid4

import petcd
from petcd.client.aio.channel import Channel
from petcd.client.aio.io import Io
from petcd.client.aio.leases import Leases
from tests.support.harness.skipping_loop import run_skipping


@dataclass
class Race:
    workers: int
    jobs: int
    round_trip_s: float = 0.02
    jitter: float = 0.3
    """The largest share by which a latency differs from its mean."""
    handler_s: float = 0
    """The mean duration of a job."""
    failing: float = 0
    """The share of the deliveries that requeue their job."""
    urgent: float = 0
    """The share of the deliveries that push a more urgent job."""
    priorities: int = 1
    batch: int = 50
    """The number of concurrent pushes."""
    tasks: int = 1
    """The number of tasks that share a worker's queue object."""
    is_group: bool = False
    seed: int = 0


class Run:
    def __init__(self, real: petcd.Client, race: Race) -> None:
        self.real, self.race, self.chance = real, race, Random(race.seed)
        self.name, self.cost = uuid4().hex[:8], Counter()
        self.since: dict[str, float] = {}
        """When each waiting job became available. The values of the jobs sort in delivery order."""
        self.deliveries: list[tuple[str, float, float, float]] = []
        """A job, when it became available, and when its pull began and returned."""
        self.pushed, self.done = [], []

    async def unary(self, channel, path, request, timeout_s=None, metadata=(), reads=False, *rest):
        race = self.race
        one_way_s = race.round_trip_s / 2
        spread = partial(self.chance.uniform, 1 - race.jitter, 1 + race.jitter)
        await asyncio.sleep(one_way_s * spread())
        response = self.real._calls.channel.unary(path, request, 60)
        self.cost.update(requests=1, bytes=len(request) + len(response))
        await asyncio.sleep(one_way_s * spread())
        return response

    async def push(self, target, priority: int) -> None:
        self.pushed.append(value := f"{priority:03} {len(self.pushed):096}")
        is_topic = hasattr(target, "publish")
        await (target.publish(value) if is_topic else target.push(value, priority=priority))
        self.since[value] = now()

    async def work(self, queue) -> None:
        race = self.race
        while True:
            began = now()
            job = await queue.pull(0)
            if job is None:
                return
            self.deliveries.append((job.value, self.since.pop(job.value, now()), began, now()))
            # A job behaves alike, whichever worker gets it.
            chance = Random(f"{race.seed} {job.value} {job.attempts}")
            await asyncio.sleep(race.handler_s * chance.expovariate(1))
            if chance.random() < race.urgent:
                await self.push(queue, 0)
            if chance.random() < race.failing:
                assert await job.again()
                self.since[job.value] = now()
            else:
                assert await job.done()
                self.done.append(job.value)

    def open(self, client):
        if self.race.is_group:
            return client.topic(self.name, ttl=3600).group("g", after=0, attempts=99)
        return client.queue(self.name, ttl=3600, attempts=99)

    async def main(self) -> None:
        race = self.race
        async with contextlib.AsyncExitStack() as stack:
            made = [
                petcd.AsyncClient(self.real.endpoints, timeout=600) for _ in range(race.workers)
            ]
            clients = [await stack.enter_async_context(each) for each in made]
            target = (
                clients[0].topic(self.name, ttl=3600) if race.is_group else self.open(clients[0])
            )
            for _ in range(race.jobs // race.batch):
                priorities = [5 + self.chance.randrange(race.priorities) for _ in range(race.batch)]
                await asyncio.gather(*[self.push(target, each) for each in priorities])
            self.cost.clear()
            began = now()
            await asyncio.gather(*map(self.work, race.tasks * list(map(self.open, clients))))
            assert sorted(self.done) == sorted(self.pushed)
            count = len(self.deliveries)
            self.figures = {name: total / count for name, total in self.cost.items()}
            self.figures["rate"] = count / (self.deliveries[-1][3] - began)

    def in_virtual_time(self, work) -> None:
        """Run a coroutine, whose clients have the latency of the race."""
        with (
            patch.object(Channel, "unary", lambda *given: self.unary(*given)),
            patch.object(Channel, "prepare", AsyncMock()),
            patch.object(Leases, "_renew", AsyncMock()),
            patch("petcd.client.aio.io.time", SimpleNamespace(monotonic=now, time=now)),
            patch.multiple(Io, lease_time=now, random=self.chance.random),
        ):
            run_skipping(work)

    def disorder(self) -> dict[str, int]:
        """Compare the deliveries with those of an ideal queue.

        `early` and `late` are the most jobs that one job overtook, and that overtook one job.
        `skipped` is like `early`, without the jobs of concurrent pulls, which can return in any
        order even from an ideal queue. `skipped_urgent` counts only more urgent jobs.
        """
        worst, late = Counter(), Counter()
        for index, (value, _, began, ended) in enumerate(self.deliveries):
            overtaken = [x for x in self.deliveries[index:] if x[0] < value and x[1] <= began]
            skipped = [x[0] for x in overtaken if x[2] > ended]
            urgent = sum(each[:3] < value[:3] for each in skipped)
            worst |= Counter(early=len(overtaken), skipped=len(skipped), skipped_urgent=urgent)
            late.update(overtaken)
        worst["late"] = max(late.values(), default=0)
        return {name: worst[name] for name in ("early", "late", "skipped", "skipped_urgent")}


def now(*_) -> float:
    return asyncio.get_running_loop().time()


def measure(endpoint: str, race: Race) -> dict:
    """Return the requests and bytes per delivery, the rate and the disorder."""
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, race)
        run.in_virtual_time(run.main())
        real.delete(prefix=run.name)
    return run.figures | run.disorder()
