"""Tasks share one queue object, and call `pull(0)` although the queue has too few jobs for all.

    python shared_polls.py ENDPOINT '[{"tasks": 4, "jobs": 1, "round_trips": 5.5}]'

The script prints the result of each `Trial` as JSON. It also runs with the client of release 0.5.0.
"""

import asyncio
import json
import sys
from collections import Counter
from dataclasses import dataclass
from math import inf

import slow_pulls
from queue_races import Race, Run
from slow_pulls import TIMEOUT_S, Backlog

import petcd

ROUNDS = 4


@dataclass
class Trial:
    tasks: int
    jobs: int
    """The number of jobs that arrive before each round."""
    round_trips: float
    """The client's timeout, divided by the round-trip time."""
    pulls: int = 1
    """The number of pulls of each task in one round."""
    stagger: float = 0
    """The share of the timeout over which the starts of the tasks are spread."""
    jitter: float = 0
    bytes_per_s: float = inf
    delayed: int = 0
    is_group: bool = False
    seed: int = 0


async def work(run: Run, trial: Trial, results: Counter) -> None:
    backlog = Backlog(run, slow_pulls.Trial("none", 0, trial.delayed, is_group=trial.is_group))

    async def poll(queue, number: int) -> None:
        await asyncio.sleep(trial.stagger * TIMEOUT_S * number / trial.tasks)
        for _ in range(trial.pulls):
            results[await slow_pulls.pull(queue)] += 1

    async with petcd.AsyncClient(run.real.endpoints, timeout=TIMEOUT_S) as client:
        queue = run.open(client)
        backlog.append(["earlier"], 0)
        assert await slow_pulls.pull(queue) == "earlier"  # The worker now has a session.
        run.race.round_trip_s = TIMEOUT_S / trial.round_trips
        run.race.bytes_per_s = trial.bytes_per_s
        for _ in range(4):  # The worker measures the slow link.
            await slow_pulls.pull(queue)
        for index in range(ROUNDS):
            backlog.append(trial.jobs * ["job"], 1 + index * trial.jobs)
            await asyncio.gather(*[poll(queue, number) for number in range(trial.tasks)])
            await asyncio.sleep(3 * TIMEOUT_S)


def measure(endpoint: str, trial: Trial) -> dict:
    """Return how many pulls returned a job, returned nothing and timed out."""
    race = Race(1, 0, 0.001, trial.jitter, is_group=trial.is_group, seed=trial.seed)
    with petcd.Client(endpoint, timeout=60) as real:
        run, results = Run(real, race), Counter(job=0, nothing=0, timeout=0)
        run.in_virtual_time(work(run, trial, results))
        real.delete(prefix=run.name)
    return dict(results)


if __name__ == "__main__":
    print(json.dumps([measure(sys.argv[1], Trial(**each)) for each in json.loads(sys.argv[2])]))
