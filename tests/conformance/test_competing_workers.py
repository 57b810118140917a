"""The order and the cost of the jobs of competing workers, and the faults of their plan."""

import asyncio
import contextlib
import os
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from unittest.mock import patch
from zlib import compress

import pytest
from peers import start
from queue_races import Race, measure
from released import extract_release

import petcd
from petcd import errors
from petcd.client.aio.recipes.tickets import Tickets

pytestmark = pytest.mark.real_etcd
PLAN, TICKET = "q/writers/plan", "q/writers/ticket"


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


def followers(client: petcd.Client, priorities: list[int]) -> list[petcd.Queue]:
    """Push numbered jobs, and return two workers that behave as if they had lost races."""
    queues = [client.queue("q", ttl=600) for _ in range(2)]
    for number, priority in enumerate(priorities):
        queues[0].push(str(number), priority=priority)
    for queue in queues:
        queue._tickets.join()
    return queues


def take(*queues: petcd.Queue) -> list[int]:
    """Finish one job with each of `queues`. Every pull counts as prompt."""
    taken = []
    for queue in queues:
        queue._candidates._prompt_until = float("inf")
        if job := queue.pull(0):
            assert job.done()
            taken.append(int(job.value))
    return taken


@pytest.fixture
def always_follow(monkeypatch) -> None:
    """Workers follow the plan however rarely the others pull."""
    monkeypatch.setattr("petcd.client.blocking.recipes.tickets.TICKET_RATE_MIN", 0)


def test_ten_times_the_workers_keep_the_order_and_the_cost(endpoint: str) -> None:
    few, many = (measure(endpoint, Race(workers, 50 * workers)) for workers in (3, 30))
    assert max(few["skipped"], many["skipped"]) <= 7 and many["early"] <= 30
    assert many["requests"] <= 1.5 * few["requests"] and many["bytes"] <= 1.5 * few["bytes"]
    assert many["rate"] > 7 * few["rate"]


