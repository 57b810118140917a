"""What consumer groups download and leave behind, on petcd and etcd."""

import asyncio
import contextlib
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

import pytest

import petcd
from petcd import errors
from petcd.client.blocking.recipes.message_log import MessageLog
from petcd.client.blocking.recipes.message_reader import MessageReader
from testkit.polling import wait_until
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
LONG = 600
RETAINED = 300


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


@pytest.fixture
def topic(client: petcd.Client, endpoint: str) -> Iterator[petcd.Topic]:
    """A topic with retained messages."""

    async def fill() -> None:
        async with petcd.AsyncClient(endpoint, timeout=60) as ann, ann.topic("t") as filled:
            await asyncio.gather(*[filled.publish("retained") for _ in range(RETAINED)])

    asyncio.run(fill())
    with client.topic("t", ttl=LONG) as opened:
        yield opened


def drain(group: petcd.Queue) -> list[str]:
    return [job.value for job in iter(lambda: group.pull(0), None) if job.done()]


def sent_bytes(endpoint: str) -> float:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{endpoint}/metrics", timeout=60) as response:
        lines = response.read().decode().splitlines()
    name = "etcd_network_client_grpc_sent_bytes_total"
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


@pytest.mark.parametrize("consumers", [1, 8])
@pytest.mark.parametrize(
    "sizes", [30 * [300_000], 200 * [20_000], 70 * [10] + 30 * [200_000]], ids=len
)
def test_a_backlog_is_downloaded_to_copy_it_and_to_claim_it(
    client: petcd.Client, endpoint: str, sizes: list[int], consumers: int
) -> None:
    def consume(_: int) -> list[str]:
        with client.topic("t", ttl=LONG).group("g", after=0) as group:
            return drain(group)

    with client.topic("t", ttl=LONG) as topic:
        for size in sizes:
            topic.publish(size * "x")
    before = sent_bytes(endpoint)
    with (
        patch("petcd.client.blocking.recipes.copier.TAKEOVER_S", 20),
        ThreadPoolExecutor(consumers) as pool,
    ):
        values = [value for each in pool.map(consume, range(consumers)) for value in each]
    assert sorted(map(len, values)) == sizes
    assert 1.9 < (sent_bytes(endpoint) - before) / sum(sizes) < 3.3


def test_a_waiting_consumer_gets_nothing_of_other_groups(client, endpoint: str) -> None:
    with client.topic("t", ttl=LONG) as topic, topic.group("a") as idle, topic.group("b") as busy:
        with ThreadPoolExecutor(1) as pool:
            pulling = pool.submit(idle.pull, 60)
            wait_until(lambda: idle.state == "running", timeout_s=60)
            before = sent_bytes(endpoint)
            for _ in range(40):
                busy.push(100_000 * "x")
            idle.push("own")
            assert pulling.result().value == "own"
        assert sent_bytes(endpoint) - before < 100_000


@pytest.mark.parametrize("cause", ["publish", "push", "again", "revive"])
def test_a_waiting_consumer_wakes_for_each_kind_of_work(client: petcd.Client, cause: str) -> None:
    with (
        client.topic("t", ttl=LONG) as topic,
        topic.group("g", attempts=1) as strict,
        topic.group("g") as other,
        topic.group("g") as idle,
        ThreadPoolExecutor(1) as pool,
    ):
        topic.publish("revive"), topic.publish("again")
        assert strict.pull(0).again(error="dead")
        job, pulling = other.pull(0), pool.submit(idle.pull, 60)
        wait_until(lambda: idle.state == "running", timeout_s=60)
        time.sleep(0.5)  # The consumer searches once more before it waits for long.
        causes = {
            "publish": lambda: topic.publish(cause),
            "push": lambda: other.push(cause),
            "again": job.again,
            "revive": other.revive,
        }
        causes[cause]()
        assert pulling.result(20).value == cause


def test_a_consumer_takes_over_an_abandoned_copy(client: petcd.Client) -> None:
    with client.topic("t", ttl=LONG) as topic, topic.group("g") as ann, topic.group("g") as bob:
        topic.publish("message")
        with (
            patch.object(MessageReader, "values", side_effect=errors.PermissionDenied("revoked")),
            pytest.raises(errors.PermissionDenied),
        ):
            ann.pull(0)
        assert drain(bob) == ["message"] and not drain(ann)


def test_a_group_scans_once_per_message_and_not_while_it_is_idle(topic: petcd.Topic) -> None:
    visited, page = [], MessageLog.page

    def recording(*given):
        visited.append((result := page(*given)).count)
        return result

    with topic.group("g") as group:
        assert not drain(group)
        with patch.object(MessageLog, "page", recording):
            for number in range(20):
                topic.publish(str(number))
                assert drain(group) == [str(number)] and not drain(group)
    assert sum(count >= RETAINED for count in visited) == 20


def test_a_slow_counted_publish_is_delivered_in_order(client, topic: petcd.Topic) -> None:
    with topic.group("g") as group:
        assert not drain(group)
        late = petcd.Put(f"t/messages/{1:016x}-a-00000001", "slow")
        client.transaction(then=[late, petcd.Put("t/writers/published", "")])
        topic.publish("fast")
        assert drain(group) == ["slow", "fast"]


def test_uncounted_messages_are_not_taken_for_skipped_ones(client: petcd.Client) -> None:
    with client.topic("t", ttl=LONG) as topic:
        client.put(f"t/messages/{1:016x}-a-1", "old"), topic.publish("new")
        with topic.group("g", after=0) as group:
            assert drain(group) == ["old", "new"] and group.counts().skipped == 0


def test_brief_consumers_share_a_lease_and_leave_no_empty_one(client, endpoint: str) -> None:
    before = set(client.leases.list())
    with client.topic("t", ttl=LONG, max_age=LONG) as topic:
        for number in range(6):
            topic.publish(str(number))
            with (
                petcd.Client(endpoint, timeout=60) as brief,
                brief.topic("t", ttl=LONG, max_age=LONG).group("g", after=0) as group,
            ):
                assert drain(group) == [str(number)]
    left = set(client.leases.list()) - before
    assert len(left) == 2 and all(client.leases.status(x, keys=True).keys for x in left)


def test_a_job_lasts_for_the_max_age_of_its_consumer(client: petcd.Client) -> None:
    for max_age in (LONG, 10 * LONG):
        with client.topic("t", ttl=LONG, max_age=max_age) as topic, topic.group("g") as group:
            topic.publish("message")
            with group.pull(0):
                lease = client.range(prefix="t/groups/g/jobs/")[0].lease
                assert max_age < client.leases.status(lease).remaining_s < 1.2 * max_age
