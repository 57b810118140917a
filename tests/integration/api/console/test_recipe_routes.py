"""The console's routes for locks, queues and services, on a member and through `petcd console`."""

from base64 import b64decode, b64encode
from contextlib import ExitStack

import pytest

import petcd
from tests.support.tools.console_sessions import add_dead_job, petcd_console, post

Client = petcd.Client[str]


def encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


def ask(url: str, route: str, **fields: object) -> dict:
    status, body = post(url, f"/console/api/{route}", fields)
    assert status == 200, body
    return body


def test_only_the_keys_of_locks_and_elections_are_reported_as_locks(
    petcd_server: petcd.Server, petcd_client: Client
) -> None:
    client = petcd_client
    with ExitStack() as stack:
        for lock in (client.lock("lock"), client.semaphore("seats", 2), client.read_lock("shared")):
            stack.enter_context(lock)
        stack.enter_context(client.counter("counter")).add(1)
        queue = stack.enter_context(client.queue("queue", max_age=600))
        queue.push("running", id="a")
        queue.push("delayed", delay=300)
        assert queue.pull(timeout=30) is not None
        topic = stack.enter_context(client.topic("topic", max_age=600))
        group = stack.enter_context(topic.group("group"))
        topic.publish("1")
        assert group.pull(timeout=30) is not None
        found = ask(petcd_server.endpoint, "recipes", range_end="AA==")["recipes"]
    assert {(each["kind"], b64decode(each["name"]).decode()) for each in found} == {
        ("lock", "lock"),
        ("lock", "seats"),
        ("read-write lock", "shared"),
        ("queue", "queue"),
        ("queue", "topic/groups/group"),
    }


@pytest.mark.parametrize("name", ["queue", "topic/groups/group"])
def test_a_listing_of_large_jobs_reads_only_a_part_of_them(
    petcd_server: petcd.Server, petcd_client: Client, name: str
) -> None:
    with petcd_client.queue("queue") as queue, petcd_client.topic("topic") as topic:
        with topic.group("group"):
            pass
        for _ in range(30):
            (queue.push if name == "queue" else topic.publish)("x" * 1_000_000)
    listed = ask(petcd_server.endpoint, "jobs", queue=encoded(name), limit=100)
    assert (len(listed["jobs"]), listed["more"]) == (17, True)


def test_a_read_only_console_lists_jobs_and_writes_nothing(
    petcd_server: petcd.Server, petcd_client: Client
) -> None:
    add_dead_job(petcd_client, "mails", "job", "it has failed")
    with petcd_client.topic("topic") as topic, topic.group("group"):
        topic.publish("1")
    revision = petcd_client.put("last", "").revision
    with petcd_console(f"--endpoints={petcd_server.endpoint}", "--read-only") as url:
        for recipe in ask(url, "recipes", range_end="AA==")["recipes"]:
            ask(url, "recipe", **recipe)
        assert len(ask(url, "jobs", queue=encoded("topic/groups/group"))["jobs"]) == 1
        (job,) = ask(url, "jobs", queue=encoded("mails"), dead=True)["jobs"]
        change = {"queue": encoded("mails"), "id": job["id"], "revision": job["revision"]}
        status, body = post(url, "/console/api/change-job", change)
    assert status == 403 and "read-only" in body["message"]
    assert petcd_client.put("last", "").revision == revision + 1