@pytest.mark.usefixtures("always_follow")
@pytest.mark.parametrize("urgency", [0, 4])
@pytest.mark.parametrize("before", [2, 6, 8])
def test_an_urgent_job_precedes_the_tickets(client: petcd.Client, urgency, before) -> None:
    ann, bob = followers(client, [3] * 6 + [5] * 20)
    assert take(*[ann, bob] * (before // 2))[0] == 0 and client.get(PLAN)
    client.queue("q").push("-1", priority=urgency)
    taken = take(*[ann, bob] * 15)
    assert all(each < 6 and urgency for each in taken[: taken.index(-1)])
    assert len(taken) == 27 - before


@pytest.mark.usefixtures("always_follow")
@pytest.mark.parametrize("urgent", [1, 2, 5, 12])
@pytest.mark.parametrize("has_narrow_window", [False, True])
def test_a_lost_race_for_an_urgent_job_skips_no_other(client, urgent, has_narrow_window) -> None:
    ann, bob = followers(client, [5] * 30)
    take(ann, bob, ann, bob)
    for number in range(urgent):
        bob.push("-1", priority=2 * (number % 2))
    if has_narrow_window:
        ann._backlog._window_end = "001"
    claim, lost = ann._claim, []

    def lose_once(candidate, *rest):
        if "/jobs/000/" in candidate.key and not lost:
            lost.append(client.delete(candidate.key))
        return claim(candidate, *rest)

    with patch.object(ann, "_claim", lose_once):
        *first, last = take(*[ann] * urgent)
    assert lost and first == [-1] * (urgent - 1) and last >= 0


@pytest.mark.usefixtures("always_follow")
def test_the_job_of_an_abandoned_ticket_is_delivered_soon(client: petcd.Client) -> None:
    ann, bob = followers(client, [5] * 30)
    take(ann, bob, ann, bob)
    assert bob._tickets.held
    assert client.range(prefix="q/jobs/" + bob._tickets.held.place)[0].value in map(
        str, take(*[ann] * 6)
    )


@pytest.mark.usefixtures("always_follow")
@pytest.mark.parametrize(
    ("key", "value"),
    [
        *((key, value) for key in (PLAN, TICKET) for value in (None, "")),
        (PLAN, "not base64"),
        (PLAN, b64encode(compress(b"[Infinity,0,[],[]]"))),
    ],
)
def test_a_missing_unfinished_or_corrupt_plan_loses_no_job(client, key, value) -> None:
    ann, bob = followers(client, [5] * 24)
    taken = take(ann, bob)
    assert client.get(key)
    client.delete(key) if value is None else client.put(key, value)
    assert sorted(taken + take(*[ann, bob] * 11)) == list(range(24))


@pytest.mark.usefixtures("always_follow")
def test_a_requeued_urgent_job_precedes_the_tickets(client: petcd.Client) -> None:
    ann, bob = followers(client, [0] * 2 + [5] * 20)
    first, second = ann.pull(0), bob.pull(0)
    assert first.done() and second.again() and take(ann) == [1]


@pytest.mark.usefixtures("always_follow")
@pytest.mark.parametrize("is_urgent", [True, False])
def test_a_stale_claim_hides_no_job_from_the_tickets(client: petcd.Client, is_urgent) -> None:
    ann, bob = followers(client, [5] * 40)
    expiring, failing = bob.pull(0), bob.pull(0)
    client.delete(expiring.pair.key)
    take(*[ann] * 5)
    bob.push("1", priority=0) if is_urgent else failing.again()
    assert 1 in take(*[ann] * (1 if is_urgent else 2))


@pytest.mark.parametrize("server", ["petcd", "etcd"])
def test_tickets_fit_a_low_transaction_limit(server: str) -> None:
    spying = patch.object(Tickets, "succeeded", autospec=True, side_effect=Tickets.succeeded)
    with contextlib.closing(start(server, "--max-txn-ops=8")) as peer, spying as spy:
        for seed in range(3):
            spy.reset_mock()
            race = Race(workers=4, jobs=100, batch=1, failing=0.1, seed=seed)
            assert measure(f"127.0.0.1:{peer.server.port}", race)["skipped"] <= 7
            assert spy.call_count > 50


@pytest.mark.usefixtures("always_follow")
def test_a_stale_claim_among_delayed_jobs_hides_no_urgent_job(client, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.stale_claims.BUSY_S", 0)
    ann, bob = followers(client, [5] * 30)
    for _ in range(12):
        bob.push("-1", priority=0, delay=600)
    take(ann, ann)
    client.delete(client.range(prefix="q/jobs/")[5].key)
    client.leases.revoke(client.range(prefix="q/claims/")[7].lease)
    assert -1 in take(*[ann] * 9)


def use_up_the_limit(client: petcd.Client, keys_left: int) -> None:
    with pytest.raises(errors.ResourceExhausted):
        for number in range(50):
            client.put(f"q/x{number}", "")
    for number in range(keys_left):
        client.delete(f"q/x{number}")


@pytest.fixture
def tenant() -> Iterator[petcd.Client[str]]:
    server = petcd.Server(prefix_keys_limits="q=50")
    with server, petcd.Client(server.endpoint, timeout=60) as opened:
        yield opened


def test_the_plan_takes_no_quota_from_claims(tenant: petcd.Client) -> None:
    ann, bob = followers(tenant, [5] * 20)
    use_up_the_limit(tenant, 4)
    assert ann.pull(0) and tenant.get(PLAN) and bob.pull(0) and not tenant.get(PLAN)


@pytest.mark.usefixtures("always_follow")
def test_a_ticket_that_exceeds_the_quota_does_not_cancel_a_delay(tenant: petcd.Client) -> None:
    ann, bob = followers(tenant, [5] * 20)
    take(ann, bob)
    bob._candidates._prompt_until = float("inf")
    job = bob.pull(0)
    ann.close()
    use_up_the_limit(tenant, 0)
    assert job.again(600) and bob.counts().delayed == 1


def test_the_plan_is_deleted_with_its_worker(client: petcd.Client) -> None:
    ann, _ = followers(client, [5] * 20)
    assert take(ann) == [0] and client.get(PLAN) and client.get(TICKET)
    ann.close()
    assert client.get(PLAN) is client.get(TICKET) is None


def test_workers_of_the_last_release_share_the_backlog(endpoint: str, client) -> None:
    script = """if True:
        import asyncio, sys, petcd
        async def work():
            async with petcd.AsyncClient(sys.argv[1], timeout=60) as client:
                queue = client.queue("q", ttl=600)
                while job := await queue.pull(0):
                    assert await job.done()
                    print(job.value)
                    done.append(job)
                    if len(done) >= 300:  # Leave jobs for the other release.
                        return
        done = []
        async def main():
            await asyncio.gather(*[work() for _ in range(4)])
        print(flush=True), input(), asyncio.run(main())
    """

    async def fill() -> None:
        async with petcd.AsyncClient(endpoint, timeout=60) as producer:
            await asyncio.gather(*map(producer.queue("q").push, map(str, range(400))))

    asyncio.run(fill())
    command, pipe = [sys.executable, "-c", script, endpoint], subprocess.PIPE
    with contextlib.ExitStack() as stack:
        programs = [
            stack.enter_context(subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe))
            for env in (
                None,
                os.environ | {"PYTHONPATH": str(extract_release("src", version="0.5.0") / "src")},
            )
        ]
        assert all(each.stdout.readline() for each in programs)
        for each in programs:
            each.stdin.write(b"\n"), each.stdin.flush()
        done = [int(line) for each in programs for line in each.stdout]
    assert sorted(done) == list(range(400)) and not any(each.returncode for each in programs)


def test_searches_and_claims_fit_a_low_transaction_limit() -> None:
    with contextlib.closing(start("etcd", "--max-txn-ops=8", "--unsafe-no-fsync")) as peer:
        race = Race(40, 100, batch=1, handler_s=0.3, failing=0.2, urgent=0.4, priorities=3)
        assert not measure(f"127.0.0.1:{peer.server.port}", race)["skipped_urgent"]
