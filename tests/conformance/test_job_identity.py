"""IDs, deduplication, look-up, cancellation and the listing of queues, on petcd and etcd."""

import asyncio
import contextlib
import os
import socket
import time
from collections.abc import Iterator

import pytest

import petcd
from petcd import JobCounts, errors
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
LONG = 600


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


@pytest.mark.parametrize("own", [None, "order/7 ä~1.a=%", "005-looks-generated"])
def test_a_job_is_found_by_its_id_in_every_state(client: petcd.Client, own: str | None) -> None:
    def seen() -> tuple[str, int, str | None]:
        assert queue.push("copy", id=job_id, priority=0) == job_id
        (listed,) = queue.jobs()
        job = queue.get(job_id)
        assert job == listed and (job.id, job.value, job.priority) == (job_id, "job", 7)
        assert (job.worker is None) == (job.state != "running")
        return job.state, job.attempts, job.last_error

    with client.queue("q", attempts=2) as queue:
        job_id = queue.push("job", id=own, priority=7)
        assert job_id == (own or job_id) and seen() == ("waiting", 0, None)
        began, job = time.time(), queue.pull(0)
        assert job.id == job_id and seen() == ("running", 1, None)
        worker = queue.get(job_id).worker
        assert (worker.host, worker.pid) == (socket.gethostname(), os.getpid())
        assert began - 1 < worker.started_at < time.time() + 1
        assert not queue.cancel(job_id) and not queue.revive(job_id)
        assert job.again(error="first") and queue.pull(0).again(error="second")
        assert seen() == ("dead", 2, "second")
        assert queue.revive(job_id) == 1 and queue.pull(0).again(LONG)
        assert seen() == ("delayed", 1, None)
        assert queue.cancel(job_id) and not queue.cancel(job_id) and queue.get(job_id) is None
    assert not client.range(prefix="")


def test_only_the_named_job_is_cancelled_or_revived(client: petcd.Client) -> None:
    with client.queue("q") as queue:
        dead = [queue.push("dead"), queue.push("dead", id="a")]
        assert all(queue.pull(0).dead_letter() for _ in dead)
        others = [queue.push("", id="ab"), queue.push("", delay=LONG), queue.push("", delay=LONG)]
        assert queue.revive("a") == 1 and queue.cancel(others[1]) and not queue.revive("unknown")
        listed = {job.id: job.state for job in queue.jobs()}
        assert listed == {"a": "waiting", "ab": "waiting", others[2]: "delayed", dead[0]: "dead"}


@pytest.mark.parametrize("end", ["done", "purge", "an older worker"])
def test_an_id_is_free_once_its_job_has_ended(client: petcd.Client, end: str) -> None:
    with client.queue("q") as queue:
        queue.push("first", id="a")
        if end == "an older worker":  # It leaves the index key behind.
            client.delete(prefix="q/jobs/")
        else:
            assert queue.purge() if end == "purge" else queue.pull(0).done()
            assert not client.range(prefix="q/writers/ids/")
        assert queue.get("a") is None and queue.push("second", id="a") == "a"
        assert queue.get("a").value == "second" and queue.size() == 1


def test_concurrent_pushes_add_one_job_per_id(client: petcd.Client, endpoint: str) -> None:
    async def produce() -> list[str]:
        async with petcd.AsyncClient(endpoint, timeout=60) as own, own.queue("q") as queue:
            ids = [str(number // 2) if number % 3 else None for number in range(30)]
            return await asyncio.gather(*[queue.push("job", id=each) for each in ids])

    async def main() -> set[str]:
        return {*ids for ids in await asyncio.gather(produce(), produce(), produce())}

    returned = asyncio.run(main())
    assert sorted(job.id for job in client.queue("q").jobs()) == sorted(returned)
    assert len(returned) == 15 + 3 * 10


def test_dead_jobs_count_against_the_limit_and_a_duplicate_does_not(client: petcd.Client) -> None:
    with client.queue("q", max_jobs=2) as queue:
        queue.push("dead"), queue.pull(0).dead_letter(), queue.push("waiting", id="a")
        with pytest.raises(errors.ResourceExhausted, match="includes dead jobs"):
            queue.push("third")
        assert queue.push("waiting", id="a") == "a" and queue.purge("dead") and queue.push("third")


@pytest.mark.parametrize("bad", ["", "ä" * 65, 7, b"a"])
def test_a_bad_id_is_rejected(client: petcd.Client, bad: object) -> None:
    queue = client.queue("q")
    for call in (lambda id: queue.push("job", id=id), queue.get, queue.cancel, queue.revive):
        with pytest.raises(errors.InvalidArgument if isinstance(bad, str) else TypeError):
            call(bad)
    assert not client.range(prefix="")


def test_all_queues_are_listed(client: petcd.Client, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.queue_names.READ_JOBS_MAX", 2)
    client.put("config/jobs/005/not-a-job", "")
    for name, jobs in {"a": 5, "a/b": 1, "z": 1}.items():
        for _ in range(jobs):
            client.queue(name).push("job", delay=LONG if name == "a/b" else 0)
    assert client.queue("z").pull(0).dead_letter()
    client.topic("t").publish("message")
    assert client.topic("t").group("g", after=0).pull(0).again()
    listed = [(x.name, x.counts, x.oldest_age is not None) for x in client.queues()]
    assert listed == [
        ("a", JobCounts(5, 0, 0, 0), True),
        ("a/b", JobCounts(0, 1, 0, 0), False),
        ("z", JobCounts(0, 0, 0, 1), False),
    ]
    assert [each.name for each in client.queues("a/")] == ["a/b"]
