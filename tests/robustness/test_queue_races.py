"""Generated loads of competing workers on etcd, judged by an ideal queue and by release 0.5.0."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import asdict, replace
from random import Random

import pytest
import queue_races
from peers import start
from queue_races import Race, measure
from released import extract_release

from petcd.client.aio.recipes.queue import Queue


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with contextlib.closing(start("etcd", "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def generate(seed: int) -> Race:
    choose, is_group = Random(seed).choice, seed % 6 == 0
    round_trip_s, commit_s = choose([(0.001, 0), (0.001, 0.02), (0.02, 0), (0.1, 0)])
    return Race(
        workers=choose([2, 5, 20]),
        jobs=400,
        round_trip_s=round_trip_s,
        commit_s=commit_s,
        handler_s=choose([0, 0, 0.1, 3]),
        pause_s=choose([0, 0, 0.1]),
        failing=choose([0, 0, 0.2]),
        urgent=0 if is_group else choose([0, 0, 0.1]),
        priorities=1 if is_group else choose([1, 1, 3, 500]),
        batch=1 if is_group else choose([1, 50]),
        slow_workers=choose([0, 0, 1]),
        tasks=choose([1, 1, 1, 3]),
        burst=0 if is_group else choose([0, 0, 100]),
        is_group=is_group,
        seed=seed,
    )


def measure_release(endpoint: str, race: Race) -> dict:
    command = [sys.executable, queue_races.__file__, endpoint, json.dumps(asdict(race))]
    source = extract_release("src", version="0.5.0") / "src"
    return json.loads(
        subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(source)})
    )


@pytest.mark.parametrize(
    "race",
    [
        *map(generate, range(18)),
        *(Race(10, jobs, delayed=n, batch=10) for jobs, n in ((100, 9), (50, 39), (40, 1))),
    ],
)
def test_competing_workers_keep_the_order_and_the_rate(endpoint: str, race: Race) -> None:
    new, old = measure(endpoint, race), measure_release(endpoint, race)
    print(race, *[each | {"starts_s": ...} for each in (new, old)], sep="\n")
    assert new["skipped"] <= 7 + race.workers * race.tasks
    assert new["skipped_urgent"] <= (7 if race.priorities == 500 else 0)
    assert new["rate"] >= 0.9 * old["rate"]


@pytest.mark.parametrize(
    ("race", "cost_max"),
    [
        (Race(5, 300, handler_s=10), 1.1),  # 0.5.0 does not count the expired jobs.
        (Race(5, 300, handler_s=0.3), 1),
        (Race(12, 300, urgent=0.4), 1),
        (Race(30, 400, urgent=0.1), 1),
    ],
)
def test_the_cost_of_long_and_urgent_jobs(endpoint: str, race: Race, cost_max: float) -> None:
    new, old = measure(endpoint, race), measure_release(endpoint, race)
    print(race, *[each | {"starts_s": ...} for each in (new, old)], sep="\n")
    assert all(new[name] <= cost_max * old[name] for name in ("requests", "bytes"))
    assert new["rate"] >= 0.98 * old["rate"] and not new["skipped_urgent"]


@pytest.mark.parametrize("is_group", [False, True])
@pytest.mark.parametrize(("workers", "jobs"), [(1, 1), (5, 20), (20, 20), (20, 40), (20, 100)])
def test_a_small_backlog_pays_for_no_plan(endpoint, workers, jobs, is_group) -> None:
    races = [Race(workers, jobs, batch=1, is_group=is_group, seed=seed) for seed in range(4)]
    new, old = ([run(endpoint, race) for race in races] for run in (measure, measure_release))
    ratios = {x: sum(y[x] for y in new) / sum(y[x] for y in old) for x in ("requests", "rate")}
    print(ratios)
    assert ratios["requests"] < 1.05 and ratios["rate"] > 0.95


@pytest.mark.parametrize("load", ["is_outage", "is_group"])
@pytest.mark.parametrize(("round_trip_s", "timeout_s"), [(0.1, 5), (0.3, 30)])
def test_the_cost_stays_flat_on_a_slow_link(endpoint, load, round_trip_s, timeout_s) -> None:
    race = Race(5, 250, round_trip_s=round_trip_s, timeout_s=timeout_s, **{load: True})
    few, many = measure(endpoint, race), measure(endpoint, replace(race, workers=50, jobs=2500))
    growth = {name: many[name] / few[name] for name in ("requests", "bytes")}
    assert max(growth.values()) <= 1.5, growth


@pytest.mark.parametrize("round_trip_s", [0.02, 0.3])
def test_a_worker_that_stalls_with_the_plan_is_replaced(
    endpoint, monkeypatch, round_trip_s
) -> None:
    plan_jobs, began = Queue._plan_jobs, []

    async def stall_once(*given):
        began.append(queue_races.now())
        await asyncio.sleep(100 * round_trip_s if len(began) == 1 else 0)
        return await plan_jobs(*given)

    monkeypatch.setattr(Queue, "_plan_jobs", stall_once)
    race = Race(10, 400, round_trip_s=round_trip_s)
    assert measure(endpoint, race)["rate"] > measure_release(endpoint, race)["rate"]
    assert began[1] - began[0] < 50 * round_trip_s


def test_a_slow_link_delivers_jobs_among_many_delayed_jobs(endpoint: str) -> None:
    """Reading the 10,000 claims in pages of a fixed size would outlast the timeout."""
    race = Race(1, 200, delayed=50, round_trip_s=0.3, timeout_s=5)
    assert measure(endpoint, race)["longest_pull_s"] < race.timeout_s


@pytest.mark.parametrize("round_trip_s", [0.25, 0.4])
@pytest.mark.parametrize(
    "race", [Race(10, 100, delayed=9, batch=10), Race(20, 200, is_outage=True)]
)
def test_workers_without_time_for_a_plan_keep_the_rate(endpoint, race, round_trip_s) -> None:
    race = replace(race, round_trip_s=round_trip_s, timeout_s=5, jitter=0.1, retries_timeouts=True)
    new, old = measure(endpoint, race), measure_release(endpoint, race)
    assert new["rate"] >= 0.85 * old["rate"] and new["bytes"] <= 0.5 * old["bytes"]


@pytest.mark.parametrize("priorities", [1, 6, 60])
def test_concurrent_claims_make_no_job_wait_longer(endpoint: str, priorities: int) -> None:
    """A job may start many positions late, but only the first jobs start later in time, while the
    workers agree on a plan."""
    race = Race(30, 400, round_trip_s=0.001, commit_s=0.02, priorities=priorities, seed=1)
    new, old = measure(endpoint, race), measure_release(endpoint, race)
    delays_s = [ours - its for ours, its in zip(new["starts_s"], old["starts_s"], strict=True)]
    assert max(delays_s) < 8 * race.commit_s and max(delays_s[2 * race.workers :]) < 0
    assert new["skipped_urgent"] <= old["skipped_urgent"]
