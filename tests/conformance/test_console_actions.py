"""The console's dialogs do what they show, once, and report what the server did."""

import base64
import hashlib
import json

import pytest

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.tools.console_actions import Console
from tests.support.tools.console_actions import console as console
from tests.support.tools.console_keys import Client, choose, stored
from tests.support.tools.console_keys import browser as browser

VALUE, FAULT = "textarea.value", "dialog .fault"
PUT, DELETE = "request_put", "request_delete_range"
SAVED = "Saved at revision {revision}."
NOT_THERE = "The cluster does not show the change so far."
UNKNOWN = "It is unknown whether the change was applied."
with_users = pytest.mark.petcd(users={"root": "r", "ann": "a"})


@pytest.fixture
def ui(console: Console, petcd_server: petcd.Server) -> Console:
    console.open(petcd_server.endpoint)
    return console


def edit(ui: Console, key: str, text: str) -> None:
    ui.show_key(key)
    ui.page.type(VALUE, text)


def wait_for_editor(ui: Console, text: str) -> None:
    ui.page.wait(f"document.querySelector('{VALUE}')?.value === arguments[0]", text)


def delete_all(ui: Console, prefix: str, count: int) -> None:
    choose(ui.page, ".search select", "start")
    ui.page.type("input[type=search]", prefix)
    ui.page.wait("document.querySelector('.folder code')?.textContent === arguments[0]", prefix)
    ui.click("Delete all", ".folder button")
    ui.click("Delete {number}", "dialog button", number=ui.keys(count))


# -- an action is a value --------------------------------------------------------------------------


def test_a_dialog_writes_what_it_shows_whatever_the_page_does(
    ui: Console, petcd_client: Client
) -> None:
    petcd_client["one"] = petcd_client["two"] = "a: 1\nb: 1\n"
    ui.show_key("one")
    edit(ui, "two", "a: 2\nb: 1\n")
    ui.click("Save…")
    ui.page.see("two", "dialog code")
    ui.page.run("history.back()")
    ui.page.see("one", "h2.key")
    ui.answer("Write")
    ui.wait_for_no_dialog()
    ui.see(SAVED, ".note", revision=petcd_client.get("two").revision)
    assert (petcd_client["one"], petcd_client["two"]) == ("a: 1\nb: 1\n", "a: 2\nb: 1\n")

    edit(ui, "one", "a: 3\nb: 1\n")
    ui.page.run(
        """armed.push(["check-yaml", "hold the request"]);
        const save = new KeyboardEvent("keydown", { key: "s", ctrlKey: true });
        for (const _ of [1, 2]) document.querySelector("textarea.value").dispatchEvent(save)"""
    )
    ui.page.type(VALUE, "c: [", clear=False)
    ui.release()
    ui.answer("Write")
    ui.wait_for_no_dialog()
    assert petcd_client["one"] == "a: 3\nb: 1\n"
    wait_for_editor(ui, "a: 3\nb: 1\nc: [")
    assert not ui.page.run("return document.querySelector('.pane .notice').checkVisibility()")
    ui.show_key("two")
    assert ui.page.run("return document.querySelector('.editor .primary').disabled")


def test_a_name_keeps_its_bytes_when_its_folder_changes(ui: Console, petcd_client: Client) -> None:
    for path, name in (
        ("x%e2%80%8c%5cn", b"x\xe2\x80\x8c\\n"),
        ("%ff%0a", b"\xff\n"),
        ("%5cn", b"\\n"),
    ):
        petcd_client.put(b"old/" + name, "1")
        ui.show_key(f"old/{path}")
        ui.page.see("old/", "h2.key")
        ui.click("Rename", ".actions button")
        ui.page.wait("document.querySelector('dialog input')")
        ui.page.run("document.querySelector('dialog input').setRangeText('新', 0, 3)")
        ui.answer("Rename")
        ui.page.see("新/" if b"\xff" not in name else "\\xe6", "h2.key")
        assert list(stored(petcd_client)) == ["新/".encode() + name]
        petcd_client.delete(prefix="")


def test_unsaved_edits_are_replaced_only_after_a_question(
    ui: Console, petcd_client: Client
) -> None:
    first = petcd_client.put("a", "first").revision
    petcd_client["a"] = "second"
    edit(ui, "a", "typed")
    ui.click("History")
    ui.page.click(f"{first:,}", "summary")
    ui.click("Load this value into the editor")
    ui.see("Replace your unsaved edits?")
    ui.answer("Cancel")
    ui.click("Value", "[role=tab]")
    ui.click("Set TTL")
    ui.answer("Set", ttl="600")
    ui.click("Rename", ".actions button")
    ui.answer("Rename and keep my edits", key="b")
    ui.page.see("b", "h2.key")
    wait_for_editor(ui, "typed")
    assert petcd_client["b"] == "second"
    ui.click("Save…")
    ui.answer("Write")
    ui.wait_for_no_dialog()
    assert petcd_client["b"] == "typed" and petcd_client.get("b").lease


