"""Workers on a full store, and workers whose role covers only one queue, on petcd and etcd."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd import JobCounts, errors
from petcd.client import methods
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
LONG = 600


@pytest.fixture(params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.mark.parametrize("kind", ["queue", "group"])
def test_an_idle_worker_survives_a_nospace_alarm(endpoint: str, kind: str) -> None:
    def alarm(action: AlarmAction) -> None:
        # petcd clears the alarms of its own members as soon as they have space.
        request = AlarmRequest(action=action, memberID=1, alarm=AlarmType.NOSPACE)
        client._calls.channel.unary(methods.ALARM, request.encode(), 60)

    def new_worker() -> petcd.Queue:
        return client.queue("q") if kind == "queue" else client.topic("t").group("g")

    with ThreadPoolExecutor() as threads, petcd.Client(endpoint, timeout=60) as client:
        with new_worker():
            alarm(AlarmAction.ACTIVATE)
        with new_worker() as worker:
            waiting = threads.submit(worker.pull, 60)
            assert new_worker().pull(0) is None and new_worker().pull(0.5) is None
            with pytest.raises(errors.ClientError, match="space exceeded"):
                client.put("key", "")
            alarm(AlarmAction.DEACTIVATE)
            worker.push("job") if kind == "queue" else client.topic("t").publish("job")
            assert waiting.result().value == "job"


@pytest.fixture
def root(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as client:
        client.roles.add("worker")
        client.roles.grant("worker", "readwrite", prefix="q/")
        client.roles.grant("worker", "read", prefix="readable/")
        for name in ("root", "worker"):
            client.users.add(name, "secret")
            client.users.grant(name, name)
        client.users.enable()
    with petcd.Client(endpoint, timeout=60, user="root", password="secret") as client:
        yield client


@pytest.fixture
def worker(root, endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60, user="worker", password="secret") as client:
        yield client


def test_a_read_only_role_can_wait_on_an_empty_queue(root, worker) -> None:
    with worker.queue("readable") as queue:
        assert queue.pull(0) is None and queue.pull(0.5) is None
        root.queue("readable").push("job")
        with pytest.raises(errors.PermissionDenied):
            queue.pull(0)


def test_delays_work_if_the_producer_also_pushes_to_other_queues(root, worker) -> None:
    root.queue("other", max_age=LONG).push("job")
    for value, delay in [("retried", 0), ("a", 0.5), ("b", 0.5)]:
        root.queue("q", max_age=LONG).push(value, delay=delay)
    (shared,) = {job.lease for job in root.range(prefix="q/jobs/")}
    with worker.queue("q", ttl=LONG) as queue:
        assert queue.pull(0).again(0.001)
        jobs = sorted([queue.pull(30) for _ in range(3)], key=lambda job: job.value)
        assert [(job.value, job.attempts) for job in jobs] == [("a", 1), ("b", 1), ("retried", 2)]
        (lease,) = {job.pair.lease for job in jobs}
        remaining = [root.leases.status(each).remaining_s for each in (shared, lease)]
        assert abs(remaining[0] - remaining[1]) < 60 and jobs[0].done()
        root.leases.revoke(shared), root.leases.revoke(lease)
        assert queue.counts() == JobCounts(0, 0, 0, 0, expired=2)


def test_jobs_are_dead_lettered_if_the_producer_also_pushes_to_other_queues(root, worker) -> None:
    root.queue("other", max_age=LONG).push("job")
    for value in ("rejected", "failed", "next"):
        root.queue("q", max_age=LONG).push(value)
    with worker.queue("q", ttl=LONG, attempts=1) as queue:
        assert queue.pull(0).dead_letter() and queue.pull(0).again()
        assert queue.pull(0).value == "next" and queue.counts() == JobCounts(0, 0, 1, 2)
