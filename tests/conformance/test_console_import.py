"""The console's import of keys, in a real browser."""

import base64
import json

import pytest

from petcd.tools.keys import lines
from tests.support.tools.browser import Browser
from tests.support.tools.console_keys import BIG_LEASE, INTERCEPT, Client, choose, grant, stored
from tests.support.tools.console_keys import browser as browser
from tests.support.tools.console_keys import page as page


def preview_import(page: Browser, data: bytes) -> None:
    page.run("location.hash = '#/transfer'")
    page.wait("document.querySelector('input[type=file]')")
    page.run(
        """const files = new DataTransfer();
        files.items.add(new File([Uint8Array.from(atob(arguments[0]), c => c.charCodeAt(0))], "f"));
        document.querySelector("input[type=file]").files = files.files""",
        base64.b64encode(data).decode(),
    )
    page.click("Preview changes")


def test_an_import_is_batched_shows_progress_and_can_be_stopped(
    page: Browser, petcd_client: Client
) -> None:
    page.run(INTERCEPT, 2, "hold")
    preview_import(page, json.dumps({f"k{number}": "v" for number in range(250)}).encode())
    page.click("Import", "dialog button")
    page.see("100 of 250 keys", "dialog")
    page.click("Stop", "dialog button")
    page.run("release()")
    page.see("50 keys not processed", "dialog")
    page.click("Continue", "dialog button")
    page.click("Import", "dialog button")
    page.see("50 keys written. 200 keys already up to date.", ".note")
    assert len(stored(petcd_client)) == 250
    txns = "performance.getEntriesByType('resource').filter((e) => e.name.endsWith('txn')).length"
    assert page.run("return writes") == 3
    assert page.run(f"return {txns}") < 20


@pytest.mark.petcd(max_txn_ops=8, max_request_bytes=4000)
def test_an_import_adapts_to_the_limits_of_the_server(page: Browser, petcd_client: Client) -> None:
    values = {f"k{number}": "v" * (1500 if number > 15 else 1) for number in range(20)}
    petcd_client["k0"] = "old"
    page.run("location.hash = '#/transfer'")
    choose(page, "select[name=existing]", "replace")
    preview_import(page, json.dumps({**values, "huge": "v" * 5000, "last": 2**64}).encode())
    page.click("Import", "dialog button")
    page.see("request size limit.\nhuge", "dialog")
    assert {kv.key: kv.value for kv in petcd_client.range(prefix="")} == {
        **values,
        "last": str(2**64),
    }


def test_the_output_of_etcdctl_is_imported(page: Browser, petcd_client: Client) -> None:
    kvs = [
        {"key": "/w==", "create_revision": 2, "mod_revision": 2, "version": 1, "value": "AP4="},
        {"key": "YWxpdmU=", "value": "MQ==", "lease": grant(page, BIG_LEASE)},
        {"key": "ZGVhZA==", "value": "MQ==", "lease": BIG_LEASE + 1},
    ]
    header = {"cluster_id": 14841639068965178418, "revision": 4, "raft_term": 2}
    first = json.dumps({"header": header, "kvs": kvs, "more": True, "count": 9})
    second = json.dumps({"header": header, "kvs": [{"key": "ZW1wdHk="}], "count": 1}, indent=2)
    for data, error in (
        (first[:-9].encode(), "Line 1: The file is truncated"),
        (json.dumps({"header": header, "count": 3}).encode(), "without --count-only"),
        (b'{"kvs": [{"key": "YQ==", "lease": 9.095e18}]}', "floating-point number"),
        ('{"a": "é"}'.encode("latin-1"), "Save it as UTF-8"),
        (b'\n{"key": "a", "value": "1", "Lease": "7"}', 'Line 2: The field "Lease" is unknown'),
    ):
        preview_import(page, data)
        page.see(error, ".card .fault")
    preview_import(page, f"{first}\r\n{second}\r\n".encode("utf-8-sig"))
    page.see("exported with --limit", "dialog")
    page.click("Import", "dialog button")
    page.see("the lease has expired.\ndead", "dialog")
    assert stored(petcd_client) == {
        b"alive": (b"1", BIG_LEASE),
        b"empty": (b"", 0),
        b"\xff": (b"\x00\xfe", 0),
    }


def test_an_import_never_makes_a_leased_key_permanent(page: Browser, petcd_client: Client) -> None:
    petcd_client["alive"] = "old"
    petcd_client.put("held", "old", lease=grant(page, BIG_LEASE))
    dump = [
        lines.Head(3, 1, ""),
        *(lines.Lease(BIG_LEASE, 600, 9), lines.Pair(b"alive", b"new", BIG_LEASE)),
        *(lines.Lease(7, 500, 9), lines.Pair(b"missing", b"new", 7)),
        *(lines.Lease(8, 0, -1), lines.Pair(b"expired", b"new", 8)),
        *(lines.Pair(b"held", b"new"), lines.End()),
    ]
    expected = dict.fromkeys([b"alive", b"held"], (b"new", BIG_LEASE))
    page.run("location.hash = '#/transfer'")
    choose(page, "select[name=existing]", "replace")
    for leases, skipped, more in (("skip", 2, {}), ("recreate", 1, {b"missing": (b"new", 7)})):
        choose(page, "select[name=leases]", leases)
        preview_import(page, b"".join(map(lines.written, dump)))
        page.click("Import", "dialog button")
        page.see(f"{skipped} key{'s' * (skipped > 1)} skipped: the lease has expired", "dialog")
        page.click("Close", "dialog button")
        assert stored(petcd_client) == expected | more
    assert petcd_client.leases.status(7).ttl == 500
