"""The console's pages for recipes, leases, changes and users, in a real browser."""

import base64
import json
import os
import socket
import tarfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

import petcd
from petcd.client.errors import Compacted
from tests.support.tools.browser import Browser

KUBERNETES_OBJECTS = Path(__file__).parents[1] / "support/data/kubernetes_objects.tar.xz"
"""One object of each known kind, with every field set, as protobuf and as JSON. The values are made
up by `devtools/generators/kubernetes_objects.py`, and encoded by Kubernetes' Go modules."""
LOCKS, QUEUES, SERVICES = (
    f"[aria-label='{name}']" for name in ("Locks and elections", "Queues", "Services")
)
PREFIX_FILTER = "input[aria-label='Key prefix']"
with_users = pytest.mark.petcd(users={"root": "r", "ann": "a"})


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    session = Browser(tmp_path_factory.mktemp("browser"))
    session.resize(1440, 900)
    yield session
    session.close()


@pytest.fixture
def page(browser: Browser, petcd_server: petcd.Server) -> Iterator[Browser]:
    """The browser, which leaves the console after the test. A script error fails the test."""
    yield browser
    complaints = browser.complaints()
    browser.run("if (location.host) sessionStorage.clear()")
    browser.go("about:blank")
    assert complaints == []


def visit(page: Browser, server: petcd.Server, name: str, user: str = "") -> None:
    """Open a page of the console. A user's password is the first letter of the name."""
    page.go(f"{server.endpoint}/console/#/{name}")
    if user:
        page.type("input[name=username]", user)
        page.type("input[type=password]", user[0])
        page.click("Log in", "dialog button")
        page.see(user, ".who")
    page.wait("document.querySelector('main h1, main .keys')")


def visit_changes(page: Browser, server: petcd.Server, user: str = "") -> None:
    visit(page, server, "watch", user)
    page.see("Nothing has changed", ".changes li")


def texts(page: Browser, selector: str) -> list[str]:
    """The text of each visible element, on one line."""
    found = page.run(
        "return [...document.querySelectorAll(arguments[0])]"
        ".filter((each) => each.checkVisibility()).map((each) => each.innerText)",
        selector,
    )
    return [" ".join(text.split()) for text in found]


def put_many(client: petcd.Client[str], keys: list[str]) -> None:
    for start in range(0, len(keys), 125):
        client.transaction(then=[petcd.Put(key, "") for key in keys[start : start + 125]])


def join(client: petcd.Client[str], name: str, ttl: int = 600, value: str = "") -> str:
    """Join a lock's queue as etcd's clients do. Returns the lease ID in hexadecimal."""
    lease = client.lease(ttl, renew=False)
    client.put(f"{name}/{lease.id:x}", value, lease=lease)
    return f"{lease.id:x}"


def grant(server: petcd.Server, **prefixes: str) -> None:
    """Give ann a role with the permissions `read=PREFIX` or `readwrite=PREFIX`."""
    with server.client() as root:
        root.roles.add("app")
        for kind, prefix in prefixes.items():
            root.roles.grant("app", kind, prefix=prefix)
        root.users.grant("ann", "app")


# -- locks, queues, services and leases ------------------------------------------------------------


