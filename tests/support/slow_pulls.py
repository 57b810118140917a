"""A worker pulls jobs among delayed jobs, on a link that allows few round trips per timeout.

    python slow_pulls.py ENDPOINT '[{"layout": "hidden", "round_trips": 6.5}]'

The script prints the result of each `Trial` as JSON. It also runs with the client of release 0.5.0.
"""

import json
import sys
from contextlib import suppress
from dataclasses import dataclass
from math import inf

from queue_races import TIMEOUTS, Race, Run

import petcd

TIMEOUT_S = 5
LAYOUTS = ("last", "middle", "hidden", "hidden_alone", "hidden_before_retries", "none")
"""Where the job "wanted" is among the delayed jobs. A stale claim hides it from the counts. Each
pull could take a later job instead, unless the job is alone."""


@dataclass
class Trial:
    layout: str
    round_trips: float
    """The client's timeout, divided by the round-trip time."""
    delayed: int = 2000
    bytes_per_s: float = inf
    window_bytes: float = inf
    jitter: float = 0
    is_counted: bool = True
    """Whether the tallies count the jobs. They do not count the pushes of 0.5.0."""
    is_full: bool = False
    """Whether pushes use up the tenant limit of the prefix `q/`."""
    is_group: bool = False
    is_brief: bool = True
    """Whether each pull has a new client. Otherwise, the worker has pulled an earlier job."""
    pulls: int = 1
    """The pulls end after this number, or with the wanted job."""
    seed: int = 0


class Backlog:
    """Writes the keys directly, because 0.5.0 has no `push(delay=)`."""

    def __init__(self, run: Run, trial: Trial) -> None:
        self.real, self.trial, self.lease = run.real, trial, run.real.lease(3600).id
        self.producer = self.real.queue(run.name, ttl=3600)
        self.topic = self.real.topic(run.name, ttl=3600)
        with run.open(self.real) as queue:
            self.name = queue._name
            if trial.is_group:
                self.topic.publish("first")
                assert queue.pull(0).done()
        while self.real.put("other", "").revision < trial.delayed + 100:  # Places are revisions.
            pass
        self.put("jobs", dict.fromkeys(range(trial.delayed), "delayed"))
        self.put("claims", dict.fromkeys(range(trial.delayed), ""))

    def key(self, kind: str, number: int) -> str:
        return f"{self.name}/{kind}/005/{number:016x}"

    def put(self, kind: str, values: dict[int, str]) -> None:
        puts = [petcd.Put(self.key(kind, x), values[x], lease=self.lease) for x in values]
        if values and kind == "jobs" and self.trial.is_counted:
            tally = f"{self.name}/writers/tally/{self.lease:x}"
            puts += [petcd.Put(f"{tally}/+{len(values)}", "")]
            puts += [petcd.Put(f"{tally}/timer", "", lease=self.lease)]
        for first in range(0, len(puts), 100):
            self.real.transaction(then=puts[first : first + 100])

    def append(self, values: list[str], gap: int) -> None:
        if self.trial.is_group:
            for value in values:
                self.topic.publish(value)
        else:
            self.put("jobs", dict(enumerate(values, self.trial.delayed + gap)))

    def expire_running_job(self, number: int) -> None:
        """Leave a stale claim that no other worker may delete."""
        self.real.delete(self.key("jobs", number))
        self.real.put(self.key("claims", number), "worker", lease=self.lease)

    def lay_out(self) -> None:
        layout, delayed, pulls = self.trial.layout, self.trial.delayed, self.trial.pulls
        place, retries = delayed * 7 // 10, []
        if "hidden" in layout:
            self.real.delete(self.key("jobs", place - 1))
        if layout not in ("last", "none"):
            self.real.put(self.key("jobs", place), "wanted", lease=self.lease)
            retries = [place]
        if layout == "hidden_before_retries":
            retries += range(delayed * 9 // 10, delayed, 3)[:pulls]
        for number in retries:
            self.real.delete(self.key("claims", number))
        if layout not in ("hidden_alone", "none"):
            self.append(pulls * ["wanted" if layout == "last" else "later"], 10)
        with suppress(petcd.errors.ResourceExhausted):
            while self.trial.is_full:
                self.producer.push("later")


async def pull(queue) -> str:
    """Return the job's value, "nothing" or "timeout"."""
    try:
        job = await queue.pull(0)
    except TIMEOUTS:
        return "timeout"
    return job.value if job and await job.done() else "nothing"


async def work(run: Run, trial: Trial, results: list[str]) -> None:
    backlog = Backlog(run, trial)
    async with petcd.AsyncClient(run.real.endpoints, timeout=TIMEOUT_S) as client:
        queue = run.open(client)
        if not trial.is_brief:
            round_trip_s, run.race.round_trip_s = run.race.round_trip_s, 0.001
            backlog.append(["earlier"], 0)
            assert await pull(queue) == "earlier"
            run.race.round_trip_s = round_trip_s
            for _ in range(4):  # The worker measures the slow link.
                await pull(queue)
        backlog.lay_out()
        run.cost.clear()
        while "wanted" not in results and len(results) < trial.pulls:
            if trial.is_brief:
                async with petcd.AsyncClient(run.real.endpoints, timeout=TIMEOUT_S) as brief:
                    results.append(await pull(queue := run.open(brief)))
                    await queue.close()
            else:
                results.append(await pull(queue))


def measure(endpoint: str, trial: Trial) -> dict:
    """Return the results of the pulls, and their bytes."""
    race = Race(
        1, 0, TIMEOUT_S / trial.round_trips, trial.jitter, trial.bytes_per_s, trial.window_bytes
    )
    race.is_group, race.seed, results = trial.is_group, trial.seed, []
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, race)
        run.name = f"q/{run.name}"
        run.in_virtual_time(work(run, trial, results))
        real.delete(prefix=run.name)
    return {"results": results, "bytes": run.cost["bytes"]}


if __name__ == "__main__":
    print(json.dumps([measure(sys.argv[1], Trial(**each)) for each in json.loads(sys.argv[2])]))
