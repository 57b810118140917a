"""Tasks share one queue object, and pull jobs that are scattered among delayed jobs.

    python shared_pulls.py ENDPOINT '[{"tasks": 4, "round_trip_s": 0.1, "timeout_s": 1}]'

The script prints the result of each `Trial` as JSON. It also runs with the client of release 0.5.0.
"""

import asyncio
import json
import sys
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf
from random import Random

import slow_pulls
from queue_races import TIMEOUTS, Race, Run, now
from skipping_loop import pause_process
from slow_pulls import TIMEOUT_S, Backlog

import petcd

JOBS = 40
ROUND_TRIPS_MAX = 30 * JOBS
"""The tasks give up after this time, without the pauses."""
PAUSE_ROUND_TRIPS = 15


@dataclass
class Trial:
    tasks: int
    round_trip_s: float
    timeout_s: float | None
    """The argument of `pull`."""
    stagger: float = 1
    """The share of a pull's time over which the starts of the tasks are spread."""
    handler_s: float = 0
    delayed: int = 1000
    bytes_per_s: float = inf
    is_group: bool = False
    expired: tuple[int, ...] = ()
    """The numbers of running jobs that have expired. The free jobs are then in the last quarter."""
    patient_tasks: int = 0
    """The number of further tasks, whose pulls have no timeout."""
    cancels: bool = False
    """Whether the tasks cancel their pulls after `timeout_s`, instead of passing it to `pull`."""
    free: int = JOBS
    """The number of jobs whose delay has ended. Watches do not work in virtual time, so a task
    without a timeout can get stuck if it finds no job."""
    seed: int = 0
    pause_s: float = 0
    """The process is paused for this time, after every PAUSE_ROUND_TRIPS on average."""


async def work(run: Run, trial: Trial, results: Counter) -> None:
    began = now()
    end = began + ROUND_TRIPS_MAX * (trial.round_trip_s + trial.pause_s / PAUSE_ROUND_TRIPS)
    loop, pauses = asyncio.get_running_loop(), Random(trial.seed)

    def pause(pause_s: float) -> None:
        pause_process(pause_s)
        gap_s = PAUSE_ROUND_TRIPS * trial.round_trip_s * pauses.expovariate(1)
        loop.call_later(gap_s, pause, trial.pause_s)

    async def pull(queue, timeout_s: float | None):
        with suppress(TimeoutError, *TIMEOUTS):
            if trial.cancels:
                return await asyncio.wait_for(queue.pull(), timeout_s)
            return await queue.pull(timeout_s)

    async def pull_repeatedly(queue, start_s: float, timeout_s: float | None) -> None:
        await asyncio.sleep(start_s)
        while results["jobs"] < JOBS and now() < end:
            job = await pull(queue, timeout_s)
            if results["jobs"] < JOBS:
                results["jobs" if job else "failures"] += 1
                results["elapsed_s"], results["bytes"] = now() - began, run.cost["bytes"]
            if job:
                await asyncio.sleep(trial.handler_s * run.chance.expovariate(1))
                assert await job.done()
        queue.stop()

    async with petcd.AsyncClient(run.real.endpoints, timeout=TIMEOUT_S) as client:
        queue = run.open(client)
        loop.call_at(end, queue.stop)
        if trial.pause_s:
            pause(0)
        timeouts = trial.tasks * [trial.timeout_s] + trial.patient_tasks * [None]
        gap_s = trial.stagger * min(trial.timeout_s or TIMEOUT_S, TIMEOUT_S) / len(timeouts)
        await asyncio.gather(
            *[pull_repeatedly(queue, n * gap_s, x) for n, x in enumerate(timeouts)]
        )


def measure(endpoint: str, trial: Trial) -> dict:
    """Return the jobs, the pulls without a job, and the time and the bytes until the last job."""
    race = Race(1, 0, trial.round_trip_s, 0.1, trial.bytes_per_s, is_group=trial.is_group)
    with petcd.Client(endpoint, timeout=60) as real:
        run, results = Run(real, replace(race, seed=trial.seed)), Counter(jobs=0, failures=0)
        backlog = Backlog(run, slow_pulls.Trial("last", 0, trial.delayed, is_group=trial.is_group))
        for number in trial.expired:
            backlog.expire_running_job(number)
        start = trial.delayed * 3 // 4 if trial.expired else 0
        for number in range(1, trial.free + 1):
            offset = number * (trial.delayed - start) // (trial.free + 1)
            real.delete(backlog.key("claims", start + offset))
        run.in_virtual_time(work(run, trial, results))
        real.delete(prefix=run.name)
    return dict(results)


if __name__ == "__main__":
    print(json.dumps([measure(sys.argv[1], Trial(**each)) for each in json.loads(sys.argv[2])]))
