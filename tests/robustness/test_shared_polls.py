"""Calls of `pull(0)` that find no job return None, judged by release 0.5.0."""

import asyncio
import contextlib
from collections.abc import Iterator
from itertools import product

import pytest
import shared_polls
import slow_pulls
from peers import start
from queue_races import Race, Run
from released import measure_release
from shared_polls import Trial
from slow_pulls import TIMEOUT_S, Backlog

import petcd


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with contextlib.closing(start("etcd", "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def assert_served_as_in_the_last_release(endpoint: str, trials: list[Trial]) -> None:
    """The trials leave 0.5.0 just enough time, so one further request makes a pull time out.
    One such request is allowed: it deletes the tallies of the finished jobs."""
    for trial, old in zip(trials, measure_release(shared_polls, endpoint, trials), strict=True):
        assert old["timeout"] == 0 and old["nothing"] > 0, trial
        new = shared_polls.measure(endpoint, trial)
        assert new["job"] == old["job"] and new["timeout"] <= 1, trial


@pytest.mark.parametrize("tasks", [3, 10, 50])
def test_the_last_task_needs_time_only_for_its_search(endpoint: str, tasks: int) -> None:
    """The queue is empty, or the earlier tasks of each round take its jobs."""
    cases = product([0, 1, tasks - 1], [0.2, 0.8])
    trials = [Trial(tasks, jobs, tasks + jobs + spare) for jobs, spare in cases]
    assert_served_as_in_the_last_release(endpoint, trials)


@pytest.mark.parametrize("is_group", [False, True])
def test_a_few_delayed_jobs_add_no_request(endpoint: str, is_group: bool) -> None:
    round_trips = 3 if is_group else 1
    trials = [
        Trial(tasks, 0, tasks * round_trips + 1.5, delayed=delayed, is_group=is_group)
        for tasks, delayed in product([4, 12], [1, 3, 4, 5, 8])
    ]
    assert_served_as_in_the_last_release(endpoint, trials)


@pytest.mark.parametrize("is_group", [False, True])
@pytest.mark.parametrize("delayed", [9, 400, 1100])
def test_a_worker_without_time_for_a_comparison_learns_that_no_job_is_free(
    endpoint: str, delayed: int, is_group: bool
) -> None:
    """The pulls last for several minutes, and a comparison of the claims is due every minute."""
    trials = [
        Trial(1, 0, round_trips + 2 * is_group, pulls=12, delayed=delayed, is_group=is_group)
        for round_trips in (2.2, 2.9, 3.2, 3.9, 4.2, 5.2)
    ]
    assert_served_as_in_the_last_release(endpoint, trials)


def test_a_large_read_may_use_the_time_for_a_claim(endpoint: str) -> None:
    trials = [Trial(1, 0, x, pulls=6, bytes_per_s=1e5, delayed=400) for x in (2.5, 2.9)]
    assert_served_as_in_the_last_release(endpoint, trials)


def test_a_worker_counts_if_reading_the_claims_is_too_slow(endpoint: str) -> None:
    trial = Trial(1, 0, 3.5, bytes_per_s=1e4, delayed=2000)
    assert shared_polls.measure(endpoint, trial)["nothing"] > 0


@pytest.mark.parametrize(
    ("workers", "round_trips", "is_group"), [(2, 14, True), (4, 20, True), (16, 14, False)]
)
def test_workers_that_lose_a_race_do_not_read_all_claims(
    endpoint: str, workers: int, round_trips: int, is_group: bool
) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, results = Run(real, Race(1, 0, 0.001, 0, is_group=is_group)), []
        backlog = Backlog(run, slow_pulls.Trial("none", 0, delayed=4000, is_group=is_group))

        async def drain(queue) -> None:
            while (result := await slow_pulls.pull(queue)) != "nothing":
                results.append(result)

        async def work() -> None:
            async with contextlib.AsyncExitStack() as stack:
                clients = [petcd.AsyncClient(endpoint, timeout=TIMEOUT_S) for _ in range(workers)]
                queues = [run.open(await stack.enter_async_context(each)) for each in clients]
                for number, queue in enumerate(queues):
                    backlog.append(["earlier"], number)
                    assert await slow_pulls.pull(queue) == "earlier"
                run.race.round_trip_s = TIMEOUT_S / round_trips
                for _ in range(3):  # The workers measure the slow link.
                    await asyncio.gather(*map(drain, queues))
                run.cost.clear()
                for number in range(4):
                    backlog.append(workers // 2 * ["job"], workers * (1 + number))
                    await asyncio.gather(*map(drain, queues))

        run.in_virtual_time(work())
    assert results.count("job") == 2 * workers and run.cost["bytes"] < 60_000 * workers


def test_an_idle_worker_that_cancels_its_pulls_compares_the_claims_in_pages(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, values = Run(real, Race(1, 0, 0.05, 0, bytes_per_s=5e5)), []
        backlog = Backlog(run, slow_pulls.Trial("hidden_alone", 0, delayed=12_000))

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=TIMEOUT_S) as client:
                queue = run.open(client)
                assert await queue.pull(0) is None
                backlog.lay_out()
                for _ in range(10):
                    with contextlib.suppress(TimeoutError):
                        values.append((await asyncio.wait_for(queue.pull(0), 1)).value)
                        break

        run.in_virtual_time(work())
    assert values == ["wanted"]