@pytest.mark.slow
def test_locks_are_complete_and_right_with_more_than_200_leases(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    waiter = petcd_client.lease(300, renew=False)  # listed first, by ID and by expiry
    for _ in range(205):
        petcd_client.lease(600, renew=False)
    holder, last = join(petcd_client, "deploy", 900, "host-1"), join(petcd_client, "other", 900)
    since = petcd_client.get(f"deploy/{holder}").revision
    petcd_client.put(f"deploy/{waiter.id:x}", "", lease=waiter)
    petcd_client["users/1234"] = "not a waiter"
    visit(page, petcd_server, "recipes")
    page.see("other", f"{LOCKS} tr")
    assert texts(page, f"{LOCKS} tbody td:not(.end)") == [
        *("deploy", f"{holder} host-1", str(since), f"1 {waiter.id:x}"),
        *("other", last, str(since + 1), "0"),
    ]
    page.click("Leases", "nav a")
    page.see("Showing 100 of 208")
    page.click("Show more")
    page.see("Showing 200 of 208")
    page.type("input[type=search]", last)
    page.see(f"other/{last}", "tr")


def test_locks_among_many_keys_and_the_revocation_of_a_holder(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    put_many(petcd_client, ["blocked/note", *(f"data/{number}" for number in range(1000))])
    join(petcd_client, "blocked")
    sides = ("read", "read", "write", "read")
    first, second, writer, late = (join(petcd_client, f"db/{side}") for side in sides)
    holder, waiter = join(petcd_client, "x/writers"), join(petcd_client, "x/writers")
    visit(page, petcd_server, "recipes")
    page.see("This key is not a waiter", f"{LOCKS} .holders")
    assert texts(page, f"{LOCKS} .holders")[1:] == [f"read/{first} read/{second}", holder]
    assert texts(page, f"{LOCKS} .waiters")[1] == f"2 write/{writer} read/{late}"
    page.click("Revoke the holder's lease")
    page.see(f"x/writers/{holder}", "dialog")
    page.click("Revoke", "dialog button")
    page.see(waiter, f"{LOCKS} .holders")
    with petcd_client.lock("named", ttl=300):
        page.click("Refresh")
        page.see(f"{socket.gethostname()}:{os.getpid()}", f"{LOCKS} .holders")


def test_queues_without_workers_and_services_beyond_the_first_thousand_keys(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    put_many(petcd_client, [f"idle/jobs/100/{number:016x}" for number in range(600)])
    put_many(petcd_client, [f"services/a/{number}" for number in range(1001)])
    petcd_client[f"failed/dead/100/{1:016x}"] = "job"
    petcd_client["services/go/unix:///a"] = '{"Op":0,"Addr":"unix:///a"}'
    petcd_client["team/services/web/a:1"] = '{"Op":0,"Addr":"a:1"}'
    registry, queue = petcd_client.registry(), petcd_client.queue("mails", ttl=600)
    with registry.register("web", "10.0.0.7:80", ttl=600, metadata={"weight": 2}), queue:
        for job in range(3):
            queue.push(f"job {job}")
        assert queue.pull(timeout=30) is not None
        queue.push("later", delay=600)
        petcd_client.put("mails/claims/005/of-an-expired-job", "", ttl=600)
        with (
            petcd_client.topic("news", ttl=600, max_messages=3) as topic,
            topic.group("g") as group,
            topic.group("groups/x"),
        ):
            for number in range(5):
                topic.publish(str(number))
            assert group.counts() == petcd.JobCounts(3, 0, 0, 0, skipped=2)
        visit(page, petcd_server, "recipes")
        page.see("mails", f"{QUEUES} tr")
        assert texts(page, f"{QUEUES} tbody tr") == [
            "failed 0 0 0 1 - -",
            "idle 600 0 0 0 - -",
            "mails 2 1 1 0 - -",
            "news/groups/g 3 0 0 0 3 2",
            "news/groups/groups/x 3 0 0 0 3 2",
        ]
        assert texts(page, f"{SERVICES} tbody tr") == [
            "go 1 unix:///a",
            'web 1 10.0.0.7:80 {"weight":2}',
            "team/services/web 1 a:1",
        ]
        page.see("No lock is held", LOCKS)
        page.type("input[type=search]", "mail")
        page.see("No name matches", SERVICES)


# -- changes ---------------------------------------------------------------------------------------


def test_changes_are_filtered_before_the_limit(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    visit_changes(page, petcd_server)
    petcd_client["rare/a"] = "1"
    del petcd_client["rare/a"]
    for batch in range(30):
        put_many(petcd_client, [f"noise/{batch}/{number}" for number in range(20)])
    page.see("102 older changes are not listed", ".changes li")
    page.type("main select", "deletions", clear=False)
    page.see("deleted", ".changes li")
    page.type(PREFIX_FILTER, "rare/")
    page.run(
        "const s = document.querySelector('main select');"
        "s.value = ''; s.dispatchEvent(new Event('change'))"
    )
    petcd_client["rare/b"] = "2"
    page.wait("document.querySelectorAll('.changes li').length === 3")
    assert texts(page, ".changes .badge") == ["created", "deleted", "created"]
    page.type(PREFIX_FILTER, "nothing/")
    page.see("No change matches the filter", ".changes li")
    page.click("Clear")
    page.type(PREFIX_FILTER, "rare/")
    petcd_client["rare/c"] = "3"
    page.see("rare/c", ".changes li")
    assert texts(page, ".changes code") == ["rare/c"]


def test_changes_during_a_pause_and_a_large_deletion_are_listed(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    put_many(petcd_client, [f"big/{number}" for number in range(10_000)])
    visit_changes(page, petcd_server)
    page.click("Pause")
    petcd_client["meanwhile"] = "1"
    page.see("1 new change will be listed")
    assert "meanwhile" not in page.text(".changes")
    page.click("Resume")
    page.see("meanwhile", ".changes li")
    petcd_client.delete(prefix="big/")
    petcd_client["afterwards"] = "1"
    page.see("afterwards", ".changes li")
    assert texts(page, ".changes summary")[0].endswith("deleted 10,000 keys big/…")
    assert not texts(page, ".changes .gap")


@pytest.mark.slow
def test_every_gap_in_the_changes_is_marked(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    visit_changes(page, petcd_server)
    page.run("dispatchEvent(new PageTransitionEvent('pagehide'))")
    first, _, last = (petcd_client.put("a", str(number)).revision for number in range(3))
    petcd_client.compact(last)
    page.run("dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }))")
    page.see(f"from revision {first} to {last} may be missing", ".changes .gap")
    assert "Nothing has changed" not in page.text(".changes")

    page.run("const now = Date.now(); Date.now = () => now")  # all events arrive in one second
    written = 0
    while "skipped because" not in page.text(".changes"):
        put_many(petcd_client, [f"flood/{number}" for number in range(125)])
        petcd_client["quiet/key"] = "1"
        written += 1
        assert written < 500
        time.sleep(0.1 if written > 25 else 0)
    page.type(PREFIX_FILTER, "quiet/")
    page.wait("document.querySelectorAll('.changes .badge').length === arguments[0]", written)


# -- users and permissions -------------------------------------------------------------------------


@with_users
def test_a_user_without_roles_is_told_so(page: Browser, petcd_server: petcd.Server) -> None:
    visit(page, petcd_server, "watch", "ann")
    page.see("no readable keys", ".state")
    page.see("Ask an administrator for a role", "main")


@with_users
def test_a_role_with_only_the_keys_of_a_group_sees_its_lag(
    page: Browser, petcd_server: petcd.Server
) -> None:
    grant(petcd_server, read="t/groups/g/", readwrite="t/messages/")
    with petcd_server.client() as root, root.topic("t") as topic, topic.group("g"):
        root.roles.grant("app", "read", prefix="t/writers/")
        topic.publish("unread")
        # A consumer without permission for the topic's counter stores this progress.
        root["t/groups/g/writers/progress"] = f"{root['t/groups/g/position']} ? 2"
        visit(page, petcd_server, "recipes", "ann")
        page.see("t/groups/g", f"{QUEUES} tr")
        assert texts(page, f"{QUEUES} tbody tr") == ["t/groups/g 1 0 0 0 1 2"]


@with_users
def test_a_restricted_user_is_offered_only_what_she_may_do(
    page: Browser, petcd_server: petcd.Server
) -> None:
    grant(petcd_server, read="app/", readwrite="app/own/")
    with petcd_server.client() as root:
        for name in ("app/own/lock", "app/shared", "secret"):
            join(root, name)
        visit_changes(page, petcd_server, "ann")
        root["app/own/once"] = root["app/own/end"] = "1"
        page.see("app/own/end", ".changes li")
        assert texts(page, ".changes code") == ["app/own/end", "app/own/once"]
        page.click("Recipes", "nav a")
        page.see("app/shared", f"{LOCKS} tr")
        assert texts(page, f"{LOCKS} td b") == ["app/own/lock", "app/shared"]
        assert texts(page, f"{LOCKS} td.end") == ["Revoke the holder's lease", ""]
        page.click("Leases", "nav a")
        page.see("you need read permission for every key")
        page.click("Users", "nav a")
        page.see("read and write: app/own/", ".chip")
        assert texts(page, "main button") == []
        page.click("Cluster", "nav a")
        page.see("Leader", "td")
        assert texts(page, "main button") == []
        assert "Audit" not in texts(page, "nav a")
        page.run("location.hash = '#/audit'")
        page.see("Only users with the root role can read the audit log")
        assert not page.text(".note")

        root.roles.revoke("app", prefix="app/")
        page.click("Changes", "nav a")
        page.run("dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }))")
        page.see("because your permissions changed", ".changes .gap")
        page.see("live", ".state")


@with_users
def test_revoking_a_role_or_a_permission_asks_first(
    page: Browser, petcd_server: petcd.Server
) -> None:
    grant(petcd_server, read="app/")
    visit(page, petcd_server, "users", "root")
    with petcd_server.client() as root:
        page.click("Revoke: read: app/")
        page.see("1 user has this role", "dialog")
        page.click("Cancel")
        page.click("Revoke: app")
        page.see("Revoke the role app from ann?", "dialog")
        assert list(root.users.roles("ann")) == ["app"]
        page.click("Revoke", "dialog button")
        page.see("no roles", "td")
        assert not root.users.roles("ann")
        page.see("read: app/", ".chip")


# -- compaction, focus and Kubernetes objects ------------------------------------------------------


def test_compaction_keeps_recent_history_by_default(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    revisions = [petcd_client.put("a", str(number)).revision for number in range(5)]
    visit(page, petcd_server, "cluster")
    page.see("Leader", "td")
    page.click("Compact history")
    page.wait("document.querySelector('dialog input')?.value === '1000'")
    page.type("dialog input", str(revisions[-1]))
    page.click("Compact", "dialog button")
    page.see("There is nothing to discard", "dialog .fault")
    page.type("dialog input", "0")
    page.see("All history will be discarded", "dialog")
    page.type("dialog input", "2")
    page.click("Compact", "dialog button")
    page.see("History compacted", ".note")
    assert petcd_client.get("a", revision=revisions[-3]).value == "2"
    with pytest.raises(Compacted):
        petcd_client.get("a", revision=revisions[-4])


def test_the_focus_stays_on_its_control_and_never_moves_to_another_row(
    page: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    first, second, _ = (join(petcd_client, name) for name in "abc")
    visit(page, petcd_server, "leases")
    page.see(f"b/{second}", "tr")
    page.run("document.querySelectorAll('td button')[1].focus()")
    focused = "return document.activeElement.closest('tr')?.cells[0].innerText ?? null"

    def refresh_without(lease: str) -> None:
        page.run(
            "return fetch('/v3/lease/revoke', { method: 'POST', body: arguments[0] })"
            ".then(() => document.querySelector('main header button').click())",
            json.dumps({"ID": str(int(lease, 16))}),
        )
        page.wait("!document.querySelector('main').innerText.includes(arguments[0])", lease)

    refresh_without(first)
    assert page.run(focused) == second
    refresh_without(second)
    assert page.run(focused) is None
    page.press("Tab")
    assert page.run(focused) is not None


def encoded(*fields: tuple[int, bytes | int]) -> bytes:
    """A protobuf message with short values and small integers."""
    return b"".join(
        bytes(
            [number << 3, value]
            if isinstance(value, int)
            else [number << 3 | 2, len(value), *value]
        )
        for number, value in fields
    )


def test_kubernetes_objects_show_the_fields_of_their_json_form(
    page: Browser, petcd_server: petcd.Server
) -> None:
    with tarfile.open(KUBERNETES_OBJECTS) as archive:
        files = {each.name: archive.extractfile(each).read() for each in archive}
    objects = {name.removesuffix(".pb"): data for name, data in files.items() if ".pb" in name}
    with petcd.Client(petcd_server.endpoint, codec=petcd.BYTES) as client:
        client.put("service", objects["Service"])
    visit(page, petcd_server, "keys/service")
    page.wait("document.querySelector('textarea.value')?.value.includes('clusterIP: text-')")

    def describe(data: bytes) -> str:
        script = (
            "return import('/console/kubernetes.js').then((m) => m.describe(atob(arguments[0])))"
        )
        return str(page.run(script, base64.b64encode(data).decode()))

    assert len(objects) == 39
    for name, data in objects.items():
        assert yaml.safe_load(describe(data)) == json.loads(files[f"{name}.json"]), name

    def stored(kind: bytes, *fields: tuple[int, bytes | int]) -> bytes:
        return b"k8s\0" + encoded((1, encoded((1, b"v1"), (2, kind))), (2, encoded(*fields)))

    metadata = (1, encoded((1, b"app"), (2, b""), (7, 0)))  # unset fields are stored as zero
    values = {"file": "a: 1\n  b\n", "yes": "true", "turned": "a\u202eb"}
    data = [(2, encoded((1, key.encode()), (2, text.encode()))) for key, text in values.items()]
    text = describe(stored(b"ConfigMap", metadata, *data, (4, 0), (15, b"newer")))
    known = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}}
    assert yaml.safe_load(text) == {**known, "data": values, "immutable": False, 15: "newer"}
    assert "file: |" in text and "\u202e" not in text
    other = yaml.safe_load(describe(stored(b"Other", metadata, (2, encoded((1, 3))))))
    assert other == {**known, "kind": "Other", 2: {1: 3}}
    assert describe(objects["Pod"][:100]).startswith("6b 38 73 00")
