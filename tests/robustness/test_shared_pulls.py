"""Pulls that share a queue object or run out of time, judged by release 0.5.0."""

import asyncio
import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import product
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import pytest
import shared_pulls
import slow_pulls
from peers import start
from queue_races import Race, Run, now
from released import measure_release
from slow_link import SlowLink
from slow_pulls import Backlog, Trial

import petcd
from petcd.client.aio.recipes.backlog import Backlog as AsyncBacklog
from petcd.client.aio.recipes.candidates import Candidates
from petcd.client.aio.recipes.job import Claims
from petcd.client.aio.recipes.pace import Pace
from petcd.client.aio.recipes.stale_claims import StaleClaims
from petcd.client.blocking.recipes import candidates


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with contextlib.closing(start("etcd", "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def spy_on(kind: type, method: str):
    return patch.object(kind, method, autospec=True, side_effect=getattr(kind, method))


def compare_with_release(endpoint: str, trials: list[shared_pulls.Trial], figure: str) -> float:
    """Return the ratio of a figure's totals, because single overloads vary by about a fifth."""
    new = [shared_pulls.measure(endpoint, trial) for trial in trials]
    assert {each["jobs"] for each in new} == {shared_pulls.JOBS}
    old = measure_release(shared_pulls, endpoint, trials)
    return sum(each[figure] for each in new) / sum(each[figure] for each in old)


@pytest.mark.parametrize("handler_s", [0, 0.002, 0.02])
@pytest.mark.parametrize("tasks", [2, 20])
def test_tasks_do_not_lose_claims_to_each_other(endpoint: str, tasks: int, handler_s) -> None:
    trial = shared_pulls.Trial(tasks, 0.001, None, 0, handler_s, delayed=100, free=100)
    with spy_on(Candidates, "lost") as lost:
        assert shared_pulls.measure(endpoint, trial)["jobs"] == shared_pulls.JOBS
    assert lost.call_count == 0


def test_a_worker_that_holds_or_requeues_jobs_loses_no_claim(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as client, client.queue("held", attempts=9) as queue:
        for number in range(30):
            queue.push(str(number))
        values = []
        with spy_on(candidates.Candidates, "lost") as lost:
            for step in [*6 * [1], "again", *9 * [1], 3, *10 * [1], 2]:
                if step == "again":
                    assert queue.pull(0).again()
                    continue
                for job in [queue.pull(0) for _ in range(step)]:
                    assert job.done()
                    values.append(int(job.value))
    assert values == list(range(30)) and lost.call_count == 0


def test_pulls_that_expire_together_fail_about_as_in_the_last_release(endpoint: str) -> None:
    trials = [shared_pulls.Trial(10, 0.05, 1, stagger=0, delayed=400, seed=n) for n in range(4)]
    assert compare_with_release(endpoint, trials, "failures") < 1.4


@pytest.mark.parametrize("cancels", [False, True])
@pytest.mark.parametrize("round_trips", [1.3, 1.7, 2.5, 5, 12])
def test_brief_pulls_slow_a_task_no_more_than_in_the_last_release(
    endpoint: str, round_trips: float, cancels: bool
) -> None:
    def generate(seed: int) -> shared_pulls.Trial:
        choose = Random(f"{round_trips} {cancels} {seed}").choice
        trial = shared_pulls.Trial(choose([2, 4, 8, 20]), 1 / round_trips, 1, choose([0, 1]))
        return replace(trial, patient_tasks=1, cancels=cancels, delayed=50, free=50, seed=seed)

    assert compare_with_release(endpoint, list(map(generate, range(8))), "elapsed_s") < 1.1


@pytest.mark.parametrize("pause_s", [0.3, 0.8, 1.5, 4])
def test_process_pauses_slow_tasks_no_more_than_in_the_last_release(endpoint, pause_s) -> None:
    """A pause makes a request look slow, and can make a caller cancel its pull."""

    def generate(seed: int) -> shared_pulls.Trial:
        choose = Random(f"{pause_s} {seed}").choice
        timeout_s, cancels = choose([(0, False), (None, False), (1, False), (1, True)])
        trial = shared_pulls.Trial(choose([1, 4, 10]), 0.02, timeout_s, is_group=seed % 3 == 0)
        return replace(trial, cancels=cancels, pause_s=pause_s, delayed=50, free=50, seed=seed)

    assert compare_with_release(endpoint, list(map(generate, range(8))), "elapsed_s") < 1.1


@pytest.mark.parametrize("timeout_s", [None, 3600])
def test_waiting_for_a_task_does_not_use_up_the_clients_timeout(endpoint: str, timeout_s) -> None:
    trial = shared_pulls.Trial(2, 5 / 3.3, timeout_s, delayed=50, free=50)
    elapsed_s = shared_pulls.measure(endpoint, trial)["elapsed_s"]
    assert elapsed_s < 2.2 * shared_pulls.JOBS * trial.round_trip_s


def test_stop_ends_all_pulls_within_the_clients_timeout_in_an_outage(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 1000))

        async def pull(queue, start_s: float) -> None:
            await asyncio.sleep(start_s)
            assert await queue.pull() is None

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                asyncio.get_running_loop().call_at(3, queue.stop)
                await asyncio.gather(*[pull(queue, start_s) for start_s in (0, 1, 2)])
                assert now() < 3 + 5

        run.in_virtual_time(work())


def test_pulls_that_wait_for_each_other_rarely_undo_a_claim(endpoint: str) -> None:
    trial = shared_pulls.Trial(2, 0.3, 1, delayed=50, free=50)
    with spy_on(Claims, "_unclaim") as unclaim:
        result = shared_pulls.measure(endpoint, trial)
    assert result["jobs"] == shared_pulls.JOBS and unclaim.call_count <= 4


@pytest.mark.parametrize("round_trip_s", [0.35, 0.42, 0.45])
@pytest.mark.parametrize("tasks", [2, 3, 6])
def test_late_pulls_do_not_make_each_other_late(endpoint: str, tasks: int, round_trip_s) -> None:
    trial = shared_pulls.Trial(tasks, round_trip_s, 1, delayed=50, free=50)
    assert shared_pulls.measure(endpoint, trial)["elapsed_s"] < 5 * shared_pulls.JOBS * round_trip_s


def test_undone_claims_do_not_make_further_claims_late(endpoint: str) -> None:
    trials = [shared_pulls.Trial(3, 0.2, 1, n % 2, delayed=50, free=50, seed=n) for n in range(8)]
    assert compare_with_release(endpoint, trials, "elapsed_s") < 1.2


def test_one_slow_write_does_not_stop_the_claims_of_a_worker_with_slow_reads(endpoint) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, results, stalls = Run(real, Race(1, 0, 0.01, 0)), [], []
        Backlog(run, Trial("last", 0, delayed=3, pulls=9)).lay_out()

        async def delay(channel, path, request, timeout_s, metadata, reads, *rest):
            await asyncio.sleep(3 if reads else stalls.pop() if stalls else 0)
            return await Run.unary(run, channel, path, request, timeout_s, metadata, reads, *rest)

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                job = await queue.pull(0)
                stalls.append(4)
                assert await job.done()
                results.extend([await slow_pulls.pull(queue) for _ in range(6)])

        with patch.object(run, "unary", delay):
            run.in_virtual_time(work())
    assert results[-3:] == 3 * ["wanted"]


@pytest.mark.parametrize(
    ("delayed", "round_trips"), [(50, 2.4), (400, 2.4), *product([400, 2000], [3.4, 4.4, 5.4])]
)
def test_a_worker_that_cancels_its_pulls_is_served(endpoint, delayed: int, round_trips) -> None:
    trial = shared_pulls.Trial(1, 1 / round_trips, 1, delayed=delayed, cancels=True, free=50)
    result = shared_pulls.measure(endpoint, trial)
    assert result["jobs"] == shared_pulls.JOBS and result["failures"] <= 10


async def pull_within(queue, limit_s: float | None) -> str | None:
    """Return the value of a job that was pulled in time, and acknowledge the job."""
    try:
        job = await asyncio.wait_for(queue.pull(0), limit_s)
    except TimeoutError:
        return None
    assert await job.done()
    return job.value


@pytest.mark.parametrize(
    ("delayed", "period", "round_trips"),
    [(400, 1, 3.7), *product([2000], [1], [4.5, 6, 7.5]), *product([2000], [2, 3], [2.5, 3.3])],
)
def test_a_busy_worker_that_cancels_pulls_finds_a_hidden_job(
    endpoint: str, delayed: int, period: int, round_trips: float
) -> None:
    """One in `period` pulls has a time limit."""
    with petcd.Client(endpoint, timeout=60) as real:
        run, values = Run(real, Race(1, 0, 0.002, 0.1)), []
        jobs = Backlog(run, Trial("hidden", 0, delayed))
        for place in range(delayed * 3 // 4, delayed, delayed // 200):
            real.delete(jobs.key("claims", place))

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                for number in range(45):
                    if number == 12:
                        real.delete(jobs.key("jobs", 199))
                        real.put(jobs.key("jobs", 200), "hidden", lease=jobs.lease)
                        real.delete(jobs.key("claims", 200))
                    if number % 5 == 0:  # An announcement's lease expires only in real time.
                        key = f"{jobs.name}/writers/verified"
                        real.transaction([petcd.Key(key).value == "comparing"], [petcd.Delete(key)])
                    limit_s = None if number % period else round_trips * 0.002
                    values.append(await pull_within(queue, limit_s))
                    await asyncio.sleep(1)

        run.in_virtual_time(work())
    assert "hidden" in values


def test_a_worker_does_not_wait_for_its_own_cancelled_announcement(endpoint: str) -> None:
    store = StaleClaims._store

    async def store_slowly(*given):
        revision = await store(*given)
        await asyncio.sleep(2)
        return revision

    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 0.002, 0))
        Backlog(run, Trial("hidden", 0)).lay_out()

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                with patch.object(StaleClaims, "_store", store_slowly):
                    assert await pull_within(queue, 1) is None
                assert await pull_within(queue, None) == "wanted"

        run.in_virtual_time(work())


@pytest.mark.parametrize(
    ("cancelled", "limited"),
    [(range(30), [*range(2, 26), 28, 29]), ([0, 20], [*range(21, 30)]), ([0, 26], [])],
)
def test_two_recent_cancellations_limit_the_next_searches(cancelled, limited: list[int]) -> None:
    context = SimpleNamespace(io=SimpleNamespace(now=lambda: 0))
    pace = Pace(context, SimpleNamespace(has_session=True), lambda: 0)
    for number in range(30):
        pace.begin(SimpleNamespace(began=0, attempt_s=5), 0)
        assert pace.search_end(5, has_job=True) == (1 if number in limited else 5)
        if number in cancelled:
            pace.cancelled_after(1)


@pytest.mark.parametrize(("cancelled", "flat_from"), [({0}, 0), ({0, 2, 4}, 0), ({0, 1}, 26)])
def test_cancellations_hardly_change_the_cost_of_later_pulls(
    endpoint, cancelled, flat_from
) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, sizes = Run(real, Race(1, 0, 0.002, 0)), []
        jobs = Backlog(run, Trial("last", 0))

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                for number, place in enumerate(Random(0).sample(range(2000), 32)):
                    real.delete(jobs.key("claims", place))
                    run.cost.clear()
                    limit_s = 0.0078 if number in cancelled else None
                    assert (await pull_within(queue, limit_s) is None) == bool(limit_s)
                    sizes.append(run.cost["bytes"])

        run.in_virtual_time(work())
    assert max(sizes[flat_from:]) < 20_000


@pytest.mark.parametrize("round_trip_s", [0.55, 0.7, 0.8])
def test_a_pull_without_time_for_its_claim_returns_at_its_timeout(endpoint, round_trip_s) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, round_trip_s, 0))
        Backlog(run, Trial("last", 0, delayed=3, pulls=9)).lay_out()

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                assert await pull_within(queue, None) == "wanted"
                for _ in range(6):
                    began = now()
                    assert await queue.pull(1) is None and now() - began == pytest.approx(1)

        run.in_virtual_time(work())


