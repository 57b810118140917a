"""Queues and topics keep their guarantees with a low `--max-txn-ops`.

`tests/robustness/test_transaction_limits.py` compares the lowest limits with the last release.
"""

import asyncio
import contextlib
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

import petcd
from petcd import errors
from tests.support.clients.watched_client import WatchedClient
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
LONG = 600


@contextlib.contextmanager
def limited(limit: int, *flags: str, server: str = "etcd") -> Iterator[petcd.Client[str]]:
    flags = (f"--max-txn-ops={limit}", "--unsafe-no-fsync", *flags)
    with (
        contextlib.closing(start(server, *flags)) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=60) as client,
    ):
        yield client


@pytest.mark.parametrize("limit", [5, 16])
def test_jobs_are_counted_and_purged(limit: int) -> None:
    with limited(limit) as client, client.queue("q", ttl=LONG, max_age=LONG) as queue:
        for _ in range(20):
            queue.push("job")
        assert queue.purge() == 20
        for _ in range(3):
            queue.push("job")
        client.leases.revoke(client.range(prefix="q/jobs/")[0].lease)
        assert queue.counts() == petcd.JobCounts(0, 0, 0, 0, expired=3)


@pytest.mark.parametrize("limit", [6, 9, 32, 56])
def test_a_group_reads_its_backlog(limit: int) -> None:
    with limited(limit) as client, client.topic("t", ttl=LONG) as topic, topic.group("g") as group:
        for number in range(70):
            topic.publish(str(number))
        for number in range(70):
            with group.pull(0) as job:
                assert job.value == str(number)
        assert group.size() == group.counts().skipped == 0


def test_a_revived_job_has_no_error() -> None:
    with limited(5) as client, client.queue("q", ttl=LONG, attempts=2) as queue:
        queue.push("job")
        assert queue.pull(0).again(error="broken")
        job = queue.pull(0)
        assert job.last_error == "broken" and job.again() and queue.pull(0) is None
        assert queue.revive() == 1
        assert [(job.state, job.last_error) for job in queue.jobs()] == [("waiting", None)]


def test_a_subscriber_resumes_without_the_counter() -> None:
    with limited(2) as client, client.topic("t", ttl=LONG, max_messages=3) as topic:
        position, *_ = [topic.publish(str(number)) for number in range(10)]
        message = next(topic.subscribe(after=position))
        assert message.value == "7"


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("lost", range(4))
def test_a_lost_response_duplicates_no_job(lost: int, is_late: bool) -> None:
    """With `is_late`, the request reaches the server only after its retry."""
    writes = []

    async def lose(call, send):
        if call.reads or not call.what.startswith("transaction"):
            return await send()
        writes.append(send)
        if len(writes) == lost + 1 + 2 * is_late:
            with contextlib.suppress(errors.InvalidArgument):
                await writes[lost]()
        if len(writes) == lost + 1:
            raise errors.OutcomeUnknown("lost")
        return await send()

    async def push(endpoint: str) -> None:
        async with WatchedClient(SimpleNamespace(endpoint=endpoint)) as ann:
            ann.calls.hook, queue = lose, ann.queue("q", ttl=LONG, max_age=LONG)
            for value in "abcd":
                await queue.push(value, timeout=60)

    with limited(5) as client:
        asyncio.run(push(client.endpoints[0]))
        assert len(writes) > lost + 2
        assert [job.value for job in client.queue("q").jobs()] == list("abcd")


@pytest.mark.parametrize("limit", [5, 128])
def test_a_push_leaves_room_for_a_worker_at_a_tenant_limit(limit: int) -> None:
    quotas = ",".join(f"q{keys}={keys}" for keys in range(4, 9))
    with limited(limit, f"--prefix-keys-limits={quotas}", server="petcd") as client:
        for keys in range(4, 9):
            producer, other, worker = (client.queue(f"q{keys}", ttl=LONG) for _ in range(3))
            for each in (producer, other):
                with pytest.raises(errors.ResourceExhausted):
                    for _ in range(keys):
                        each.push("job")
            # The producer needs a marker, and the worker a marker and a claim.
            assert producer.size() == keys - 3
            while producer.size():
                assert worker.pull(0).done()


@pytest.mark.parametrize("server", ["petcd", "etcd"])
def test_a_full_store_rejects_a_push(server: str) -> None:
    with limited(5, "--quota-backend-bytes=2000000", server=server) as client:
        queue = client.queue("q", ttl=LONG)
        with pytest.raises(errors.ResourceExhausted, match="space exceeded"):
            for _ in range(2000):
                queue.push(bytes(20_000))
        size = queue.size()
        with pytest.raises(errors.ResourceExhausted, match="space exceeded"):
            queue.push("job")
        assert queue.size() == size > 0
