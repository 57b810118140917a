"""`etcdutl` on files that no member uses: hashkv, verify, migrate, check v2store."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import petcd.cli.etcdutl
from petcd.wire.kv import CompactionRequest, CompactionResponse, PutRequest, PutResponse
from petcd.wire.maintenance import HashKVRequest, HashKVResponse
from tests.integration.server.offline.test_restore import etcdctl, run
from tests.support.members.stored_data import unpack

KV = b"/etcdserverpb.KV/"
NO_V2 = "No custom content found in both v2store and WAL records.\n"


def etcdutl(*words: object) -> tuple[int, str, str]:
    return run(petcd.cli.etcdutl, *words)


def hashed(member: Any, revision: int = 0) -> HashKVResponse:
    request = HashKVRequest(revision=revision)
    return member.call(b"/etcdserverpb.Maintenance/HashKV", request, HashKVResponse)


@pytest.fixture
def member(start: Callable[..., Any]) -> Any:
    """One with history, some of it compacted."""
    member = start("m")
    for number in range(60):
        member.call(KV + b"Put", PutRequest(key=b"k%d" % (number % 7), value=b"v"), PutResponse)
    member.call(KV + b"Compact", CompactionRequest(revision=30), CompactionResponse)
    return member


def test_a_saved_snapshot_has_the_hash_of_its_member(member: Any, tmp_path: Path) -> None:
    path, address = tmp_path / "saved.db", "{}:{}".format(*member.address)
    assert etcdctl("--endpoints", address, "snapshot", "save", path)[0] == 0
    for revision in (0, 45):
        found, asked = hashed(member, revision), revision or 61
        told = f"{found.hash}, {asked}, 30\n"
        assert etcdutl("hashkv", path, "--rev", revision) == (0, told, "")
    _, out, _ = etcdutl("hashkv", path, "-w", "json")
    assert json.loads(out) == {
        "hash": hashed(member).hash,
        "hashRevision": 61,
        "compactRevision": 30,
    }
    assert etcdutl("hashkv", path, "--rev", 9)[2].startswith("Error: mvcc: required revision has")
    assert etcdutl("hashkv", path, "--rev", 99)[2].endswith("is a future revision\n")
    assert etcdutl("hashkv", tmp_path / "none")[2].endswith("none: no such file or directory\n")


def test_a_stopped_members_database_has_the_hash_of_its_member(member: Any, tmp_path: Path) -> None:
    database = Path(member.server.config.data_dir) / "member" / "snap" / "db"
    wanted = {revision: hashed(member, revision).hash for revision in (45, 61)}
    member.stop()
    before = database.read_bytes()
    (tmp_path / "copy").write_bytes(before)
    (tmp_path / "link").symlink_to(database)
    for path in (database, tmp_path / "copy", tmp_path / "link"):
        assert etcdutl("hashkv", path) == (0, f"{wanted[61]}, 61, 30\n", "")
        assert etcdutl("hashkv", path, "--rev", 45) == (0, f"{wanted[45]}, 45, 30\n", "")
        assert path.read_bytes() == before
    for damaged in (before.replace(b"k3", b"j3"), before[:5000]):
        database.write_bytes(damaged)
        assert etcdutl("hashkv", database)[:2] == (1, "")


def test_a_stopped_members_files_are_verified(member: Any, tmp_path: Path) -> None:
    directory, wanted = Path(member.server.config.data_dir), hashed(member).hash
    member.stop()
    database = directory / "member" / "snap" / "db"
    before = database.read_bytes()
    code, out, errors = etcdutl("verify", "--data-dir", directory)
    assert (code, errors) == (0, "")
    assert "7 keys at revision 61" in out and f"{wanted}, compacted at 30" in out
    assert database.read_bytes() == before
    (log,) = (directory / "member" / "wal").glob("*.wal")
    data = bytearray(log.read_bytes())
    data[data.index(b"k3")] ^= 1
    log.write_bytes(data)
    code, out, errors = etcdutl("verify", "--data-dir", directory)
    assert code == 1 and not out and str(log) in errors
    assert etcdutl("verify", "--data-dir", tmp_path / "none")[0] == 1


def test_only_missing_or_corrupt_data_counts_as_lost(member: Any, tmp_path: Path) -> None:
    def is_lost(path: Path, *flags: str) -> bool:
        return not etcdutl("verify", "--expect-lost", "--timeout=1ms", "--data-dir", path, *flags)[
            0
        ]

    directory = Path(member.server.config.data_dir)
    assert not is_lost(directory)  # locked
    member.stop()
    assert not is_lost(directory) and not is_lost(directory, f"--wal-dir={tmp_path}/wrong")
    assert is_lost(tmp_path / "none")
    for file in (*directory.glob("member/wal/*.wal"), directory / "member/snap/db"):
        intact = file.read_bytes()
        file.write_bytes(intact.replace(b"k3", b"j3"))
        assert is_lost(directory) and not is_lost(file)
        file.write_bytes(intact)


def test_migrating_to_an_unsupported_format_fails_with_advice(member: Any, tmp_path: Path) -> None:
    directory = member.server.config.data_dir
    member.stop()

    def migrate(where: object, target: str) -> tuple[int, str]:
        code, _, errors = etcdutl("migrate", "--data-dir", where, "--target-version", target)
        return code, errors

    code, told = migrate(directory, "3.5")
    assert code == 0 and "storage version up-to-date" in told
    code, told = migrate(directory, "3.6")
    assert code == 1 and "etcdutl snapshot save" in told and "--etcd-version 3.6" in told
    assert migrate(directory, "3.4") == (
        128,
        'Error: target version "3.4" not supported. Minimal "3.5"\n',
    )
    assert migrate(directory, "3")[0] == 128
    unpack("etcd-3.5.1", tmp_path / "theirs")
    assert "take-over" in migrate(tmp_path / "theirs", "3.6")[1]


def test_keys_that_etcd_3_6_would_reject_are_found(member: Any, tmp_path: Path) -> None:
    assert etcdutl("check", "v2store", "--data-dir", member.server.config.data_dir)[1] == NO_V2
    unpack("etcd-3.4.13-v2", tmp_path / "with")
    code, out, errors = etcdutl("check", "v2store", "--data-dir", tmp_path / "with")
    assert (code, out) == (1, "") and "v2" in errors
    assert etcdutl("check", "v2store")[2] == 'Error: required flag(s) "data-dir" not set\n'
