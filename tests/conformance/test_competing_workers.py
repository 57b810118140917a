"""The order and the cost of the jobs of competing workers."""

import contextlib
from collections.abc import Iterator

import pytest

import petcd
from tests.support.clients.queue_races import Race, measure
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
@pytest.mark.parametrize(("workers", "tasks"), [(3, 1), (30, 1), (1, 30)])
def test_the_member_keeps_the_order_with_two_requests_per_job(endpoint, workers, tasks) -> None:
    race = Race(workers, 20 * workers * tasks, batch=20, tasks=tasks)
    figures = measure(endpoint, race)
    assert figures["skipped"] == 0 and figures["requests"] < 2.3
    assert figures["rate"] > 0.8 * workers * tasks / (2 * race.round_trip_s)


@pytest.mark.parametrize("endpoint", ["etcd"], indirect=True)
@pytest.mark.parametrize(("workers", "tasks"), [(20, 1), (1, 20)])
def test_searching_workers_rarely_collide(endpoint: str, workers: int, tasks: int) -> None:
    assert measure(endpoint, Race(workers, 600, tasks=tasks))["requests"] < 4.5


def test_workers_that_take_turns_keep_the_order(client: petcd.Client) -> None:
    queues = [client.queue("q", ttl=600) for _ in range(3)]
    for number in range(30):
        queues[0].push(str(number))
    assert [int(queue.pull(0).value) for queue in 10 * queues] == list(range(30))


def test_no_job_overtakes_a_new_urgent_job(endpoint: str) -> None:
    race = Race(10, 200, handler_s=0.05, urgent=0.2, priorities=3)
    assert not measure(endpoint, race)["skipped_urgent"]


@pytest.mark.parametrize("is_group", [False, True])
def test_failing_jobs_are_finished_once(endpoint: str, is_group: bool) -> None:
    assert measure(endpoint, Race(10, 200, failing=0.3, is_group=is_group))["rate"]


@pytest.mark.parametrize("limit", [5, 8])
@pytest.mark.parametrize("server", ["petcd", "etcd"])
def test_claims_fit_a_low_transaction_limit(server: str, limit: int) -> None:
    with contextlib.closing(start(server, f"--max-txn-ops={limit}", "--unsafe-no-fsync")) as peer:
        race = Race(10, 100, batch=1, handler_s=0.3, urgent=0.4, priorities=3)
        assert not measure(f"127.0.0.1:{peer.server.port}", race)["skipped_urgent"]