def test_pulls_that_are_always_cancelled_do_not_overtake(endpoint: str) -> None:
    trial = shared_pulls.Trial(20, 0.6, 1, delayed=50, patient_tasks=1, cancels=True, free=50)
    assert compare_with_release(endpoint, [trial], "elapsed_s") < 1.1


def test_a_worker_counts_after_a_large_read_was_cancelled(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, values = Run(real, Race(1, 0, 0.5, 0, bytes_per_s=2e4)), []
        Backlog(run, Trial("middle", 0)).lay_out()

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=60) as client:
                queue = run.open(client)
                for limit_s in (1.2, 1.2, *6 * [2.7]):
                    with contextlib.suppress(TimeoutError):
                        values.append((await asyncio.wait_for(queue.pull(), limit_s)).value)
                        break

        run.in_virtual_time(work())
    assert values == ["wanted"]


def test_overloaded_threads_behind_a_slow_proxy_get_each_job_once(endpoint: str) -> None:
    with (
        petcd.Client(endpoint, timeout=60) as real,
        contextlib.closing(SlowLink(int(endpoint.rpartition(":")[2]))) as link,
        petcd.Client(link.endpoints, timeout=60) as client,
    ):
        run, keys = Run(real, Race(1, 0)), []
        Backlog(run, Trial("last", 0, delayed=400, pulls=30)).lay_out()
        queue = run.open(client)
        link.set_round_trip(0.1)

        def pull_repeatedly(_) -> None:
            for _ in range(120):
                if len(keys) < 30 and (job := queue.pull(1)) and job.done():
                    keys.append(job.pair.key.partition("~")[0])

        with ThreadPoolExecutor(20) as threads:
            list(threads.map(pull_repeatedly, range(20)))
        link.set_round_trip(0)
    assert len(keys) == len(set(keys)) == 30


