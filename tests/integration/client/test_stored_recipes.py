"""The queues and topics that each release stored lose no job and no message.

`tests/stored/README.md` describes the data. Its worker was killed with one job and one message.
"""

from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

import petcd
from tests.support.members.stored_data import stored_names, unpack

WORKER_TTL_S = 3600
MESSAGES = [f"m{number}" for number in range(1, 21)]


def drain(queue: Any, count: int) -> list[tuple[str, int]]:
    """Finish `count` jobs, which must be all that are due. Return their values and attempts."""
    jobs = [queue.pull(30) for _ in range(count)]
    assert all(job.done() for job in jobs) and queue.pull(0) is None
    return [(job.value, job.attempts) for job in jobs]


@pytest.fixture(params=stored_names("recipes"))
def stored(request: pytest.FixtureRequest, tmp_path: Path) -> dict[str, Any]:
    return unpack(request.param, tmp_path / "data")


@pytest.fixture
def client(stored: dict[str, Any], tmp_path: Path) -> Iterator[petcd.Client[str]]:
    with petcd.Server(data_dir=tmp_path / "data") as server, server.client(timeout=30) as opened:
        yield opened


def expire_worker(client: petcd.Client[str], name: str) -> None:
    """Revoke the leases with which the killed worker holds its claims under `name`."""
    for lease in {each.lease for each in client.range(prefix=name)} - {0}:
        if client.leases.status(lease).ttl == WORKER_TTL_S:
            client.leases.revoke(lease)


def test_a_stored_queue_delivers_each_job_in_order(client, stored: dict[str, Any]) -> None:
    delayed = len(stored["delayed"])
    with client.queue("queue", attempts=2) as queue:
        assert queue.counts() == petcd.JobCounts(5, delayed, 1, 1)
        queue.push("new")
        assert drain(queue, 6) == [
            *(("urgent", 1), ("retried", 2), ("first", 1)),
            *(("second ä", 1), ("new", 1), ("last", 1)),
        ]
        expire_worker(client, "queue/")
        assert drain(queue, 1) == [("held", 2)]
        assert [each.value for each in queue.dead()] == ["dead"] and queue.revive() == 1
        assert drain(queue, 1) == [("dead", 1)]
        assert sorted(job.value for job in queue.jobs()) == stored["delayed"]
        assert queue.counts() == petcd.JobCounts(0, delayed, 0, 0)
    assert client.counter("counter").add() == 42


def test_a_stored_topic_keeps_its_positions_and_its_group(client, stored: dict[str, Any]) -> None:
    with client.topic("topic") as topic:
        positions, values = [*stored["positions"], topic.publish("new")], [*MESSAGES, "new"]
        replayed = [*islice(topic.subscribe(after=0), len(values))]
        assert [(m.position, m.value) for m in replayed] == [*zip(positions, values, strict=True)]
        assert not any(each.skipped for each in replayed)
        assert next(iter(topic.subscribe(after=positions[9]))).value == "m11"
        with topic.group("group") as group:
            assert drain(group, 18) == [("m4", 2), *((value, 1) for value in values[4:])]
            expire_worker(client, "topic/groups/")
            assert drain(group, 1) == [("m3", 2)]
            assert group.size() == group.counts().skipped == 0