def test_an_invalid_ttl_or_a_refused_key_changes_nothing(ui: Console, petcd_client: Client) -> None:
    lease = petcd_client.lease(600, renew=False)
    petcd_client.put("a", "1", lease=lease)
    ui.show_key("a")
    ui.click("Set TTL")
    for text in "-30", "1.5", "0", "10m", "9000000001":
        ui.answer("Set", ttl=text)
        ui.page.see("9,000,000,000", FAULT)
    ui.answer("Cancel")
    ui.click("New key")
    ui.answer("Create", key="a", ttl="600")
    ui.see("This key already exists. Choose another name, or edit the existing key.", FAULT)
    ui.arm(PUT, "hold the request")
    ui.answer("Create", key="b")
    ui.wait_for_hold()
    petcd_client["b"] = "theirs"
    ui.release()
    ui.see("This key already exists. Choose another name, or edit the existing key.", FAULT)
    assert stored(petcd_client) == {b"a": (b"1", lease.id), b"b": (b"theirs", 0)}
    assert list(petcd_client.leases.list()) == [lease.id]


def test_an_action_runs_once_and_cannot_be_canceled_while_it_runs(
    ui: Console, petcd_client: Client
) -> None:
    petcd_client["a"] = "1"
    ui.show_key("a")
    ui.page.run("for (const _ of [1, 2]) document.querySelector('.actions .danger').click()")
    ui.page.wait("document.querySelector('dialog')")
    ui.page.run(
        """const second = new MouseEvent("click", { detail: 2, bubbles: true });
        document.querySelector("dialog .danger").dispatchEvent(second)"""
    )
    ui.arm(DELETE, "hold the request")
    ui.click("Delete {number}", "dialog button", number=ui.keys(1))
    ui.wait_for_hold()
    ui.page.press("Escape", "Escape", "Escape", "Enter")
    ui.page.wait("document.querySelectorAll('dialog[open]').length === 1")
    assert ui.page.run("return document.querySelectorAll('dialog button:enabled').length") == 0
    ui.release()
    ui.see("{number} deleted.", ".note", number=ui.keys(1))
    ui.wait_for_no_dialog()
    assert ui.count_sent(DELETE) == 1


# -- lost responses --------------------------------------------------------------------------------


def test_a_write_is_found_after_a_lost_response_and_later_writes(
    ui: Console, petcd_client: Client
) -> None:
    petcd_client["a"] = "1"
    edit(ui, "a", "mine")
    ui.click("Save…")
    ui.arm(PUT, "hold and lose the response")
    ui.answer("Write")
    ui.wait_for_hold()
    revision = petcd_client.get("a").revision
    for number in range(5):
        petcd_client["a"] = f"theirs {number}"
    ui.release()
    ui.see(SAVED, ".note", revision=revision)
    wait_for_editor(ui, "theirs 4")

    ui.click("New key")
    ui.arm("lease/grant", "lose the response")
    ui.answer("Create", key="b", ttl="600")
    ui.see(NOT_THERE, FAULT)
    assert ui.page.run("return document.querySelector('dialog input').matches(':disabled')")
    ui.arm(PUT, "lose the response")
    ui.answer("Try again")
    ui.page.see("b", "h2.key")
    assert list(petcd_client.leases.list()) == [petcd_client.get("b").lease]

    ui.click("Rename", ".actions button")
    ui.arm(PUT, "lose the response")
    ui.answer("Rename", key="c")
    ui.page.see("c", "h2.key")
    assert list(stored(petcd_client)) == [b"a", b"c"] and ui.count_sent(PUT) == 3


def test_a_write_is_confirmed_after_its_member_has_restarted(console: Console) -> None:
    with petcd.Server() as server, server.client() as client:
        client["a"] = "1"
        console.open(server.endpoint)
        edit(console, "a", "2")
        console.click("Save…")
        console.arm(PUT, "hold and lose the response")
        console.answer("Write")
        console.wait_for_hold()
        server.kill()
        console.release()
        console.see(UNKNOWN, FAULT)
        server.restart()
        console.answer("Try again")
        console.see(SAVED, ".note", revision=client.get("a").revision)
        assert (client.get("a").version, console.count_sent(PUT)) == (2, 1)


