"""Due times, the ways to give a job back, and pulls that wait, on petcd and etcd."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

import petcd
from petcd import JobCounts, errors
from petcd.client import methods
from testkit.polling import async_wait_until, wait_until
from tests.support.clients.watched_client import WatchedClient, as_it_is, clean_up
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
LONG = 600
TTL = 100 * LONG


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def server(request) -> Iterator[petcd.Server | SimpleNamespace]:
    if request.param == "petcd":
        with petcd.Server() as embedded:
            yield embedded
    else:
        with contextlib.closing(start("etcd", "--unsafe-no-fsync")) as peer:
            yield SimpleNamespace(endpoint=f"127.0.0.1:{peer.server.port}")


@pytest.fixture
def endpoint(server) -> str:
    return server.endpoint


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


@pytest.fixture
def advance(server, client: petcd.Client) -> Callable[[float], None]:
    """Advances the clock that decides due times: the member's, or on etcd the client's."""
    io = client._calls.channel.io

    def advance_client(seconds: float) -> None:
        io.wall_time = lambda before=io.wall_time: before() + seconds

    return server.clock.advance if isinstance(server, petcd.Server) else advance_client


@pytest.fixture
def no_polls(monkeypatch) -> None:
    """A worker that misses a wake-up is not rescued by the end of its wait on the member."""
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"petcd.client.{kind}.recipes.queue.WAIT_MAX_S", LONG)


def drain(queue: petcd.Queue) -> list[str]:
    return [job.value for job in iter(lambda: queue.pull(0), None) if job.done()]


def watched(endpoint: str) -> WatchedClient:
    client = WatchedClient(SimpleNamespace(endpoint=endpoint))
    client.calls.timeout_s = 60
    return client


def is_claim(call) -> bool:
    return not call.reads and b"q/claims/" in call.request


@pytest.mark.parametrize("is_new_worker", [False, True])
def test_a_due_job_keeps_its_place(client, advance, is_new_worker: bool) -> None:
    with client.queue("q", ttl=TTL) as queue:
        queue.push("delayed", delay=LONG), queue.push("next year", delay=9 * LONG)
        queue.push("first"), queue.push("last"), queue.push("urgent", priority=0, delay=LONG)
        assert queue.pull(0).value == "first" and queue.counts() == JobCounts(1, 3, 1, 0)
        advance(LONG + 1)
        assert queue.counts() == JobCounts(3, 1, 1, 0)
        assert [job.priority for job in queue.jobs() if job.value == "urgent"] == [0]
        worker = client.queue("q", ttl=TTL) if is_new_worker else queue
        assert drain(worker) == ["urgent", "delayed", "last"]


def test_a_delay_keeps_the_attempts_and_the_error_and_needs_no_lease(client, advance) -> None:
    with client.queue("q", ttl=TTL) as queue:
        queue.push("job")
        leases = set(client.leases.list())
        for attempt in range(1, 4):
            job = queue.pull(0)
            assert (job.attempts, job.last_error) == (attempt, "why" if attempt > 1 else None)
            assert job.again(LONG, error="why") and not job.again() and queue.pull(0) is None
            advance(LONG + 1)
        queue.push("other", delay=LONG)
        assert set(client.leases.list()) <= leases
        assert queue.pull(0).done() and queue.purge() == 1
    assert not client.range(prefix="q/")


@pytest.mark.parametrize(("jobs", "size"), [(100, 1), (5, 700_000)])
def test_many_or_large_jobs_become_due_together(client, advance, jobs: int, size: int) -> None:
    with client.queue("q", ttl=TTL) as queue:
        values = [f"{number:03}" + "x" * size for number in range(jobs)]
        for value in values:
            queue.push(value, delay=LONG)
        advance(2 * LONG)
        assert drain(queue) == values


@pytest.mark.usefixtures("no_polls")
def test_foreign_keys_among_the_delayed_jobs_block_no_job(client, monkeypatch) -> None:
    with client.queue("q", ttl=TTL) as queue:
        client.put("q/jobs/later/0", "not a job"), client.put("q/jobs/later/0001", "not a job")
        queue.push("due", delay=0.001)
        assert queue.pull(30).value == "due"
        once, calls = queue._context.once, []
        monkeypatch.setattr(queue._context, "once", lambda *x: calls.append(x) or once(*x))
        assert queue.pull(0.5) is None and len(calls) < 40


@pytest.mark.parametrize("delay", [0, LONG])
def test_a_retry_need_not_use_an_attempt(client, advance, delay: int) -> None:
    with client.queue("q", ttl=TTL, attempts=1) as queue:
        queue.push("job")
        for _ in range(3):
            with queue.pull(0) as job:
                assert job.attempts == 1 and job.again(delay, error="429", count_attempt=False)
            advance(LONG + 1)
        job = queue.pull(0)
        assert job.last_error == "429" and job.again(error="500")
        assert queue.counts() == JobCounts(0, 0, 0, 1)


@pytest.mark.parametrize("error", [None, "gone"])
def test_a_job_can_be_dead_lettered_with_attempts_left(client, error: str | None) -> None:
    with client.queue("q", ttl=TTL) as queue:
        queue.push("job")
        with queue.pull(0) as job:
            assert job.dead_letter(error) and not job.dead_letter(error)
        assert [(x.state, (error or "") in x.last_error) for x in queue.jobs()] == [("dead", True)]
        assert queue.counts() == JobCounts(0, 0, 0, 1) and queue.revive() == 1
        assert queue.pull(0).attempts == 1


@pytest.mark.usefixtures("no_polls")
@pytest.mark.parametrize("kind", ["job", "delayed job", "message"])
def test_idle_workers_wake_for_new_work(client: petcd.Client, kind: str) -> None:
    topic = client.topic("t", ttl=TTL)
    queues = [topic.group("g", after=0) if kind == "message" else client.queue("q") for _ in "123"]
    with ThreadPoolExecutor(3) as pool:
        began, pulls = time.monotonic(), [pool.submit(queue.pull, 40) for queue in queues]
        wait_until(lambda: all(queue._idle.revision for queue in queues))
        for value in "abc":
            delay = 0.5 if kind == "delayed job" else 0
            topic.publish(value) if kind == "message" else queues[0].push(value, delay=delay)
        assert sorted(pull.result().value for pull in pulls) == list("abc")
    assert time.monotonic() - began < 30


@pytest.mark.usefixtures("no_polls")
def test_a_waiting_thread_neither_blocks_an_acknowledgment_nor_ignores_stop(client) -> None:
    with client.queue("q", ttl=TTL) as queue, ThreadPoolExecutor(1) as pool:
        queue.push("job")
        job, began, waiting = queue.pull(0), time.monotonic(), pool.submit(queue.pull, 40)
        wait_until(lambda: queue._idle.revision)
        assert job.done()
        queue.stop()
        assert waiting.result() is None and time.monotonic() - began < 30


@pytest.mark.parametrize("is_late", [False, True])
def test_a_cancelled_pull_undoes_only_its_own_claim(client, endpoint: str, is_late: bool) -> None:
    claims = []

    async def hold(call, send):
        if not is_claim(call):
            return await send()
        if not is_late:
            await send()
        claims.append(send)
        return await asyncio.Future()

    async def main() -> None:
        async with watched(endpoint) as ann, ann.queue("q", ttl=TTL) as queue:
            await queue.push("running"), await queue.push("job")
            running, ann.calls.hook = await queue.pull(0), hold
            pulling = asyncio.create_task(queue.pull())
            await async_wait_until(lambda: claims)
            pulling.cancel()
            ann.calls.hook = as_it_is
            await asyncio.wait([pulling]), await clean_up(ann), await claims[0]()
            job = await queue.pull(0)
            assert (job.value, job.attempts) == ("job", 1) and await running.done()

    asyncio.run(main())


@pytest.mark.parametrize("arrives_before", [0, 1, 2, 3])
def test_a_claim_without_a_response_takes_one_job(client, endpoint: str, arrives_before) -> None:
    """The claim reaches the member immediately, or only before a later request."""
    late, requests = [], []

    async def lose(call, send):
        if not late and not is_claim(call):
            return await send()
        late.append(send), requests.append(call)
        if len(requests) == arrives_before + 1:
            await late[0]()
        if len(requests) == 1:
            raise errors.OutcomeUnknown("lost")
        return await send()

    async def main() -> None:
        async with watched(endpoint) as ann, ann.queue("q", ttl=TTL) as queue:
            assert await queue.pull(0) is None
            await queue.push("first"), await queue.push("second")
            ann.calls.hook = lose
            job = await queue.pull(0)
            assert (job.value, job.attempts) == ("first", 1)
            assert await queue.counts() == JobCounts(1, 0, 1, 0) and await job.done()

    asyncio.run(main())


@pytest.mark.parametrize("server", ["petcd"], indirect=True)
def test_a_claim_that_arrives_after_its_retry_found_no_job_is_undone(client, endpoint) -> None:
    takes = []

    async def lose(call, send):
        if call.path == methods.TAKE:
            takes.append(send)
            if len(takes) == 1:
                raise errors.OutcomeUnknown("lost")
        elif len(takes) == 2 and not client.range(prefix="q/jobs/"):
            client.queue("q").push("job")
            assert (await takes[0]()).pair
        return await send()

    async def main() -> None:
        async with watched(endpoint) as ann, ann.queue("q", ttl=TTL) as queue:
            ann.calls.hook = lose
            job = await queue.pull(30)
            assert (job.value, job.attempts) == ("job", 1)

    asyncio.run(main())


def test_a_lost_acknowledgment_fails_if_another_worker_has_delayed_the_job(
    client: petcd.Client, endpoint: str
) -> None:
    async def main() -> None:
        async def lose(call, send):
            ann.calls.hook = as_it_is
            client.leases.revoke(job._lease.id)
            assert client.queue("q").pull(0).again(LONG)
            await async_wait_until(lambda: job.lost)
            raise errors.OutcomeUnknown("lost")

        async with watched(endpoint) as ann, ann.queue("q", ttl=5) as queue:
            await queue.push("job")
            job, ann.calls.hook = await queue.pull(0), lose
            assert not await job.done()

    asyncio.run(main())
