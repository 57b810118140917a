"""Queues and topics on links that allow few round trips per timeout, judged by release 0.5.0."""

import asyncio
import contextlib
import time
from collections.abc import Iterator
from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest
import slow_pulls
from peers import start
from queue_races import Race, Run
from released import measure_release
from slow_link import SlowLink
from slow_pulls import LAYOUTS, Backlog, Trial, measure

import petcd
from petcd.client.aio.recipes.claim_scan import Scan
from petcd.client.blocking.io import Io
from petcd.client.blocking.recipes import backlog


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with contextlib.closing(start("etcd", "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def generate(layout: str, is_brief: bool, seed: int) -> Trial:
    choose = Random(f"{layout} {is_brief} {seed}").choice
    return Trial(
        layout,
        round_trips=choose([3.3, 4.3, 5.3, 6.3, 7.3, 8.3, 9.3, 10.3, 12.3, 16.3, 25, 50]),
        delayed=choose([5, 100, 900, 2000] if layout in ("last", "none") else [100, 900, 2000]),
        bytes_per_s=choose([1e9, 1e9, 1e6, 2e5]),
        is_counted=choose([True, False]),
        is_group=choose([False, False, True]),
        is_brief=is_brief,
        pulls=3 if is_brief or "hidden" not in layout else 14,
    )


@pytest.mark.parametrize("is_brief", [True, False])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_worker_gets_each_job_that_the_last_release_gets(endpoint, layout, is_brief) -> None:
    trials = [generate(layout, is_brief, seed) for seed in range(20)]
    expected, compared = "nothing" if layout == "none" else "wanted", 0
    for trial, old in zip(trials, measure_release(slow_pulls, endpoint, trials), strict=True):
        if expected in old["results"]:
            results, compared = measure(endpoint, trial)["results"], compared + 1
            assert expected in results, (trial, results)
            # A worker that has just checked for hidden jobs does not repeat that at once.
            if is_brief or "hidden" not in layout:
                assert results.index(expected) <= old["results"].index(expected), (trial, results)
    assert compared >= 5


@pytest.mark.parametrize("round_trips", [5.8, 6.3, 8.1, 12.5, 20, 33, 250])
def test_a_brief_worker_finds_a_job_behind_many_claims(endpoint: str, round_trips: float) -> None:
    trial = Trial("hidden", round_trips, delayed=10_000, jitter=0.3)
    assert measure(endpoint, trial)["results"] == ["wanted"]


@pytest.mark.parametrize("round_trips", [5.9, 9, 20, 50])
def test_a_brief_worker_at_a_tenant_limit_finds_a_hidden_job(round_trips: float) -> None:
    """The worker can neither announce its comparison nor store its progress."""
    with contextlib.closing(start("petcd", "--prefix-keys-limits=q/=20020")) as peer:
        trial = Trial("hidden", round_trips, delayed=10_000, bytes_per_s=2e6, is_full=True)
        assert measure(f"127.0.0.1:{peer.server.port}", trial)["results"] == ["wanted"]


@pytest.mark.parametrize(
    "trial",
    [
        Trial("last", 8.3),
        Trial("none", 8.3),
        Trial("middle", 14),
        Trial("last", 16.3, is_group=True),
        Trial("last", 3.3, is_brief=False),
        Trial("none", 4.3, is_brief=False, pulls=3),  # A comparison needs up to four requests.
    ],
)
def test_a_pull_with_time_to_count_reads_few_claims(endpoint: str, trial: Trial) -> None:
    few, many = (measure(endpoint, replace(trial, delayed=n)) for n in (400, 4000))
    assert "timeout" not in many["results"] and many["bytes"] <= 1.5 * few["bytes"]


def test_brief_workers_share_a_comparison_that_exceeds_the_timeout(endpoint: str) -> None:
    results = measure(endpoint, Trial("hidden", 25, 10_000, bytes_per_s=1.5e5, pulls=8))["results"]
    assert results[0] == "later" and results[-1] == "wanted" and "timeout" not in results


def pull_with_one_worker(run: Run, pulls: int, pause_s: float = 0) -> list[str]:
    results = []

    async def work() -> None:
        async with petcd.AsyncClient(run.real.endpoints, timeout=5) as client:
            queue = run.open(client)
            for _ in range(pulls):
                results.append(await slow_pulls.pull(queue))
                await asyncio.sleep(pause_s)

    run.in_virtual_time(work())
    return results


@pytest.mark.parametrize("layout", ["middle", "hidden", "hidden_alone"])
@pytest.mark.parametrize("delayed", [700, 2000, 10_000])
def test_slow_start_is_not_taken_for_a_low_bandwidth(endpoint, layout, delayed) -> None:
    """A worker may need one more round trip than in 0.5.0, to learn whether counts suffice."""
    limits = [8.3, 9.3, 10.3, 11.3, 12.3, 17]
    trials = [Trial(layout, round_trips, delayed, window_bytes=14_600) for round_trips in limits]
    old = measure_release(slow_pulls, endpoint, trials)
    possible = [x for x, each in zip(trials, old, strict=True) if each["results"] == ["wanted"]]
    for trial in possible:
        slower = replace(trial, round_trips=trial.round_trips + 1)
        assert measure(endpoint, slower)["results"] == ["wanted"], slower
    assert possible


@pytest.mark.parametrize("round_trips", [6.3, 7.3, 8.3, 10.3, 11.3, 12.3, 14.3, 25, 100])
@pytest.mark.parametrize("places", [(300, 360, 420), (300, 700, 1100, 1500)])
def test_several_hidden_jobs_keep_their_order(endpoint: str, round_trips: float, places) -> None:
    """The stale claims belong to running jobs that have expired, so they cannot be deleted."""
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 5 / round_trips, 0))
        jobs = Backlog(run, Trial("last", round_trips))
        jobs.append(3 * ["later"], 10)
        for place in places:
            jobs.expire_running_job(place - 1)
            real.put(jobs.key("jobs", place), "hidden", lease=jobs.lease)
            real.delete(jobs.key("claims", place))
        expected = len(places) * ["hidden"] + 3 * ["later"]
        assert pull_with_one_worker(run, len(expected)) == expected


