"""`snapshot restore --bump-revision`: clients of the old cluster notice that it is another one."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import petcd.cli.etcdctl
import petcd.cli.etcdutl
from petcd.wire.kv import PutRequest, PutResponse, RangeRequest, RangeResponse
from petcd.wire.maintenance import HashKVRequest, HashKVResponse
from tests.support.tools.commands import run

PUT = b"/etcdserverpb.KV/Put"
RANGE = b"/etcdserverpb.KV/Range"
HASH_KV = b"/etcdserverpb.Maintenance/HashKV"


def etcdctl(member: Any, *words: object) -> tuple[int, str, str]:
    host, port = member.address
    return run(petcd.cli.etcdctl, "--endpoints", f"{host}:{port}", *words)


def put(member: Any, key: bytes) -> int:
    """The revision that it got."""
    return int(member.call(PUT, PutRequest(key=key, value=b"v"), PutResponse).header.revision)


def read(member: Any) -> tuple[int, list[bytes]]:
    """The store's revision, and all keys."""
    found = member.call(RANGE, RangeRequest(key=b"\0", range_end=b"\0"), RangeResponse)
    assert found.count == len(found.kvs)
    return found.header.revision, [kv.key for kv in found.kvs]


def history_hash(member: Any) -> int:
    return int(member.call(HASH_KV, HashKVRequest(), HashKVResponse).hash)


@pytest.mark.parametrize("program", [petcd.cli.etcdctl, petcd.cli.etcdutl])
def test_a_bumped_restore_continues_above_all_revisions_that_clients_saw(
    start: Callable[..., Any], tmp_path: Path, program: Any
) -> None:
    old = start("old")
    for key in (b"a", b"b", b"a"):
        saved_at = put(old, key)
    file = tmp_path / "saved.db"
    assert etcdctl(old, "snapshot", "save", file)[0] == 0
    seen = put(old, b"lost")  # a client will resume from this revision
    old.stop()
    bump = ("--bump-revision", 1000, "--mark-compacted")
    code, _, errors = run(
        program, "snapshot", "restore", file, "--data-dir", tmp_path / "new", *bump
    )
    assert code == 0, errors
    hashes = set()
    for _ in range(2):  # also when the compaction is over
        member = start("new")
        assert read(member) == (saved_at + 1000, [b"a", b"b"])
        for revision in (2, seen, seen + 1):
            code, _, errors = etcdctl(member, "watch", "--prefix", "", "--rev", revision)
            assert code != 0 and "required revision has been compacted" in errors
            code, _, errors = etcdctl(member, "get", "a", "--rev", revision)
            assert code != 0 and "required revision has been compacted" in errors
        hashes.add(history_hash(member))
        member.stop()
    assert len(hashes) == 1
    member = start("new")
    assert put(member, b"c") == saved_at + 1001
    assert put(member, b"a") == saved_at + 1002
    assert read(member)[1] == [b"a", b"b", b"c"]
    status, body = member.http("GET /v2/keys/ HTTP/1.1\r\nHost: a")
    assert status == 200 and json.loads(body)["action"] == "get"


def test_the_two_flags_need_each_other(tmp_path: Path) -> None:
    for words in (("--bump-revision", 5), ("--mark-compacted",)):
        code, _, errors = run(petcd.cli.etcdctl, "snapshot", "restore", tmp_path / "none", *words)
        assert code == 128 and "--mark-compacted required if --bump-revision > 0" in errors


def test_a_bump_that_overflows_leaves_no_files(start: Callable[..., Any], tmp_path: Path) -> None:
    member, file, target = start("m"), tmp_path / "saved.db", tmp_path / "target"
    assert etcdctl(member, "snapshot", "save", file)[0] == 0
    bump = ("--bump-revision", (1 << 64) - 1, "--mark-compacted")
    words = ("snapshot", "restore", file, "--data-dir", target, *bump)
    code, _, errors = run(petcd.cli.etcdctl, *words)
    assert code == 1 and "--bump-revision 18446744073709551615 is too large" in errors
    assert not (target / "member").exists()
