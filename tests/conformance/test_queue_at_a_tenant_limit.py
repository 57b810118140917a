"""Whatever its workers do, a queue that has filled its tenant limit can be drained."""

import asyncio
import contextlib
from collections.abc import Iterator
from random import Random

import pytest

import petcd
from petcd import errors
from petcd.api.tenants import limits
from tests.support.comparison.peers import start

SEEDS = range(8)
LIMITS = {"keys": (9, 1), "bytes": (900, 37)}
"""The limit for the first seed, and its increase per seed."""


@pytest.fixture(scope="module", params=[5, 128])
def client(request) -> Iterator[petcd.Client[str]]:
    flags = [
        f"--prefix-{unit}-limits=" + ",".join(f"{unit}{n}/={first + n * step}" for n in SEEDS)
        for unit, (first, step) in LIMITS.items()
    ]
    flags += [f"--max-txn-ops={request.param}", "--unsafe-no-fsync"]
    with (
        contextlib.closing(start("petcd", *flags)) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=60) as opened,
    ):
        yield opened


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("unit", LIMITS)
def test_errors_and_counters_leave_room_for_a_claim(client, unit: str, seed: int) -> None:
    chance, pushed, done = Random(seed), [], []

    def new_queue() -> petcd.Queue:
        return client.queue(f"{unit}{seed}", ttl=600, attempts=1 + seed % 2)

    def work(failing: float) -> bool:
        with new_queue() as worker:
            if (job := worker.pull(0)) is None:
                return False
            if chance.random() < failing:
                return job.again(error=chance.choice([None, "brief", "long" * 25]))
            done.append(job.value)
            return job.done()

    for number, failing in enumerate([1, 0.7, 0]):
        # Each round has its own lease, and therefore its own counters.
        with client.queue(f"{unit}{seed}", ttl=600, max_age=600 + number) as producer:
            with pytest.raises(errors.ResourceExhausted):
                while len(pushed) < 100:
                    producer.push(str(len(pushed)))
                    pushed.append(str(len(pushed)))
            with new_queue() as operator:
                operator.revive()
            while work(failing):
                pass
    assert pushed and sorted(done) == sorted(pushed)


@pytest.mark.parametrize("limit", [14, 59])
def test_a_group_copies_as_many_messages_as_fit(limit: int) -> None:
    with (
        contextlib.closing(start("petcd", f"--prefix-keys-limits=t/groups/={limit}")) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=60) as client,
    ):
        topic, values = client.topic("t", ttl=600), [str(number) for number in range(110)]
        for value in values:
            topic.publish(value)
        with topic.group("g", after=0) as group:
            assert [job.value for job in iter(lambda: group.pull(0), None) if job.done()] == values


@pytest.fixture(params=["keys", "bytes"])
def full(request, monkeypatch) -> Iterator[petcd.Client[str]]:
    """The queue "q" has filled its limit, and a producer has used up the immediate rejections."""
    most = {"keys": 20, "bytes": 1800}[request.param]
    monkeypatch.setattr(limits, "PROMPT_REJECTIONS_PER_S", 0)
    with petcd.Server(**{f"prefix_{request.param}_limits": f"q/={most}"}) as server:
        with server.client(timeout=60) as producer, pytest.raises(errors.ResourceExhausted):
            queue = producer.queue("q", ttl=600)
            with contextlib.closing(queue):
                for _ in range(50):
                    queue.push("job")
        with server.client(timeout=20) as worker:
            yield worker


def fail_a_job(client: petcd.Client, **options) -> bool:
    with client.queue("q", ttl=600, **options) as queue:
        if (job := queue.pull(0)) is None:
            return False
        return job.again(job.retry_delay, error="failed " * 50)


@pytest.mark.parametrize(("attempts", "retry_delay"), [(1, 0), (3, 0), (3, 600)])
def test_no_rejection_of_a_failing_worker_is_delayed(full, monkeypatch, attempts, retry_delay):
    monkeypatch.setattr(limits, "REJECTION_DELAY_S", 3600)
    queue, options = full.queue("q", ttl=600), {"attempts": attempts, "retry_delay": retry_delay}
    assert fail_a_job(full, **options) and fail_a_job(full, **options)
    while not retry_delay and fail_a_job(full, **options):
        pass
    assert retry_delay or queue.revive() == queue.size() > 5
    queue.purge()
    queue.push("fits")
    assert fail_a_job(full) and next(queue.jobs()).last_error


def test_delayed_jobs_leave_room_for_a_claim(full, request) -> None:
    with full.queue("q", ttl=600, attempts=99) as queue:
        size = queue.size()
        for _ in range(size):
            assert queue.pull(0).again(600)
        # Only a limit on bytes has to reject the longer keys of delayed jobs.
        assert queue.counts().delayed == size or request.node.callspec.params["full"] == "bytes"
        while job := queue.pull(0):
            assert job.done()
        assert queue.counts().delayed == queue.size() > 0


@pytest.mark.parametrize("limit", range(9, 14))
def test_tasks_that_share_a_queue_drain_it(limit: int) -> None:
    """Each concurrent write needs its own marker key, for which the limit may have no room."""

    async def work(queue) -> None:
        while await queue.size():
            with contextlib.suppress(errors.ResourceExhausted):
                if job := await queue.pull(0):
                    assert await job.done()

    async def main(endpoint: str) -> None:
        async with petcd.AsyncClient(endpoint, timeout=60) as client, asyncio.timeout(60):
            producer, worker = client.queue("q", ttl=600), client.queue("q", ttl=600)
            with pytest.raises(errors.ResourceExhausted):
                for _ in range(limit):
                    await producer.push("job")
            await asyncio.gather(*[work(worker) for _ in range(6)])

    with petcd.Server(prefix_keys_limits=f"q/={limit}") as server:
        asyncio.run(main(server.endpoint))