def generate_tasks(round_trips: float, seed: int) -> shared_pulls.Trial:
    """`round_trips` is each task's share of a pull's time."""
    choose = Random(f"{round_trips} {seed}").choice
    tasks, timeout_s = choose([2, 4, 10, 30]), choose([0, 0, 1, 1, 30, None])
    return shared_pulls.Trial(
        tasks,
        round_trip_s=(1 if timeout_s == 1 else 5) / tasks / round_trips,
        timeout_s=timeout_s,
        stagger=choose([0, 1]),
        handler_s=choose([0, 0, 0.5]),
        bytes_per_s=choose([1e9, 1e9, 1e7]),
        is_group=choose([False, False, True]),
    )


@pytest.mark.parametrize("round_trips", [2.6, 3.3, 4.3, 6])
def test_tasks_that_share_a_queue_are_served_as_in_the_last_release(endpoint, round_trips) -> None:
    trials = [generate_tasks(round_trips, seed) for seed in range(8)]
    for trial, old in zip(trials, measure_release(shared_pulls, endpoint, trials), strict=True):
        new = shared_pulls.measure(endpoint, trial)
        assert new["jobs"] == shared_pulls.JOBS and new["elapsed_s"] < 1.7 * old["elapsed_s"], trial
        # A hurried pull takes three round trips instead of two, to learn whether counts suffice.
        allowed = old["failures"] + (0 if round_trips > 4 else trial.tasks)
        assert round_trips < 3 or new["failures"] <= allowed, trial