@pytest.mark.parametrize("fault", ["lose the connection", "delay the request"])
def test_an_unconfirmed_deletion_gets_its_true_count_and_a_lasting_undo(
    ui: Console, petcd_client: Client, fault: str
) -> None:
    keys = {f"d/{number}": "v" for number in range(3)}
    for key in keys:
        petcd_client[key] = "v"
    ui.arm(DELETE, fault)
    delete_all(ui, "d/", 3)
    ui.see(UNKNOWN if fault == "lose the connection" else NOT_THERE, FAULT)
    ui.page.run("window.isOffline = false; window.release?.()")
    wait_until(lambda: not stored(petcd_client))
    petcd_client["d/later"] = "theirs"
    ui.page.run(
        """const later = setTimeout;
        window.setTimeout = (work, ms) => later(work, ms >= 5000 ? 0 : ms)"""
    )
    if fault == "lose the connection":
        ui.answer("Try again")
    else:
        ui.answer("Close")
        ui.click("Check again")
    ui.see("{number} deleted.", ".note", number=ui.keys(3))
    ui.arm(PUT, "lose the response")
    ui.click("Undo")
    ui.wait_for_no_dialog()
    assert {kv.key: kv.value for kv in petcd_client.range(prefix="")} == keys | {
        "d/later": "theirs"
    }


# -- streams and files -----------------------------------------------------------------------------


def test_only_a_complete_snapshot_or_export_is_saved(ui: Console, petcd_client: Client) -> None:
    petcd_client["a"] = petcd_client["b"] = "1"
    ui.arm('"limit":500', '(text) => text.replace(/,\\{"key":"Yg==.*\\].*/, \'],"count":"1"}\')')
    ui.click("Export", ".folder button")
    ui.see("No file was saved.", ".note")
    ui.click("Cluster", "nav a")
    cut = "The connection closed before the response was complete."
    for change, error in (
        ("(text) => text.slice(0, -20)", cut),
        ("(text) => text.replace(/.*\\n$/, '')", cut),
        ("(text) => text.replace('AAAAAAAA', 'AAAABAAA')", "The snapshot's SHA-256 is wrong."),
    ):
        ui.page.run("document.querySelectorAll('.note').forEach((note) => note.remove())")
        ui.arm("snapshot", change)
        ui.click("Download a snapshot")
        ui.see(error, ".note")
    assert ui.page.run("return files.length") == 0
    ui.click("Download a snapshot")
    encoded = ui.page.wait("files[0]?.bytes().then((bytes) => bytes.toBase64())")
    snapshot = base64.b64decode(str(encoded))
    assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]


def test_a_member_that_stops_during_a_snapshot_leaves_no_file(console: Console) -> None:
    with petcd.Server() as server:
        with server.client() as client:
            for number in range(20):  # more than the sockets can buffer
                client[f"k{number}"] = "x" * 1_000_000
        console.open(server.endpoint, "cluster")
        console.arm("snapshot", "hold the body")
        console.click("Download a snapshot")
        console.wait_for_hold()
    console.release()
    console.see("No snapshot was saved.", ".note")
    assert console.page.run("return files.length") == 0


def test_an_object_with_the_fields_of_a_dump_is_imported(ui: Console, petcd_client: Client) -> None:
    ui.click("Files", "nav a")
    for values in {"key": "a", "secret": "s"}, {"dump": "daily", "api": "v1"}:
        ui.page.wait("document.querySelector('input[type=file]')")
        ui.page.run(
            """const files = new DataTransfer();
            files.items.add(new File([arguments[0]], "x.json"));
            document.querySelector("input[type=file]").files = files.files""",
            json.dumps(values),
        )
        ui.click("Preview changes")
        ui.answer("Import")
        ui.wait_for_no_dialog()
        assert {key: petcd_client[key] for key in values} == values


# -- users -----------------------------------------------------------------------------------------


def test_a_user_needs_a_name_and_a_password_typed_twice(ui: Console, petcd_client: Client) -> None:
    ui.click("Users", "nav a")
    ui.click("Add a user")
    name = "long" * 100
    for text, fields, error in (
        (" ", {}, "Enter a name."),
        (name, {"password": " "}, "Enter a password."),
        (name, {"password": "secret", "repeated": "secert"}, "The two passwords differ."),
    ):
        ui.page.run("document.querySelector('dialog input').value = arguments[0]", text)
        ui.answer("Add", **fields)
        ui.see(error, FAULT)
    assert petcd_client.users.list() == []
    ui.arm("user/add", "lose the response")
    ui.answer("Add", repeated="secret")
    ui.page.see(name, "td")
    overflowing = "[...document.querySelectorAll('main, .scroll')]"
    assert not ui.page.run(f"return {overflowing}.some((e) => e.scrollWidth > e.clientWidth)")
    # The server's error for an empty name is also its error for a missing login.
    script = """return import("/console/api.js").then(({ call }) =>
      call("v3/auth/user/add", { name: "", password: "x" })).catch((error) => error.message)"""
    assert ui.page.run(script) == ui.t("Enter a name.")


