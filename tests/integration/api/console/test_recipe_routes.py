"""The console's routes for locks, queues and services, on a member and through `petcd console`."""

import asyncio
import json
from base64 import b64decode, b64encode
from contextlib import ExitStack
from pathlib import Path

import pytest

import petcd
from petcd.client.aio.recipes.inventory import Inventory
from tests.support.tools.console_sessions import add_dead_job, petcd_console, post

pytestmark = pytest.mark.wheel_only  # the routes pass plain objects to compiled handlers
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


@pytest.mark.parametrize("revive", [False, True])
def test_a_job_that_takes_the_id_during_a_change_is_left_alone(
    petcd_server: petcd.Server, petcd_client: Client, monkeypatch: pytest.MonkeyPatch, revive: bool
) -> None:
    url, get = petcd_server.endpoint, Inventory.get
    add_dead_job(petcd_client, "mails", "job", "first")
    (job,) = ask(url, "jobs", queue=encoded("mails"), dead=True)["jobs"]
    with petcd_client.queue("mails") as queue:

        async def get_and_replace(inventory: Inventory[bytes], id: str) -> object:
            found = await get(inventory, id)
            await asyncio.to_thread(queue.cancel, id)
            await asyncio.to_thread(add_dead_job, petcd_client, "mails", id, "second")
            return found

        monkeypatch.setattr(Inventory, "get", get_and_replace)
        change = {"queue": encoded("mails"), "id": job["id"], "revision": job["revision"]}
        assert not ask(url, "change-job", **change, revive=revive).get("succeeded")
        assert [each.state for each in queue.jobs() if "second" in each.last_error] == ["dead"]


def test_a_groups_jobs_are_canceled_and_its_unread_messages_are_kept(
    petcd_server: petcd.Server, petcd_client: Client
) -> None:
    url, name = petcd_server.endpoint, encoded("topic/groups/group")
    with petcd_client.topic("topic") as topic, topic.group("group") as group:
        topic.publish("delayed")
        assert group.pull(timeout=30).again(300)
        topic.publish("unread")
        outcomes = [
            ask(url, "change-job", queue=name, id=job["id"], revision=job["revision"])
            for job in ask(url, "jobs", queue=name)["jobs"]
        ]
        assert outcomes == [{"succeeded": True}, {}]
        assert [job.value for job in group.jobs()] == ["unread"]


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


def test_a_member_acts_with_the_callers_permissions_and_audits_the_change(tmp_path: Path) -> None:
    log, users = tmp_path / "log", {"root": "r", "ann": "a"}
    with petcd.Server(users=users, audit_log=str(log)) as server, server.client() as root:
        root.roles.add("app")
        root.roles.grant("app", "readwrite", prefix="own/")
        root.roles.grant("app", "read", prefix="shown/")
        root.users.grant("ann", "app")
        login = {"name": "ann", "password": "a"}
        token = post(server.endpoint, "/v3/auth/authenticate", login)[1]["token"]
        statuses = {}
        for name in ("own", "shown", "hidden"):
            add_dead_job(root, name, "job", "it has failed")
            queue, revision = {"queue": encoded(name)}, root.queue(name).get("job").pair.revision
            change = queue | {"id": encoded("job"), "revision": revision}
            statuses[name] = [
                post(server.endpoint, f"/console/api/{route}", body, token)[0]
                for route, body in (("jobs", queue), ("change-job", change))
            ]
        assert statuses == {"own": [200, 200], "shown": [200, 403], "hidden": [403, 403]}
        assert [each.name for each in root.queues()] == ["hidden", "shown"]
    lines = [line for line in log.read_text().splitlines() if '"own/dead/' in line]
    assert json.loads(lines[-1])["user"] == "ann"