@pytest.mark.parametrize(
    "trial",
    [
        shared_pulls.Trial(tasks=10, round_trip_s=0.005, timeout_s=1),
        shared_pulls.Trial(tasks=30, round_trip_s=0.005, timeout_s=None, is_group=True),
    ],
)
def test_tasks_that_have_time_to_wait_for_each_other_count(endpoint: str, trial) -> None:
    with patch.object(AsyncBacklog, "_read_rest", side_effect=AssertionError):
        assert shared_pulls.measure(endpoint, trial)["jobs"] == shared_pulls.JOBS


@pytest.mark.parametrize("round_trips", [0.5, 1, 1.5, 2])
@pytest.mark.parametrize("seed", range(5))
def test_overloaded_tasks_keep_getting_jobs(endpoint: str, round_trips: float, seed: int) -> None:
    """The timeout suffices for one task's pull, but not for the pulls of all tasks."""
    choose = Random(f"{round_trips} {seed}").choice
    tasks, timeout_s = choose([12, 30]), choose([0, 1])
    trial = shared_pulls.Trial(
        tasks,
        round_trip_s=(timeout_s or 5) / tasks / round_trips,
        timeout_s=timeout_s,
        stagger=choose([0, 1]),
        delayed=400,
        bytes_per_s=choose([1e9, 1e6, 3e5]),
        is_group=choose([False, False, True]),
    )
    result = shared_pulls.measure(endpoint, trial)
    assert result["jobs"] == shared_pulls.JOBS
    assert result["elapsed_s"] < 10 * shared_pulls.JOBS * trial.round_trip_s


