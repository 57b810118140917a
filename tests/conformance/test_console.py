"""The console in a real browser, with servers in this process."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from petcd.tools.keys import lines
from testkit.polling import wait_until
from tests.support.tools.browser import Browser

VALUE, PASSWORD = "textarea.value", "input[type=password]"
# Markup, quotes, a value that turns text around, bytes that are no text, and a long name.
HOSTILE = (
    "<img src=x onerror=alert(1)>",
    "\"'><script>alert(1)</script>/${alert(1)}",
    "/a\u202egnp.exe\nnext line",
    "/" + "long" * 200,
)


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """One for the whole file: its start takes a second."""
    session = Browser(tmp_path_factory.mktemp("browser"))
    session.resize(1440, 900)
    yield session
    session.close()


def open_console(browser: Browser, endpoint: str) -> None:
    """Open the console in a tab without state from earlier tests."""
    if browser.text("nav"):
        browser.run("sessionStorage.clear(); onbeforeunload = null")
    browser.go("about:blank")
    browser.go(f"{endpoint}/console#/keys")


@pytest.fixture
def page(browser: Browser, petcd_server: petcd.Server) -> Iterator[Browser]:
    """The console of a server without keys; what the browser complains about fails the test."""
    open_console(browser, petcd_server.endpoint)
    browser.see("live", ".state")
    yield browser
    assert browser.complaints() == []


def save(page: Browser) -> None:
    # The note of an earlier save stays for ten seconds, and would end the wait too early.
    page.run("document.querySelectorAll('.note').forEach((note) => note.remove())")
    page.click("Save")
    page.click("Write", "dialog button")
    page.see("Saved at revision", ".note")


def test_a_key_is_found_and_edited_with_a_preview_of_the_change(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["/config/app/colour"] = "red\nround"
    page.see("1 key", ".told")
    page.type("input[type=search]", "colour")
    page.see("1 match", ".told")
    page.click("/config/app/colour", ".row")
    page.click("Copy the value to the clipboard")
    page.see("Copied.", ".note")
    page.type(VALUE, "blue\nround")
    page.click("Save")
    page.see("+blue", "dialog .diff")
    page.click("Write")
    page.see("Saved at revision", ".note")
    assert petcd_client["/config/app/colour"] == "blue\nround"


def test_a_conflicting_edit_does_not_overwrite_a_concurrent_write(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["colour"] = "red"
    page.click("colour", ".row")
    page.type(VALUE, "blue")
    petcd_client["colour"] = "green"
    page.see("Another client changed this key", ".notice")
    page.click("Save")
    page.click("Write")
    page.see("Your version compared with", "dialog")
    assert petcd_client["colour"] == "green"
    page.click("Overwrite")
    page.see("Saved at revision", ".note")
    assert petcd_client["colour"] == "blue"


def test_a_discarded_edit_is_restored_to_its_own_key(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["a"] = petcd_client["b"] = "1"
    page.click("a", ".row")
    page.see("a", "h2.key")
    page.type(VALUE, "typed")
    page.click("Discard")
    page.click("b", ".row")
    page.see("b", "h2.key")
    page.click("Undo")
    page.wait(f"document.querySelector('{VALUE}')?.value === 'typed'")
    assert page.text("h2.key") == "a"


def test_an_old_value_is_restored(page: Browser, petcd_client: petcd.Client[str]) -> None:
    for value in ("first", "second", "third"):
        petcd_client["a"] = value
    page.click("a", ".row")
    page.click("History")
    page.click(f"{petcd_client.get('a').revision - 2:,}", "summary")
    page.click("Load this value into the editor")
    save(page)
    assert petcd_client["a"] == "first"


def test_a_deletion_shows_the_key_count_and_can_be_undone(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    keys = {f"old/{number}": str(number) for number in range(3)}
    for key, value in keys.items():
        petcd_client[key] = value
    page.see("3 keys", ".told")
    page.run("document.querySelector('.search select').value = 'start'")
    page.type("input[type=search]", "old/")
    page.click("Delete all keys with this prefix")
    page.click("Delete 3 keys")
    page.see("3 keys deleted", ".note")
    assert not petcd_client.range(prefix="old/").count
    page.click("Undo")
    page.see("3 keys restored", ".note")
    assert {kv.key: kv.value for kv in petcd_client.range(prefix="old/")} == keys


def test_read_only_mode_hides_editing_controls_and_persists_in_the_tab(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["a"] = "1"
    page.click("a", ".row")
    page.see("Delete", ".actions button")
    page.click("Turn on read-only mode")
    page.see("Editing controls are hidden", ".note")
    page.run("location.reload()")
    page.wait(f"document.querySelector('{VALUE}')?.readOnly")
    assert not page.run(
        "return [...document.querySelectorAll('.change')].some(e => e.checkVisibility())"
    )
    refusal = page.run(
        """return import("/console/api.js")
          .then(({ call }) => call("v3/lease/grant", { TTL: 60 }))
          .catch((error) => error.message)"""
    )
    assert refusal == "Read-only mode is on. Nothing was changed."
    page.click("Read-only")
    page.see("Delete", ".actions button")
    assert petcd_client["a"] == "1"


def test_changes_arrive_and_are_marked(page: Browser, petcd_client: petcd.Client[str]) -> None:
    petcd_client["a"] = "1"
    page.click("a", ".row")
    petcd_client["a"] = "2"
    page.see("changed", ".row .badge")
    page.wait(f"document.querySelector('{VALUE}')?.value === '2'")
    page.click("Changes", "nav a")
    page.see("created", ".changes li")
    del petcd_client["a"]
    page.see("deleted", ".changes li")


def test_changes_while_a_page_of_the_tree_is_read_count_once(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["old"] = "1"
    shown = page.run(
        """return import("/console/tree.js").then(async ({ Tree }) => {
          const tree = new Tree();
          const take = (kind, key, revision) =>
            tree.take({ kind, kv: { key, revision }, isNew: true });
          const reading = tree.begin([{ key: "", start: "\\0", end: "\\0" }]);
          take("PUT", "new", 1e6); // before the answer, which does not have it
          await reading;
          take("PUT", "old", 2); // the answer has it
          const { total } = tree;
          take("DELETE", "old", 1e6 + 1);
          return [total, tree.total, tree.rows().map((row) => row.key)];
        })"""
    )
    assert shown == [2, 1, ["new"]]


def test_the_ranges_of_a_user_stay_whatever_is_in_them(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["b/1"] = petcd_client["c2"] = "1"
    shown = page.run(
        """return import("/console/tree.js").then(async ({ Tree }) => {
          const tree = new Tree();
          const one = { key: "", start: "b/1", end: "", isSingle: true };
          const some = { key: "", start: "a", end: "d", isSingle: false };
          const take = (range, kind, key, revision) =>
            tree.take({ kind, kv: { key, revision }, isNew: kind === "PUT", range })?.key;
          await tree.begin([some, one]);
          await tree.reveal("c2");
          take(some, "PUT", "b/2", 1e6);
          take(some, "DELETE", "b/1", 1e6 + 1);
          const taken = [take(one, "DELETE", "b/1", 1e6 + 1), take(one, "PUT", "b/1", 1e6 + 2)];
          take(some, "PUT", "c1", 1e6 + 3);
          return [taken, tree.rows().map(({ key, count }) => [key, count ?? 0])];
        })"""
    )
    rows = [["", 0], ["b/", 1], ["c1", 1], ["c2", 1], ["b/1", 0]]
    assert shown == [["b/1", "b/1"], rows]


def test_no_range_misses_changes_when_the_connection_breaks_between_two(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    written = [petcd_client.put(key, "1").revision for key in ("a", "c", "a", "c")]
    seen = page.run(
        f"const before = {written[0] - 1}n;"
        """return import("/console/live.js").then(({ Live }) => new Promise((done) => {
          const live = new Live();
          const seen = [];
          live.listen((changes) => {
            if (!seen.length) {
              dispatchEvent(new PageTransitionEvent("pagehide"));
              dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }));
            }
            seen.push(...changes.map(({ kv }) => Number(kv.revision)));
            if (seen.length === 4) done(seen.sort((a, b) => a - b));
          });
          live.follow([{ start: "a", end: "b" }, { start: "c", end: "d" }], before);
          setTimeout(() => done(seen), 5000);
        }))"""
    )
    assert seen == written


def test_a_watch_closes_when_its_consumer_stops_reading(page: Browser) -> None:
    streams = page.run(
        """return import("/console/api.js").then(async ({ lines }) => {
          const request = { create_request: { key: btoa("a") } };
          const count = async () => {
            const text = await (await fetch("/metrics")).text();
            return Number(/^etcd_debugging_mvcc_watch_stream_total (.*)/m.exec(text)[1]);
          };
          const watches = [1, 2, 3].map(() => lines("v3/watch", request));
          await Promise.all(watches.map((watch) => watch.next()));
          const before = await count();
          await Promise.all(watches.map((watch) => watch.return()));
          const until = Date.now() + 20000;
          while (await count() > before - 2 && Date.now() < until);
          return [before, await count()];
        })"""
    )
    # Meanwhile, the page can open its own stream, and one of the previous test's page can close.
    before, after = streams
    assert after <= before - 2


def test_untrusted_strings_are_rendered_as_text_on_every_page(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    lease = petcd_client.lease(60, renew=False)
    for text in HOSTILE:
        petcd_client.put(text, text, lease=lease)
    petcd_client.roles.add(HOSTILE[0])
    petcd_client.users.add(HOSTILE[1], "p")
    page.see(HOSTILE[0], ".row")
    for name in ("Changes", "Cluster", "Leases", "Users", "Keys"):
        page.click(name, "nav a")
        page.see(HOSTILE[0] if name != "Cluster" else "Members", "main")
        assert page.run("return document.querySelectorAll('main img, main script').length") == 0
    page.click(HOSTILE[0], ".row")
    page.click("History")
    page.see("created at this revision")
    assert page.run("return document.querySelectorAll('main img, main script').length") == 0
    assert page.run("return document.body.scrollWidth <= innerWidth")


def test_an_export_has_the_petcd_dump_format_and_can_be_imported(
    page: Browser, petcd_client: petcd.Client[str]
) -> None:
    petcd_client.put("job", "x", lease=petcd_client.lease(60, renew=False))
    petcd_client["text"] = "ß\n"
    page.run("URL.createObjectURL = (file) => { window.file = file; return 'data:,' }")
    page.click("Files", "nav a")
    page.click("Save as a file")
    saved = str(page.wait("window.file?.text()"))
    head, lease, *pairs, end = (lines.read(text, 3) for text in saved.encode().splitlines())
    assert (type(head), type(lease), end) == (lines.Head, lines.Lease, lines.End())
    assert pairs == [lines.Pair(b"job", b"x", lease.id), lines.Pair(b"text", "ß\n".encode())]
    petcd_client.delete(prefix="")
    for text, told in ((saved[:-14], "The file is truncated"), (saved, "2 keys to create")):
        page.run(
            """const files = new DataTransfer();
            files.items.add(new File([arguments[0]], "x.jsonl"));
            document.querySelector("input[type=file]").files = files.files""",
            text,
        )
        page.click("Preview changes")
        page.see(told)
    page.click("Import", "dialog button")
    page.see("2 keys written", ".note")
    assert petcd_client.get("job").lease and petcd_client["text"] == "ß\n"


def test_a_v2_key_shows_its_v2_expiry_time(page: Browser, petcd_server: petcd.Server) -> None:
    page.run("return fetch('/v2/keys/a?ttl=50', { method: 'PUT' }).then((answer) => answer.text())")
    page.run("location.hash = '#/keys//a'")
    page.see("expires in ", ".expiry")
    assert 30 < int(page.text("[data-lease]").split()[2]) <= 50


def test_the_audit_page_shows_which_client_requested_a_key(
    browser: Browser, tmp_path: Path
) -> None:
    with petcd.Server() as server:
        port = server.port
        open_console(browser, server.endpoint)
        browser.see("live", ".state")
        browser.click("Audit", "nav a")
        browser.see("Audit logging is disabled")
    log = str(tmp_path / "log")
    with petcd.Server(port=port, audit_log=log) as server, server.client() as client:
        client[HOSTILE[0]] = client["other"] = "1"
        wait_until(lambda: '"other"' in Path(log).read_text())  # The member buffers the lines.
        browser.click("Refresh")
        browser.see("put other", "td")
        browser.type("input[placeholder=Key]", HOSTILE[0])
        browser.wait("!document.querySelector('main').innerText.includes('other')")
        browser.see(f"put {HOSTILE[0]}", "td")
        assert browser.run("return document.querySelectorAll('main img').length") == 0


@pytest.mark.petcd(users={"root": "r", "ann": "a"})
def test_a_reader_sees_only_her_keys_and_no_editing_controls(
    browser: Browser, petcd_server: petcd.Server
) -> None:
    with petcd_server.client() as root:
        root["app/a"] = root["secret"] = "1"
        root.roles.add("reader")
        root.roles.grant("reader", "read", prefix="app/")
        root.users.grant("ann", "reader")
    open_console(browser, petcd_server.endpoint)
    browser.type("input[name=username]", "ann")
    browser.type(PASSWORD, "wrong")
    browser.click("Log in", "dialog button")
    browser.see("The user name or the password is wrong.", "dialog .fault")
    browser.type(PASSWORD, "a")
    browser.click("Log in", "dialog button")
    browser.click("a", ".row:not(.branch)")
    assert not browser.text(".note")
    browser.wait(f"document.querySelector('{VALUE}')?.readOnly")
    assert "secret" not in browser.text("main")
    assert not browser.run(
        "return [...document.querySelectorAll('main .change')].some(e => e.checkVisibility())"
    )


@pytest.mark.petcd(users={"root": "r", "ann": "a"})
def test_a_new_login_shows_no_data_of_the_previous_user(
    browser: Browser, petcd_server: petcd.Server
) -> None:
    open_console(browser, petcd_server.endpoint)
    for name, password in (("root", "r"), ("ann", "a")):
        browser.type("input[name=username]", name)
        browser.type(PASSWORD, password)
        browser.click("Log in", "dialog button")
        browser.see(name, ".who")
        if name == "root":
            browser.see("live", ".state")
            browser.click("Changes", "nav a")
            with petcd_server.client() as client:
                client["secret"] = "1"
            browser.see("secret", "main li")
            browser.run("sessionStorage.setItem('token', 'gone.1')")
            browser.click("Leases", "nav a")
    browser.click("Changes", "nav a")
    browser.see("You have no permission to read keys", "main")
    assert "secret" not in browser.text("main")


def test_the_users_page_replaces_a_grant_and_rejects_an_empty_password(
    browser: Browser, petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    roles = petcd_client.roles
    roles.add("app")
    roles.grant("app", "read", "/app")
    roles.grant("app", "readwrite", prefix="/app")
    open_console(browser, petcd_server.endpoint)
    browser.click("Users", "nav a")
    browser.click("Grant a permission")
    browser.type("dialog input[type=text]", "/app")
    browser.click("Grant", "dialog button")
    browser.see("read: /app…", ".chip")
    assert [each.access for each in roles.permissions("app")] == ["read", "read"]
    browser.click("Add a user")
    browser.type("dialog input[type=text]", "ann")
    browser.click("Add", "dialog button")
    browser.see("Enter a password.", "dialog .fault")
    assert petcd_client.users.list() == []


@pytest.mark.petcd(users={"root": "r"})
def test_an_edit_resumes_after_a_login_when_its_token_expires(
    browser: Browser, petcd_server: petcd.Server
) -> None:
    with petcd_server.client() as client:
        client["a"] = "1"
    open_console(browser, petcd_server.endpoint)
    browser.type("input[name=username]", "root")
    browser.type(PASSWORD, "r")
    browser.click("Log in", "dialog button")
    browser.click("a", ".row")
    browser.type(VALUE, "2")
    browser.run("sessionStorage.setItem('token', 'gone.1')")
    browser.click("Save")
    browser.click("Write", "dialog button")
    browser.see("Your session has expired", "dialog")
    browser.type(PASSWORD, "r")
    browser.click("Log in", "dialog button")
    browser.see("Saved at revision", ".note")
    with petcd_server.client() as client:
        assert client["a"] == "2"


def test_an_edit_survives_leader_loss_and_quorum_loss(
    browser: Browser, petcd_cluster: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    petcd_client["a"] = "1"
    leader = petcd_cluster.leader()
    here, other = (name for name in petcd_cluster.members if name != leader)
    endpoint = petcd_cluster.endpoints[petcd_cluster.members.index(here)]
    open_console(browser, endpoint)
    browser.click("a", ".row")
    browser.type(VALUE, "2")
    petcd_cluster.kill(leader)
    petcd_cluster.leader()
    save(browser)
    browser.type(VALUE, "3")
    petcd_cluster.kill(other)
    browser.click("Save")
    browser.click("Write", "dialog button")
    browser.wait("document.querySelector('dialog .fault')?.checkVisibility()")
    browser.click("Cancel")
    browser.click("Cluster", "nav a")
    browser.see("linearizable reads fail", ".banner")
    petcd_cluster.restart()
    petcd_cluster.leader()
    browser.click("Keys", "nav a")
    browser.click("a", ".row")
    browser.wait(f"document.querySelector('{VALUE}')?.value === '3'")
    save(browser)
    assert petcd_client["a"] == "3"