def test_a_stale_claim_that_hides_no_job_causes_few_comparisons(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 5 / 30, 0))
        jobs = Backlog(run, Trial("last", 0))
        jobs.expire_running_job(1990)
        for place in range(50, 1000, 50):
            real.delete(jobs.key("claims", place))
        with patch.object(Scan, "run", autospec=True, side_effect=Scan.run) as spy:
            assert pull_with_one_worker(run, 16) == 16 * ["delayed"]
    assert spy.call_count <= 4


@pytest.mark.parametrize("round_trips", [8.3, 10.3, 12.3])
@pytest.mark.parametrize("expired", [1, 5, 520])
def test_the_oldest_jobs_stale_claims_cause_few_comparisons(endpoint, round_trips, expired) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 5 / round_trips, 0))
        jobs = Backlog(run, Trial("last", 0))
        for place in range(expired):
            jobs.expire_running_job(place)
        for place in range(1000, 1020):
            real.delete(jobs.key("claims", place))
        with patch.object(Scan, "run", autospec=True, side_effect=Scan.run) as spy:
            assert pull_with_one_worker(run, 16) == 16 * ["delayed"]
    assert spy.call_count <= 4


def pull_after_a_stall(run: Run, stall_s: float) -> list[str]:
    stalls = [stall_s]

    async def stall_once(*given):
        await asyncio.sleep(stalls.pop() if stalls else 0)
        return await Run.unary(run, *given)

    with patch.object(run, "unary", stall_once):
        return pull_with_one_worker(run, 1)


@pytest.mark.parametrize("stall_s", [0.8, 2, 4])
def test_one_stall_is_not_taken_for_a_slow_link(endpoint: str, stall_s: float) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 0.002))
        Backlog(run, Trial("last", 0)).lay_out()
        assert pull_after_a_stall(run, stall_s) == ["wanted"] and run.cost["bytes"] < 10_000


@pytest.mark.parametrize("stall_s", [3.95, 4.15, 4.35])
def test_a_pull_hurries_after_a_stall_has_used_up_its_time(endpoint: str, stall_s: float) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 0.1, 0))
        Backlog(run, Trial("middle", 0)).lay_out()
        assert pull_after_a_stall(run, stall_s) == ["wanted"]


@pytest.mark.parametrize("pause_s", [0, 100])
@pytest.mark.parametrize("round_trips", [5.3, 7.3])
def test_a_worker_counts_after_a_large_read_has_timed_out(endpoint, round_trips, pause_s) -> None:
    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0, 5 / round_trips, 0, bytes_per_s=2e4))
        Backlog(run, Trial("last", round_trips, pulls=4)).lay_out()
        results = pull_with_one_worker(run, 4, pause_s)
    assert results[0] == "timeout" and results[-1] == "wanted"


def test_a_push_and_a_subscription_need_no_more_time_than_before(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=60) as real, real.topic("t", ttl=3600) as topic:
        run = Run(real, Race(1, 0, 5 / 4.3, 0))
        topic.publish("message")

        async def work() -> None:
            async with petcd.AsyncClient(endpoint, timeout=5) as client:
                await run.open(client).push("job")
                run.race.round_trip_s = 4
                async with contextlib.aclosing(client.topic("t").subscribe(after=0)) as messages:
                    assert (await asyncio.wait_for(anext(messages), 60)).value == "message"

        run.in_virtual_time(work())
        assert run.open(real).size() == 1


def test_a_slow_connection_setup_is_not_taken_for_a_slow_link(endpoint: str) -> None:
    connect = Io.connect

    def connect_slowly(*given):
        time.sleep(3)
        return connect(*given)

    with petcd.Client(endpoint, timeout=60) as real:
        run = Run(real, Race(1, 0))
        Backlog(run, Trial("middle", 0)).lay_out()
    with (
        patch.object(Io, "connect", connect_slowly),
        patch.object(backlog.Backlog, "_read_rest", side_effect=AssertionError),
        petcd.Client(endpoint, timeout=20) as client,
    ):
        assert run.open(client).pull(0).value == "wanted"


@pytest.mark.parametrize("layout", ["middle", "hidden"])
def test_a_blocking_client_behind_a_slow_proxy(endpoint: str, layout: str) -> None:
    with (
        petcd.Client(endpoint, timeout=60) as real,
        contextlib.closing(SlowLink(int(endpoint.rpartition(":")[2]))) as link,
        petcd.Client(link.endpoints, timeout=14) as client,
    ):
        run = Run(real, Race(1, 0))
        Backlog(run, Trial(layout, 0)).lay_out()
        client.get("connected")
        link.set_round_trip(2)
        job = run.open(client).pull(0)
        link.set_round_trip(0)
        assert job.value == "wanted"
