"""Other clients change a queue or a topic between the requests of one call, on petcd and etcd."""

import contextlib
from collections.abc import Iterator
from itertools import count
from unittest.mock import patch

import pytest

import petcd
from petcd.client.blocking.recipes.context import RecipeContext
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


def drain(queue: petcd.Queue) -> list[str]:
    return [job.value for job in iter(lambda: queue.pull(0), None) if job.done()]


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("unread", [0, 2])
@pytest.mark.parametrize("retained", [0, 1])
def test_each_message_is_either_delivered_or_counted_once(
    client, unread, retained, is_compacted
) -> None:
    once = RecipeContext.once

    def interfere(*given):
        if next(requests) == paused_at:
            for _ in range(3):
                topic.publish("deleted")
            client.delete(prefix=topic.messages)
            for _ in range(retained):
                topic.publish("retained")
            if is_compacted:
                client.compact(client.put("other", "").revision)
        return once(*given)

    for paused_at in range(6):
        with client.topic(f"t{paused_at}", ttl=LONG) as topic, topic.group("g") as group:
            for _ in range(unread):
                topic.publish("unread")
            requests = count()
            with patch.object(RecipeContext, "once", interfere):
                values = drain(group) + drain(group)
            values += drain(group)
            assert len(values) + group.counts().skipped == unread + 3 + retained, paused_at
            assert values.count("retained") == retained


def test_a_listing_finds_the_errors_of_scattered_jobs(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue, client.queue("q", ttl=LONG, attempts=1) as strict:
        for number in range(21):
            queue.push(str(number))
            assert (queue if number % 10 else strict).pull(0).again(LONG, error=str(number))
        jobs = list(queue.jobs())
    assert len(jobs) == 21 and all(job.last_error == job.value for job in jobs)
    assert [job.value for job in jobs if job.state != "delayed"] == ["0", "10", "20"]