@with_users
def test_root_cannot_be_locked_out(console: Console, petcd_server: petcd.Server) -> None:
    console.open(petcd_server.endpoint, "users", "root")
    console.click("Password")
    console.page.see("root", "dialog h2")
    console.page.press("Enter")
    console.see("Enter a password.", FAULT)
    console.answer("Cancel")
    console.click("Delete", ".users section:nth-of-type(2) button")
    console.see("root cannot be deleted now")
    assert console.page.run("return document.querySelectorAll('dialog button').length") == 1
    console.answer("Close")
    console.click("Cluster", "nav a")
    console.page.wait("document.querySelector('.members td')")
    console.page.run(
        "sessionStorage.token = 'expired.1'; document.querySelector('.actions .admin').click()"
    )
    console.answer("Log in", password="wrong")
    console.see("The user name or the password is wrong.", FAULT)
    console.answer("Log in", password="r")
    console.page.wait("files.length")  # The download continues after the login.


@with_users
def test_a_user_who_can_only_write_is_told_why(
    console: Console, petcd_server: petcd.Server
) -> None:
    with petcd_server.client() as root:
        root.roles.add("writer")
        root.roles.grant("writer", "write", prefix="in/")
        root.users.grant("ann", "writer")
    console.open(petcd_server.endpoint, user="ann")
    console.click("New key")
    console.answer("Create", key="in/a")
    console.page.see("etcdctl put", FAULT)
    # A key's name in an error must not decide what the error means.
    script = """return import("/console/errors.js").then(({ serverError, LoginError }) =>
      serverError({ code: 8, text: arguments[0], status: 429, isAnonymous: true }))
      .then((error) => [error.constructor.name, error.kind])"""
    text = 'petcd: prefix "invalid auth token" would exceed its limit'
    assert console.page.run(script, text) == ["ApiError", ""]


# -- members ---------------------------------------------------------------------------------------


def test_a_voter_that_costs_the_quorum_is_added_only_by_the_last_confirmation(
    console: Console, tmp_path
) -> None:
    own, peer, new_client, new_peer = (f"http://127.0.0.1:{free_port()}" for _ in range(4))
    urls = dict.fromkeys(("listen_client_urls", "advertise_client_urls"), own)
    urls |= dict.fromkeys(("listen_peer_urls", "initial_advertise_peer_urls"), peer)
    with petcd.Server(process=False, data_dir=tmp_path, **urls) as server:
        console.open(server.endpoint, "cluster")
        for answer in "Cancel", "Add the voter":
            assert console.count_sent("member/add") == 0
            console.click("Add a member")
            choose(console.page, "dialog select", "voter")
            console.answer("Continue", name="m2", client=new_client, peer=new_peer)
            console.see(
                "Quorum would require {needed} of {voters} voters.", FAULT, needed=2, voters=2
            )
            command = console.page.text("dialog pre")
            if answer != "Cancel":
                console.arm("member/add", "lose the response")
            console.answer(answer)
        console.see("Start the new member")
        console.answer("Done")
        console.click("Start command")
        console.answer("Show the command")
        console.page.see(command, "dialog pre")
        assert console.count_sent("member/add") == 1 and f"m2={new_peer}" in command
        console.answer("Done")
        console.click("Users", "nav a")
        console.see("Loading…", "main")
        assert not console.page.run("return document.querySelector('main table').checkVisibility()")


def test_removing_the_member_of_the_page_says_so_first(console: Console) -> None:
    with petcd.Server(members=3) as cluster:
        here = next(name for name in cluster.members if name != cluster.leader())
        endpoint = cluster.endpoints[cluster.members.index(here)]
        other = next(each for each in cluster.endpoints if each != endpoint)
        console.open(endpoint, "cluster")
        console.page.wait("document.querySelectorAll('.members .status.good').length === 3")
        console.click("Remove", ".members tr:has(td > small) button")
        console.page.see(here, "dialog .notice")
        console.page.see(other, "dialog a")
        console.answer("Remove")
        with petcd.Client(other) as client:

            def is_removed() -> bool:
                # The strict check rejects the change until the members have been connected for 5 s.
                console.page.run("document.querySelector('dialog .danger:enabled')?.click()")
                return len(client.members.list()) == 2

            wait_until(is_removed, timeout_s=60, interval_s=0.5)
        console.see("{member} was removed.", "dialog h2", member=here)
