"""The console's editor and folder operations, in a real browser."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdutl
from petcd.tools.keys import lines
from testkit.ports import free_port
from tests.support.tools.browser import Browser
from tests.support.tools.commands import run
from tests.support.tools.console_keys import (
    BIG_LEASE,
    INTERCEPT,
    Client,
    choose,
    grant,
    open_keys,
    stored,
)
from tests.support.tools.console_keys import browser as browser
from tests.support.tools.console_keys import page as page

VALUE = "textarea.value"
CONTROL = "\ue009"


def put_all(client: Client, keys: list[str]) -> None:
    for at in range(0, len(keys), 100):
        client.transaction(then=[petcd.Put(key, "v") for key in keys[at : at + 100]])


def open_key(page: Browser, key: str) -> None:
    page.run("location.hash = `#/keys/${arguments[0]}`", key)
    page.wait("document.querySelector('h2.key')?.innerText === arguments[0]", key)


def replace_text(page: Browser, old: str, new: str) -> None:
    """Select `old` in the editor and type over it."""
    page.run(
        """const input = document.querySelector("textarea.value");
        const at = input.value.indexOf(arguments[0]);
        input.focus();
        input.setSelectionRange(at, at + arguments[0].length)""",
        old,
    )
    page.devtools("Input.insertText", text=new)


def save(page: Browser, verb: str = "Write") -> None:
    page.click("Save")
    page.click(verb, "dialog button")
    page.wait("!document.querySelector('dialog')")


def search_prefix(page: Browser, prefix: str) -> None:
    choose(page, ".search select", "start")
    page.type("input[type=search]", prefix)
    page.wait("document.querySelector('.folder code')?.textContent === arguments[0]", prefix)


def folder_action(page: Browser, prefix: str, verb: str) -> None:
    search_prefix(page, prefix)
    page.click(verb, ".folder button")


def preview_transfer(page: Browser, target: str, existing: str = "keep") -> None:
    page.type("dialog input", target)
    choose(page, "dialog select", existing)
    page.click("Preview changes", "dialog button")


def tokens(page: Browser) -> list[list[str]]:
    page.wait("document.querySelector('.colors span')")
    # The visible lines are colored once the editor has been laid out.
    page.run("return new Promise((go) => requestAnimationFrame(() => requestAnimationFrame(go)))")
    spans = "[...document.querySelectorAll('.colors span')]"
    return page.run(f"return {spans}.map((span) => [span.className.slice(6), span.textContent])")


# -- the editor ------------------------------------------------------------------------------------


def test_json_is_highlighted_and_invalid_json_needs_a_confirmation(
    page: Browser, petcd_client: Client
) -> None:
    petcd_client["a"] = '{"n": 12345678901234567890, "s": "<b>"}\n'
    open_key(page, "a")
    assert tokens(page) == [
        ["name", '"n"'],
        ["literal", "12345678901234567890"],
        ["name", '"s"'],
        ["string", '"<b>"'],
    ]
    height = "return document.querySelector('.colors > div').offsetHeight"
    before = page.run(height)
    replace_text(page, "<b>", "<b>" + " long" * 200)
    assert page.run(height) == before  # the colored copy does not wrap, just like the textarea
    replace_text(page, "<b>" + " long" * 200, "x")
    save(page)
    assert petcd_client["a"] == '{"n": 12345678901234567890, "s": "x"}\n'
    replace_text(page, '"x"', "x")
    page.see("JSON", ".editor .fault")
    choose(page, ".editor select", "text")
    page.click("Save")
    page.see("This value is not valid JSON", "dialog .notice")
    page.click("Write anyway")
    page.wait("!document.querySelector('dialog')")
    assert '"s": x' in petcd_client["a"]


def test_yaml_is_highlighted_and_validated(page: Browser, petcd_client: Client) -> None:
    text = "# hi\nurl: http://a#b\nrun: |\n  x: 1\nlist:\n  - id: 80\nref: !Ref other\n---\nb: 1\n"
    petcd_client["a"] = text
    open_key(page, "a")
    assert tokens(page)[:8] == [
        ["comment", "# hi"],
        ["name", "url"],
        ["name", "run"],
        ["string", "  x: 1"],
        ["name", "list"],
        ["name", "id"],
        ["literal", "80"],
        ["name", "ref"],
    ]
    replace_text(page, "80", "81")
    page.click("Save")
    page.see("+  - id: 81", "dialog .diff")
    assert not page.text("dialog .notice")
    page.click("Cancel")
    replace_text(page, "list", "url")
    page.see("duplicated mapping key (line 5, column 1)", ".editor .fault")
    page.click("Save")
    page.see("This value is not valid YAML", "dialog .notice")
    page.click("Cancel")
    page.click("New key")
    page.type("dialog input[name=key]", "new.yml")
    page.type("dialog textarea", "a: [")
    page.click("Create", "dialog button")
    page.see("This value is not valid YAML", "dialog .fault")
    assert stored(petcd_client) == {b"a": (text.encode(), 0)}
    page.click("Create", "dialog button")
    page.see("new.yml", "h2.key")


def test_yaml_that_is_too_large_to_check_can_be_saved(page: Browser, petcd_client: Client) -> None:
    petcd_client["a.yml"] = "id: 80\ntext: " + "x " * 300_000
    open_key(page, "a.yml")
    replace_text(page, "80", "81")
    page.see("The syntax could not be checked: the value has more than", ".editor .fault")
    page.click("Save")
    page.click("Write anyway")
    page.wait("!document.querySelector('dialog')")
    assert petcd_client["a.yml"].startswith("id: 81")


def test_line_endings_are_preserved(page: Browser, petcd_client: Client) -> None:
    cases = {  # "x" is replaced by the two lines "y" and "z"
        "crlf": ("a\r\nx\r\n", "a\r\ny\r\nz\r\n"),
        "no-final-newline": ("a\r\nx", "a\r\ny\r\nz"),
        "cr": ("a\rx\r", "a\ry\rz\r"),
        "mixed": ("a\nx\r\nb\nc\rd", "a\ny\r\nz\r\nb\nc\rd"),
    }
    for key, (before, after) in cases.items():
        petcd_client[key] = before
        open_key(page, key)
        page.see("Line endings: ", ".endings")
        replace_text(page, "x", "y\nz")
        save(page)
        assert petcd_client[key] == after


def test_a_deleted_key_is_found_and_restored_from_its_history(
    page: Browser, petcd_client: Client
) -> None:
    petcd_client.compact(petcd_client.put("other", "1").revision)
    first = petcd_client.put("gone", "first").revision
    del petcd_client["gone"]
    petcd_client["gone"] = "second"
    del petcd_client["gone"]
    del petcd_client["other"]
    choose(page, ".search select", "deleted")
    page.type("input[type=search]", "gon")
    page.see("1 match so far", ".told")
    page.click("gone", ".row")
    page.see(f"Deleted at revision {first + 3}", ".past")
    page.see("second", ".past summary")
    page.see(", no user", ".past summary .author")
    page.click("Older")
    page.click(str(first), "summary")
    page.click("Load this value into the editor")
    save(page)
    assert stored(petcd_client) == {b"gone": (b"first", 0)}
    page.click("History")
    page.click("Look for versions from before a deletion")
    page.see("second", ".past summary")


def test_a_recreated_key_gets_its_lease_back_or_a_warning(
    page: Browser, petcd_client: Client
) -> None:
    revision = petcd_client.put("lock", "me", lease=grant(page, BIG_LEASE)).revision
    del petcd_client["lock"]
    open_key(page, "lock")
    page.click("History")
    page.click(str(revision), "summary")
    page.click("Load this value into the editor")
    save(page)
    assert stored(petcd_client) == {b"lock": (b"me", BIG_LEASE)}
    petcd_client.leases.revoke(BIG_LEASE)
    page.see("This key has been deleted", ".notice")
    page.click("Save")
    page.see("This key had a lease, which has expired", "dialog .notice")
    page.see("Create without a lease", "dialog button")


def test_a_renamed_or_copied_key_keeps_its_lease(page: Browser, petcd_client: Client) -> None:
    petcd_client.put("a", "1", lease=grant(page, BIG_LEASE))
    open_key(page, "a")
    for verb, name in (("Rename", "b"), ("Copy", "c")):
        page.click(verb, ".actions button")
        page.see("The new key has the same lease", "dialog")
        page.type("dialog input", name)
        page.click(verb, "dialog button")
        page.see(name, "h2.key")
    assert stored(petcd_client) == {b"b": (b"1", BIG_LEASE), b"c": (b"1", BIG_LEASE)}


def test_a_link_reveals_its_key_and_offers_to_delete_only_that_key(
    page: Browser, petcd_client: Client
) -> None:
    put_all(petcd_client, [f"a/{number:03}" for number in range(250)])
    petcd_client.put("a/150", "v", lease=petcd_client.lease(665_205, renew=False))
    page.see("250 keys", ".told")
    open_key(page, "a/150")
    page.see("150", ".row.chosen")  # only rows near the visible part of the list exist
    page.see("expires in 7 days 16 hours unless", ".expiry")
    assert page.text("main").count("Delete") == 1
    open_key(page, "a/249")  # beyond the folder's first page
    page.see("249", ".row.chosen")
    petcd_client["a/0"] = "v"
    page.see("251 keys", ".told")
    page.see("251", ".row .count")  # rows are drawn one frame after the status line
    assert page.text(".rows").split()[:6] == ["a/", "251", "Show", "earlier", "keys", "249"]
    page.click("Show earlier keys")
    page.see("001", ".row")
    page.click("Delete key")
    page.see("Delete 1 key?", "dialog")
    assert page.text(":focus") == "Cancel"


def test_search_has_keyboard_shortcuts(page: Browser, petcd_client: Client) -> None:
    is_focused = "document.activeElement.matches('.search input')"
    page.click("Files", "nav a")
    page.see("Import and export", "h1")
    page.press("/")
    page.wait(is_focused)
    page.press("a", "/")
    assert page.run("return document.activeElement.value") == "a/"
    petcd_client["a"] = "1"
    open_key(page, "a")
    page.type(VALUE, "/")
    assert not page.run(f"return {is_focused}")
    page.type(VALUE, f"{CONTROL}k", clear=False)
    page.wait(is_focused)


# -- folders ---------------------------------------------------------------------------------------


def test_a_prefix_with_over_1000_keys_is_deleted_and_restored(
    page: Browser, petcd_client: Client
) -> None:
    put_all(petcd_client, [*(f"big/{number}" for number in range(1001)), "big0"])
    folder_action(page, "big/", "Delete")
    page.see("Delete 1,001 keys?", "dialog")
    petcd_client["big/late"] = "v"
    before = stored(petcd_client)
    page.click("Delete 1,001 keys", "dialog button")
    page.see("Nothing was deleted", "dialog .notice")
    assert stored(petcd_client) == before
    page.click("Delete 1,002 keys", "dialog button")
    page.see("1,002 keys deleted", ".note")
    assert list(stored(petcd_client)) == [b"big0"]
    page.click("Undo")
    page.see("1,002 keys restored", ".note")
    assert stored(petcd_client) == before


def test_undo_reattaches_live_leases_and_reports_the_other_keys(
    page: Browser, petcd_client: Client
) -> None:
    petcd_client.put("d/alive", "1", lease=grant(page, BIG_LEASE))
    petcd_client.put("d/expired", "1", lease=grant(page, 7))
    petcd_client["d/plain"] = petcd_client["d/recreated"] = "1"
    page.see("4 keys", ".told")
    page.click("Delete all keys with this prefix")
    page.click("Delete 4 keys", "dialog button")
    page.see("4 keys deleted", ".note")
    petcd_client.leases.revoke(7)
    petcd_client["d/recreated"] = "2"
    page.click("Undo")
    page.see("2 keys restored", "dialog")
    assert "1 key skipped: the lease has expired.\nd/expired" in page.text("dialog")
    assert "different value or lease.\nd/recreated" in page.text("dialog")
    assert stored(petcd_client) == {
        b"d/alive": (b"1", BIG_LEASE),
        b"d/plain": (b"1", 0),
        b"d/recreated": (b"2", 0),
    }


def test_a_folder_is_copied_and_exported(page: Browser, petcd_client: Client) -> None:
    petcd_client.put(b"a/\xff", b"\x00\xfe", lease=grant(page, -BIG_LEASE))
    petcd_client["a/held"] = petcd_client["a/old"] = petcd_client["a0"] = "new"
    petcd_client["b/old"] = "old"
    petcd_client.put("b/held", "old", lease=grant(page, 7))
    folder_action(page, "a/", "Copy")
    preview_transfer(page, "a/inner/")
    page.see("The old and the new prefix overlap", "dialog .fault")
    preview_transfer(page, "b", "replace")
    page.see("1 key to overwrite", "dialog")
    page.click("Copy", "dialog button")
    page.see("2 keys copied", "dialog")
    page.see("would become permanent.\nb/held", "dialog")
    assert stored(petcd_client, "b") == {
        b"b/held": (b"old", 7),
        b"b/old": (b"new", 0),
        b"b/\xff": (b"\x00\xfe", -BIG_LEASE),
    }
    page.click("Close", "dialog button")
    page.run("URL.createObjectURL = (file) => { window.file = file; return 'data:,' }")
    page.click("Export", ".folder button")
    exported = str(page.wait("window.file?.text()")).encode()
    saved = [lines.read(text, 3) for text in exported.splitlines()]
    assert [line for line in saved if isinstance(line, lines.Pair)] == [
        lines.Pair(b"a/held", b"new"),
        lines.Pair(b"a/old", b"new"),
        lines.Pair(b"a/\xff", b"\x00\xfe", -BIG_LEASE),
    ]


def test_renaming_a_folder_loses_no_concurrent_change(page: Browser, petcd_client: Client) -> None:
    put_all(petcd_client, ["a/edited", "a/deleted", "a/exists", "a/taken"])
    petcd_client.put("a/lock", "v", lease=grant(page, BIG_LEASE))
    petcd_client["b/exists"] = "theirs"
    folder_action(page, "a/", "Rename")
    preview_transfer(page, "b/")
    page.see("4 keys to create", "dialog")
    petcd_client["a/edited"] = petcd_client["a/new"] = petcd_client["b/taken"] = "theirs"
    del petcd_client["a/deleted"]
    page.click("Rename", "dialog button")
    page.see("1 key renamed", "dialog")
    assert "3 keys skipped: another client made a change" in page.text("dialog")
    assert "The old prefix a/ still has 4 keys" in page.text("dialog")
    assert stored(petcd_client) == {
        **dict.fromkeys([b"a/edited", b"a/new", b"b/exists", b"b/taken"], (b"theirs", 0)),
        **dict.fromkeys([b"a/exists", b"a/taken"], (b"v", 0)),
        b"b/lock": (b"v", BIG_LEASE),
    }


def test_a_rename_that_fails_half_way_is_reported_and_continued(
    page: Browser, petcd_client: Client
) -> None:
    put_all(petcd_client, [f"a/{number}" for number in range(210)])
    page.run(INTERCEPT, 2, "lose the request")
    folder_action(page, "a/", "Rename")
    preview_transfer(page, "b/")
    page.see("210 keys to create", "dialog")
    page.click("Rename", "dialog button")
    page.see("The operation did not finish", "dialog")
    for text in ("100 keys renamed", "100 keys may or may not", "10 keys not processed"):
        assert text in page.text("dialog")
    page.click("Continue", "dialog button")
    page.see("110 keys to create", "dialog")
    page.click("Rename", "dialog button")
    page.see("110 keys renamed", ".note")
    page.wait("document.querySelector('.told').innerText.startsWith('0 matches')")
    assert set(stored(petcd_client)) == {b"b/%d" % number for number in range(210)}


@pytest.mark.petcd(users={"root": "r", "ann": "a"})
def test_a_restricted_user_is_offered_only_permitted_actions(
    browser: Browser, petcd_server: petcd.Server
) -> None:
    with petcd_server.client() as root:
        root["app/a"] = root["own/a"] = "1"
        root.roles.add("ann")
        root.roles.grant("ann", "read", prefix="app/")
        root.roles.grant("ann", "readwrite", prefix="own/")
        root.users.grant("ann", "ann")
    open_keys(browser, petcd_server)
    browser.type("input[name=username]", "ann")
    browser.type("input[type=password]", "a")
    browser.click("Log in", "dialog button")
    browser.see("own/", ".row")
    for prefix, folder, key in (
        ("app/", "Export Copy", "Copy"),
        ("own/", "Export Copy Rename Delete all", "Set TTL Rename Copy Delete key"),
    ):
        open_key(browser, f"{prefix}a")
        search_prefix(browser, prefix)
        assert browser.text(".folder .bar").split() == folder.split()
        assert browser.text(".pane .actions").split() == key.split()
        assert ("Save" in browser.text(".editor")) == (prefix == "own/")
    browser.click("Copy", ".folder button")
    preview_transfer(browser, "app/")
    browser.see("needs read and write permission", "dialog .fault")


@pytest.fixture
def bumped(petcd_client: Client, tmp_path: Path) -> Iterator[petcd.Server]:
    """A member that was restored with the time in nanoseconds as its revision."""
    petcd_client.maintenance.snapshot(tmp_path / "snapshot.db")
    bump = ("--bump-revision", 1_798_000_000_000_000_000, "--mark-compacted")
    restore = ("snapshot", "restore", tmp_path / "snapshot.db", "--data-dir", tmp_path / "data")
    assert run(etcdutl, *restore, *bump).code == 0
    with petcd.Server(
        data_dir=tmp_path / "data",
        listen_client_urls=f"http://127.0.0.1:{free_port()}",
        listen_peer_urls=f"http://127.0.0.1:{free_port()}",
        audit_log=tmp_path / "audit.log",
    ) as server:
        yield server


def test_revisions_above_2_to_the_53_are_exact(browser: Browser, bumped: petcd.Server) -> None:
    page, client = browser, bumped.client()
    keys = [f"k/{number:04}" for number in range(1100)]
    put_all(client, keys)
    first = client.put("a", "first").revision
    open_keys(page, bumped)
    page.see("live", ".state")
    open_key(page, "a")
    page.see(f"mod revision {first:,}")
    replace_text(page, "first", "second")
    save(page)
    page.see(f"Saved at revision {first + 1}.", ".note")
    client["a"] = "third"
    page.see(f"mod revision {first + 2:,}")
    page.click("History")
    page.see(f"{first:,}", ".history")
    page.run("URL.createObjectURL = (file) => { window.file = file; return 'data:,' }")
    folder_action(page, "k/", "Export")
    header, *saved = map(json.loads, str(page.wait("window.file?.text()")).splitlines())
    assert header["revision"] == first + 2 and [line.get("key") for line in saved[:-1]] == keys
    page.run("location.hash = '#/audit'")
    page.see(f"revision {first + 1:,}")
    page.run("location.hash = '#/cluster'")
    page.see(f"{first + 2:,}")
    page.click("Compact history")
    page.type("dialog input", "1")
    page.click("Compact", "dialog button")
    page.see("History compacted", ".note")
    assert client.get("a", revision=first + 1).value == "second"
    with pytest.raises(petcd.errors.Compacted):
        client.get("a", revision=first)
    client.close()
    assert page.complaints() == []
    page.go("about:blank")
