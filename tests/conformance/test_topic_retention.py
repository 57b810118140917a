"""What a topic retains, and the order and cost of a replay, on petcd and etcd."""

import contextlib
from collections.abc import Iterator
from itertools import count, islice
from random import Random
from unittest.mock import patch

import pytest

import petcd
from petcd.client import errors
from petcd.client.blocking.recipes import group_list
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.message_log import MessageLog
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    flags = ["--unsafe-no-fsync", "--max-request-bytes=50000"]
    with contextlib.closing(start(request.param, *flags)) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


def drain(group: petcd.Queue) -> list[str]:
    return [job.value for job in iter(lambda: group.pull(0), None) if job.done()]


def retained(client: petcd.Client, topic: str = "t") -> list[str]:
    return [pair.value for pair in client.range(prefix=f"{topic}/messages/")]


def store(client: petcd.Client, began: int, number: int) -> int:
    """Write a message whose publish began at the revision `began`, and return its position."""
    message = petcd.Put(f"t/messages/{began:016x}-a-{number:08x}", str(number))
    return client.transaction(then=[message, petcd.Put("t/writers/published", "")]).revision


def test_by_default_no_message_and_no_job_of_a_group_expires(client: petcd.Client) -> None:
    with client.topic("t") as topic, topic.group("g") as group:
        topic.publish("message")
        with group.pull(0):
            stored = [*client.range(prefix="t/messages/"), *client.range(prefix="t/groups/g/jobs/")]
            assert [pair.lease for pair in stored] == [0, 0]


def test_the_default_limit_waits_for_a_group(client: petcd.Client) -> None:
    with client.topic("t") as topic, topic.group("billing"):
        began = topic.publish("first")
        for batch in range(103):
            keys = [f"t/messages/{began:016x}-{batch:03}-{number:03}" for number in range(100)]
            client.transaction(then=[petcd.Put(key, "") for key in keys])
    with petcd.Client(client.endpoints, timeout=60) as other, other.topic("t") as topic:
        with pytest.raises(errors.ResourceExhausted, match="petcd topic delete-group t billing"):
            topic.publish("rejected")
        assert topic.delete_group("billing") and topic.publish("accepted")
    assert client.range(prefix="t/messages/", count_only=True).count == 10_000


def test_a_topic_deletes_only_what_all_groups_have_read(client: petcd.Client) -> None:
    with client.topic("t", capacity=3) as topic, topic.group("a") as fast, topic.group("b") as slow:
        for value in "abcd":
            topic.publish(value)
        assert drain(fast) == list("abcd")
        with pytest.raises(errors.ResourceExhausted, match="group 'b' has 4 unread messages"):
            topic.publish("e")
        assert drain(slow) == list("abcd") and slow.counts().skipped == 0
        topic.publish("f")
        assert retained(client) == list("cdf")


