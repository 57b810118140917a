"""Workers compete for a queue on a real server, in virtual time, so that each run is repeatable.

    python queue_races.py ENDPOINT '{"workers": 50}'

The script prints the figures of one `Race` as JSON. It also runs with the client of release 0.5.0.
"""

import asyncio
import contextlib
import json
import sys
from collections import Counter
from dataclasses import dataclass
from functools import partial
from math import inf
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch
from uuid import uuid4

from skipping_loop import run_skipping

import petcd
from petcd.client.aio.channel import Channel
from petcd.client.aio.io import Io
from petcd.client.aio.leases import Leases

TIMEOUTS = petcd.errors.DeadlineExceeded, petcd.errors.OutcomeUnknown


@dataclass
class Race:
    workers: int
    jobs: int
    round_trip_s: float = 0.02
    jitter: float = 0.3
    """The largest share by which a latency differs from its mean."""
    bytes_per_s: float = inf
    window_bytes: float = inf
    """A new connection's congestion window, which doubles with each round trip that fills it."""
    commit_s: float = 0
    """The additional latency of a write."""
    handler_s: float = 0
    """The mean duration of a job."""
    pause_s: float = 0
    """The mean pause between an acknowledgment and the next pull."""
    failing: float = 0
    """The share of the deliveries that requeue their job."""
    is_outage: bool = False
    """Whether every job fails, with a delay that outlasts the race."""
    urgent: float = 0
    """The share of the deliveries that push a more urgent job."""
    burst: int = 0
    """The number of urgent jobs that the 200th job pushes together."""
    delayed: int = 0
    """The number of jobs after each job whose delay outlasts the race."""
    priorities: int = 1
    batch: int = 50
    """The number of concurrent pushes."""
    slow_workers: int = 0
    """The number of workers with ten times the latency."""
    tasks: int = 1
    """The number of tasks that share a worker's queue object."""
    timeout_s: float = 600
    """The timeout of each client."""
    retries_timeouts: bool = False
    is_group: bool = False
    seed: int = 0


class Run:
    def __init__(self, real: petcd.Client, race: Race) -> None:
        self.real, self.race, self.chance = real, race, Random(race.seed)
        self.name, self.cost, self.slow = uuid4().hex[:8], Counter(), set()
        self.since: dict[str, float] = {}
        """When each waiting job became available. The values of the jobs sort in delivery order."""
        self.deliveries: list[tuple[str, float, float, float]] = []
        """A job, when it became available, and when its pull began and returned."""
        self.pushed, self.done, self.windows = [], [], {}

    async def unary(self, channel, path, request, timeout_s=None, metadata=(), reads=False, *rest):
        race = self.race
        one_way_s = race.round_trip_s * (5 if channel in self.slow else 0.5)
        spread = partial(self.chance.uniform, 1 - race.jitter, 1 + race.jitter)
        try:
            async with asyncio.timeout(timeout_s):
                await asyncio.sleep(one_way_s * spread())
                await asyncio.sleep(0 if reads else race.commit_s)
                response = self.real._calls.channel.unary(path, request, 60)
                self.cost.update(requests=1, bytes=len(request) + len(response))
                await asyncio.sleep(one_way_s * spread() + len(response) / race.bytes_per_s)
                left = len(response)
                while (left := left - self.windows.setdefault(channel, race.window_bytes)) > 0:
                    self.windows[channel] *= 2
                    await asyncio.sleep(2 * one_way_s)
        except TimeoutError:
            raise petcd.errors.DeadlineExceeded("context deadline exceeded", local=True) from None
        return response

    async def push(self, target, priority: int) -> None:
        self.pushed.append(value := f"{priority:03} {len(self.pushed):096}")
        is_topic = hasattr(target, "publish")
        await (target.publish(value) if is_topic else target.push(value, priority=priority))
        self.since[value] = now()

    def add_delayed_jobs(self) -> None:
        """Write the keys directly, because 0.5.0 has no `push(delay=)`."""
        for job in self.real.range(prefix=f"{self.name}/jobs/") if self.race.delayed else ():
            keys = [f"{job.key}+{number:02}" for number in range(self.race.delayed)]
            keys += [key.replace("/jobs/", "/claims/") for key in keys]
            self.real.transaction(then=[petcd.Put(key, "", lease=job.lease) for key in keys])

    async def work(self, queue) -> None:
        race = self.race
        while True:
            began = now()
            try:
                job = await queue.pull(0)
            except TIMEOUTS:
                if not race.retries_timeouts:
                    raise
                await asyncio.sleep(4 * race.round_trip_s)  # The pull's claim is being undone.
                continue
            if job is None:
                return
            self.deliveries.append((job.value, self.since.pop(job.value, now()), began, now()))
            # A job behaves alike in every release, whichever worker gets it.
            chance = Random(f"{race.seed} {job.value} {job.attempts}")
            await asyncio.sleep(race.handler_s * chance.expovariate(1))
            if chance.random() < race.urgent:
                await self.push(queue, 0)
            if job.value.endswith("0200") and job.attempts == 1:
                await asyncio.gather(*[self.push(queue, 0) for _ in range(race.burst)])
            if chance.random() < race.failing:
                assert await job.again()
                self.since[job.value] = now()
            else:
                assert await (job.again(3600) if race.is_outage else job.done())
                self.done.append(job.value)
            await asyncio.sleep(race.pause_s * chance.expovariate(1))

    def open(self, client):
        if self.race.is_group:
            return client.topic(self.name, ttl=3600).group("g", after=0, attempts=99)
        return client.queue(self.name, ttl=3600, attempts=99)

    async def main(self) -> None:
        race = self.race
        async with contextlib.AsyncExitStack() as stack:
            made = [
                petcd.AsyncClient(self.real.endpoints, timeout=race.timeout_s)
                for _ in range(race.workers)
            ]
            clients = [await stack.enter_async_context(each) for each in made]
            target = (
                clients[0].topic(self.name, ttl=3600) if race.is_group else self.open(clients[0])
            )
            for _ in range(race.jobs // race.batch):
                priorities = [5 + self.chance.randrange(race.priorities) for _ in range(race.batch)]
                await asyncio.gather(*[self.push(target, each) for each in priorities])
            self.add_delayed_jobs()
            self.slow = {each._calls.channel for each in clients[: race.slow_workers]}
            self.cost.clear()
            began = now()
            await asyncio.gather(*map(self.work, race.tasks * list(map(self.open, clients))))
            assert sorted(self.done) == sorted(self.pushed)
            count = len(self.deliveries)
            self.figures = {name: total / count for name, total in self.cost.items()}
            self.figures["rate"] = count / (self.deliveries[-1][3] - began)
            self.figures["starts_s"] = [end - began for *_, end in sorted(self.deliveries)]
            self.figures["longest_pull_s"] = max(end - start for *_, start, end in self.deliveries)

    def in_virtual_time(self, work) -> None:
        """Run a coroutine, whose clients have the latency of the race."""
        with (
            patch.object(Channel, "unary", lambda *given: self.unary(*given)),
            patch.object(Channel, "prepare", AsyncMock()),
            patch.object(Leases, "_renew", AsyncMock()),
            patch("petcd.client.aio.io.time", SimpleNamespace(monotonic=now)),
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
    """Return the requests and bytes per delivery, the rate, each job's start and the disorder."""
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, race)
        run.in_virtual_time(run.main())
        real.delete(prefix=run.name)
    return run.figures | run.disorder()


if __name__ == "__main__":
    print(json.dumps(measure(sys.argv[1], Race(**json.loads(sys.argv[2])))))
