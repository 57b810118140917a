"""Generated loads of competing workers on etcd, judged by an ideal queue and by release 0.5.0."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import asdict
from random import Random
from statistics import mean

import pytest
import queue_races
from peers import start
from queue_races import Race, measure
from released import extract_release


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
    # To count skipped messages, a consumer reads the topic's counter when it creates the group and
    # after each of its two scans. It also reads the values separately.
    extra = 4 * workers / jobs / mean(each["requests"] for each in old) if is_group else 0
    assert ratios["requests"] < 1.05 + extra and ratios["rate"] > 0.95 - extra


@pytest.mark.parametrize("priorities", [1, 6, 60])
def test_concurrent_claims_make_no_job_wait_longer(endpoint: str, priorities: int) -> None:
    """A job may start many positions late, but only the first jobs start later in time, while the
    workers agree on a plan."""
    race = Race(30, 400, round_trip_s=0.001, commit_s=0.02, priorities=priorities, seed=1)
    new, old = measure(endpoint, race), measure_release(endpoint, race)
    delays_s = [ours - its for ours, its in zip(new["starts_s"], old["starts_s"], strict=True)]
    assert max(delays_s) < 8 * race.commit_s and max(delays_s[2 * race.workers :]) < 0
    assert new["skipped_urgent"] <= old["skipped_urgent"]