def test_a_group_cannot_collect_dead_messages_without_limit(client, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.retention.GROUP_JOBS_MAX", 5)
    with client.topic("t", capacity=2) as topic, topic.group("g") as group:
        for _ in range(6):
            topic.publish("poison")
            assert group.pull(0).dead_letter("broken")
        with pytest.raises(errors.ResourceExhausted, match="'g' has at least 5 unfinished or dead"):
            topic.publish("poison")
        assert group.purge("dead") == 6 and topic.publish("accepted")


def test_a_group_that_is_created_during_a_publish_loses_nothing(client: petcd.Client) -> None:
    once = RecipeContext.once

    def interfere(*given):
        if next(requests) == paused_at:
            with topic.group("g", after=0):
                promised.extend(retained(client, name))
        return once(*given)

    for paused_at in count():
        name, promised, requests = f"t{paused_at}", [], count()
        with client.topic(name, capacity=2) as topic:
            topic.publish("a"), topic.publish("b")
            with patch.object(RecipeContext, "once", interfere):
                topic.publish("c")
            if not promised:
                break
            assert set(promised) <= set(drain(topic.group("g"))), paused_at
    assert paused_at > 4


def test_a_topic_with_a_higher_limit_survives_a_publish_with_a_lower_one(client) -> None:
    with client.topic("t", max_messages=100) as topic:
        for number in range(20):
            topic.publish(str(number))
    client.topic("t", capacity=2).publish("stray")
    assert len(retained(client)) == 19


def test_capacity_and_max_messages_exclude_each_other(client: petcd.Client) -> None:
    with pytest.raises(errors.InvalidArgument, match="exclude each other"):
        client.topic("t", capacity=5, max_messages=5)


def test_groups_are_listed_and_deleted_by_their_whole_names(client, monkeypatch) -> None:
    monkeypatch.setattr(group_list, "PAGE_KEYS", 2)
    names = ["eu", "eu-west", "eu/a", "eu/a/b", "eu/shop", "us"]
    with client.topic("t") as topic:
        for value in "abcde":
            topic.publish(value)
        for name in names:
            with topic.group(name, after=0) as group:
                assert group.pull(0).dead_letter("broken")
        assert topic.groups() == names
        assert topic.delete_group("eu") and not topic.delete_group("eu")
        assert topic.groups() == names[1:]
        assert all(topic.group(name).size() == 4 for name in names[1:])
        assert all(map(topic.delete_group, names[1:]))
    assert not client.range(prefix="t/groups/") and len(retained(client)) == 5


def test_a_listed_message_of_a_group_is_found_before_and_after_its_copy(client) -> None:
    with client.topic("t") as topic, topic.group("g") as group:
        topic.publish("a"), topic.publish("b")
        first, second = [job.id for job in group.jobs()]
        assert group.get(second).value == "b"
        with pytest.raises(errors.FailedPrecondition, match="has not read that message"):
            group.cancel(second)
        assert group.pull(0).done() and group.get(first) is None and group.pull(0).again()
        assert group.get(second).value == "b" and group.cancel(second) and not drain(group)


def test_a_group_gets_the_largest_message_that_is_accepted(client: petcd.Client) -> None:
    with client.topic("t") as topic, topic.group(200 * "g") as group:
        for size in range(50_000, 0, -50):
            with contextlib.suppress(errors.InvalidArgument):
                topic.publish(size * "x")
                break
        assert size > 40_000 and drain(group) == [size * "x"]


@pytest.mark.parametrize("page", [1, 3, 20])
def test_slow_publishes_are_read_in_the_order_of_their_positions(client, monkeypatch, page) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.topic.PAGE_MESSAGES", page)
    monkeypatch.setattr("petcd.client.blocking.recipes.copier.BATCH_CALLS", page)
    random, positions = Random(page), [client.put("other", "").revision]

    def publish(messages: int) -> None:
        for _ in range(messages):
            began = positions[-min(random.choice([1, 1, 1, 2, 9, 99]), len(positions))]
            positions.append(store(client, began, len(positions)))

    publish(40)
    with client.topic("t") as topic, topic.group("g", after=positions[10]) as group:
        messages, heard, pulled = topic.subscribe(after=positions[10]), [], []
        for _ in range(6):
            heard += islice(messages, 8)
            pulled += [group.pull(0).value for _ in range(8)]
            publish(4)
        assert [each.position for each in heard] == positions[11:59]
        assert pulled == [str(number) for number in range(11, 59)]
        assert not any(each.skipped for each in heard) and not group.counts().skipped


@pytest.mark.parametrize("reader", ["subscriber", "group", "listing"])
def test_a_replay_visits_each_message_a_few_times(client, monkeypatch, reader: str) -> None:
    for constant in ("topic.PAGE_MESSAGES", "copier.BATCH_CALLS", "group.PAGE_KEYS"):
        monkeypatch.setattr(f"petcd.client.blocking.recipes.{constant}", 2)
    position, visited, page = client.put("other", "").revision, [], MessageLog.page

    def recording(log, wanted, until):
        """A filtered read visits its whole range."""
        result = page(log, wanted, until)
        visited.append(result.count if wanted.min_create_revision else len(result))
        return result

    for number in range(100):
        position = store(client, position, number)
    with client.topic("t") as topic, topic.group("g", after=0) as group:
        monkeypatch.setattr(MessageLog, "page", recording)
        readers = {"subscriber": topic.subscribe(after=0), "group": group, "listing": group.jobs()}
        values = [each.value for each in islice(readers[reader], 100)]
    assert values == [str(number) for number in range(100)] and sum(visited) < 400