def test_overloaded_tasks_with_handlers_keep_getting_jobs(endpoint: str) -> None:
    trials = [shared_pulls.Trial(10, 0.2, 1, 0, 0.5, 400, free=50, seed=n) for n in range(80, 90)]
    longest_s = max(shared_pulls.measure(endpoint, trial)["elapsed_s"] for trial in trials)
    assert longest_s < 10 * shared_pulls.JOBS * 0.2


def test_overloaded_tasks_that_cancel_their_pulls_keep_getting_jobs(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, values = Run(real, Race(1, 0, 0.1, 0)), []
        Backlog(run, Trial("last", 0, delayed=400, pulls=20)).lay_out()

        async def pull_repeatedly(queue, start_s: float) -> None:
            await asyncio.sleep(start_s)
            for _ in range(20):
                with contextlib.suppress(TimeoutError):
                    values.append((await asyncio.wait_for(queue.pull(), 1)).value)

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                await asyncio.gather(*[pull_repeatedly(queue, n / 20) for n in range(20)])

        run.in_virtual_time(work())
    assert values == 20 * ["wanted"]


@pytest.mark.parametrize("brief_tasks", [3, 8])
@pytest.mark.parametrize(("round_trip_s", "cancel_s"), [(0.1, 0.15), (0.6, None)])
def test_pulls_with_too_little_time_do_not_starve_a_task(
    endpoint: str, brief_tasks: int, round_trip_s: float, cancel_s: float | None
) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run, values = Run(real, Race(1, 0, round_trip_s, 0.1)), []
        Backlog(run, Trial("last", 0, delayed=0, pulls=30)).lay_out()

        async def pull_briefly(queue) -> None:
            await asyncio.sleep(run.chance.random() * (cancel_s or 1))
            while len(values) < 10:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(queue.pull(None if cancel_s else 1), cancel_s)

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                async with asyncio.timeout(100 * round_trip_s), asyncio.TaskGroup() as tasks:
                    for _ in range(brief_tasks):
                        tasks.create_task(pull_briefly(queue))
                    while len(values) < 10:
                        values.append((await queue.pull()).value)

        run.in_virtual_time(work())
    assert values == 10 * ["wanted"]


@pytest.mark.parametrize("timeout_s", [0, 1, None])
def test_a_rejection_reaches_all_tasks_in_turn(endpoint: str, timeout_s: float | None) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0))

        async def deny(*_):
            await asyncio.sleep(0.02)
            raise petcd.errors.PermissionDenied("etcdserver: permission denied")

        async def pull_repeatedly(queue) -> None:
            for _ in range(100):
                with pytest.raises(petcd.errors.PermissionDenied):
                    await asyncio.wait_for(queue.pull(timeout_s), 0.5)
                await asyncio.sleep(0.01)

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                queue = run.open(client)
                await asyncio.gather(*[pull_repeatedly(queue) for _ in range(8)])

        with patch.object(run, "unary", deny):
            run.in_virtual_time(work())


def test_tasks_count_if_reading_the_claims_would_delay_the_others_more(endpoint: str) -> None:
    trial = shared_pulls.Trial(200, 0.001, timeout_s=1, stagger=0, delayed=4000, bytes_per_s=5e6)
    result, all_claims_bytes = shared_pulls.measure(endpoint, trial), 400_000
    assert result["jobs"] == shared_pulls.JOBS and result["bytes"] < 4 * all_claims_bytes


def test_tasks_count_if_reading_the_claims_takes_longer_than_one_split(endpoint: str) -> None:
    trial = shared_pulls.Trial(30, 0.05, None, stagger=0, delayed=3000, bytes_per_s=2e6)
    result = shared_pulls.measure(endpoint, trial)
    assert result["jobs"] == shared_pulls.JOBS and result["bytes"] < 100_000 * shared_pulls.JOBS


@pytest.mark.parametrize(
    ("trial", "limit"),
    [
        (shared_pulls.Trial(200, 0.001, timeout_s=1, stagger=0, bytes_per_s=5e6), 80_000),
        (shared_pulls.Trial(10, 0.02, timeout_s=1, bytes_per_s=1e6), 160_000),
    ],
)
def test_a_hurried_read_of_a_small_range_omits_a_large_range(endpoint, trial, limit) -> None:
    trial = replace(trial, delayed=4000, expired=(5, 15, 25, 35, 45, 55))
    result = shared_pulls.measure(endpoint, trial)
    assert result["jobs"] == shared_pulls.JOBS and result["bytes"] < limit * shared_pulls.JOBS
