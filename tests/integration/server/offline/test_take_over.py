"""Converting an etcd data directory is atomic."""

import errno
import fcntl
import hashlib
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

import petcd.cli.etcdctl
import petcd.cli.etcdutl
from petcd.core.member.meta import load_applied
from petcd.server.offline import take_over as module
from petcd.server.offline.etcd_directory import is_freshly_restored
from petcd.server.offline.etcd_v2_keys import read_v2_keys
from petcd.server.offline.take_over import ETCD_ORIGINAL, plan
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.bbolt.writer import write_bolt
from petcd.storage.datadir import DataDir
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirError, DataDirForeign
from petcd.storage.lmdb.reader import LmdbReader
from tests.support.harness.shared_group import (
    USER,
    as_user,
    assert_both_can_write,
    needs_root,
    shared_copy,
)
from tests.support.members.member_content import describe
from tests.support.members.stored_data import unpack, v2_keys
from tests.support.tools.commands import run

ETCDS = ("etcd-3.4.13", "etcd-3.5.1")
API_2 = {"ETCDCTL_API": "2"}


def take_over(data_dir: str, wal_dir: str) -> module.Plan:
    with DirectoryLock(data_dir, wal_dir) as lock:
        return module.take_over(lock)


def needs_take_over(data_dir: str) -> bool:
    with DirectoryLock(data_dir) as lock:
        module.settle_take_over(lock)
    return module.needs_take_over(data_dir)


def etcdutl(*words: object) -> tuple[int, str, str]:
    return run(petcd.cli.etcdutl, *words)


def digests(directory: Path) -> dict[str, str]:
    """Every file with what is in it."""
    return {
        str(path.relative_to(directory)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in directory.rglob("*")
        if path.is_file()
    }


def nodes_of(node: dict[str, Any]) -> Iterator[tuple[str, str | None]]:
    """Keys and values of all below; a directory's is None."""
    for below in node.get("nodes", ()):
        yield below["key"], below.get("value")
        yield from nodes_of(below)


@pytest.fixture
def etcds(tmp_path: Path) -> tuple[Path, dict[str, Any]]:
    """A directory of etcd 3.5.1, and what it held."""
    return tmp_path / "m", unpack("etcd-3.5.1", tmp_path / "m")


@pytest.mark.parametrize("name", ETCDS)
def test_a_take_over_preserves_data_ids_and_hashes(
    start: Callable[..., Any], tmp_path: Path, name: str
) -> None:
    told = unpack(name, tmp_path / "m")
    before = digests(tmp_path / "m" / "member")
    for _ in range(2):  # the flag may stay in the unit
        member = start("m", take_over=True)
        assert describe(member.call) == told
        member.stop()
    assert digests(tmp_path / "m" / ETCD_ORIGINAL) == before


@pytest.mark.parametrize("name", ETCDS)
def test_a_directory_on_which_etcd_ran_is_not_converted_without_the_flag(
    tmp_path: Path, name: str
) -> None:
    unpack(name, tmp_path / "m")
    assert not is_freshly_restored(str(tmp_path / "m"), "")
    assert not is_freshly_restored(str(tmp_path / "m"), str(tmp_path / "no WAL"))


def test_the_error_for_an_etcd_directory_names_the_take_over_flag(
    etcds: tuple[Path, dict[str, Any]],
) -> None:
    before = digests(etcds[0])
    with pytest.raises(DataDirForeign, match="`etcd --take-over` to convert it"):
        DataDir(path=str(etcds[0]))
    assert digests(etcds[0]) == before


def test_a_dry_run_prints_a_report_and_changes_nothing(etcds: tuple[Path, dict[str, Any]]) -> None:
    directory, told = etcds
    before = digests(directory)
    code, out, errors = etcdutl("take-over", "--dry-run", directory)
    assert code == 0, errors
    for text in (told["member"], told["cluster"], "3.5.0", "rollback", "nothing was changed"):
        assert text in out
    assert digests(directory) == before
    assert etcdutl("take-over", directory)[0] == 0
    code, _, errors = etcdutl("take-over", directory)
    assert code == 1 and "does not contain an etcd member's data" in errors


@pytest.mark.parametrize("in_one_step", [True, False])
@pytest.mark.parametrize("step", range(2, 8))
def test_an_interrupted_take_over_can_be_repeated(
    etcds: tuple[Path, dict[str, Any]],
    monkeypatch: pytest.MonkeyPatch,
    in_one_step: bool,
    step: int,
) -> None:
    """Cut off at each rename, with or without a file system that can exchange names."""

    class Killed(BaseException):
        pass

    left = step

    def or_killed(call: Callable[..., Any]) -> Callable[..., Any]:
        def do(*arguments: Any, **options: Any) -> Any:
            nonlocal left
            left -= 1
            if left < 0:
                raise Killed
            return call(*arguments, **options)

        return do

    directory = etcds[0]
    before = digests(directory / "member")
    wanted = plan(str(directory), "").member.position
    with monkeypatch.context() as patch:
        patch.setattr(module.os, "rename", or_killed(os.rename))
        patch.setattr(module.shutil, "rmtree", or_killed(module.shutil.rmtree))
        exchange = or_killed(module.exchange) if in_one_step else lambda first, second: False
        patch.setattr(module, "exchange", exchange)
        try:
            take_over(str(directory), "")
        except Killed:
            pass
    if needs_take_over(str(directory)):
        assert digests(directory / "member") == before
        take_over(str(directory), "")
    assert digests(directory / ETCD_ORIGINAL) == before
    assert sorted(os.listdir(directory / "member")) == ["format", "snap", "wal"]
    with closing(LmdbReader(str(directory / "member" / "snap" / "db"))) as database:
        assert load_applied(database) == (wanted.index, wanted.term)


def test_v2_keys_are_imported_through_the_log(
    start: Callable[..., Any], etcds: tuple[Path, dict[str, Any]]
) -> None:
    directory = etcds[0]
    member = start("m", take_over=True)
    host, port = member.address
    words = ("--no-sync", "--endpoints", f"http://{host}:{port}", "import", "--data-dir", directory)
    assert member.http("PUT /v2/keys/late?value=ours HTTP/1.1\r\nHost: a")[0] == 201
    for told in ("3 keys; 0", "0 keys; 3"):
        code, out, errors = run(petcd.cli.etcdctl, *words, env=API_2)
        assert code == 0, errors
        assert "/late already exists with different content and was not overwritten\n" in out
        assert f"importing {told} already existed with the same value, 1 with a different" in out
    found = {key.path: key.value for key in read_v2_keys(str(directory), "").keys}
    (queued,) = (path for path in found if path.startswith("/queue/"))
    wanted = {
        "/dir/file": "y",
        "/late": "2",
        "/ttl": "1",
        queued: "2",
        "/dir": None,
        "/queue": None,
    }
    assert found == wanted
    nodes = v2_keys(member)["nodes"]
    assert [node["key"] for node in nodes if node["key"] != "/key"] == [
        *("/dir", "/late", "/queue", "/ttl"),
    ]
    assert next(node for node in nodes if node["key"] == "/ttl")["expiration"] > "2100"
    member.stop()


@pytest.mark.parametrize("name", ["etcd-2.3.8-v2", "etcd-3.3.27-v2"])
def test_v2_keys_of_older_versions_are_imported_and_found_again(
    start: Callable[..., Any], tmp_path: Path, name: str
) -> None:
    told = unpack(name, tmp_path / "old")
    member = start("m")
    host, port = member.address
    words = ("--no-sync", "--endpoints", f"http://{host}:{port}", "import", "--data-dir")
    files = sum(kept[0] is not None for kept in told.values())
    for counts in ((files, 0), (0, files)):
        code, out, errors = run(petcd.cli.etcdctl, *words, tmp_path / "old", env=API_2)
        assert code == 0, errors
        assert "importing {} keys; {} already existed with the same value, 0".format(*counts) in out
    found = dict(nodes_of(v2_keys(member)))
    assert found == {path: kept[0] for path, kept in told.items() if "/_" not in path}
    member.stop()


def test_a_wal_that_etcd_2_3_created_is_taken_over(
    start: Callable[..., Any], tmp_path: Path
) -> None:
    """Its first records have no padding, and petcd writes after them."""
    unpack("etcd-2.3.8-to-3.5.1-v2", tmp_path / "m")
    for status in (201, 200):
        member = start("m", take_over=True)
        assert member.http("PUT /v2/keys/new?value=1 HTTP/1.1\r\nHost: a")[0] == status
        member.stop()


def test_a_separate_wal_directory_stays_in_use_and_its_original_is_preserved(
    start: Callable[..., Any], etcds: tuple[Path, dict[str, Any]], tmp_path: Path
) -> None:
    directory, told = etcds
    os.rename(directory / "member" / "wal", tmp_path / "wal")
    before = digests(tmp_path / "wal")
    member = start("m", wal_dir=str(tmp_path / "wal"), take_over=True)
    assert describe(member.call)["hashes"] == told["hashes"]
    member.stop()
    assert digests(directory / module.ETCD_ORIGINAL_WAL) == before
    os.rename(directory / module.ETCD_ORIGINAL_WAL, directory / ".member.part.wal")  # killed before
    assert not needs_take_over(str(directory))
    assert digests(directory / module.ETCD_ORIGINAL_WAL) == before


def test_petcd_data_that_a_rollback_swapped_with_the_original_is_not_removed(
    etcds: tuple[Path, dict[str, Any]],
) -> None:
    directory = etcds[0]
    take_over(str(directory), "")
    DataDir(path=str(directory)).close()  # as a member that has run on the converted data
    for old, new in (("member", "x"), (ETCD_ORIGINAL, "member"), ("x", ETCD_ORIGINAL)):
        os.rename(directory / old, directory / new)
    with pytest.raises(module.TakeOverError, match="move it out of the data directory"):
        take_over(str(directory), "")


@pytest.mark.parametrize("name", [ETCD_ORIGINAL, module.ETCD_ORIGINAL_WAL])
def test_files_preserved_by_an_earlier_take_over_are_not_removed(
    etcds: tuple[Path, dict[str, Any]], name: str
) -> None:
    directory = etcds[0]
    (directory / name).mkdir()
    (directory / name / "0.wal").write_text("precious")
    with pytest.raises(module.TakeOverError, match="move it out of the data directory"):
        take_over(str(directory), "")
    assert (directory / name / "0.wal").exists()


def test_a_running_member_is_not_taken_over(etcds: tuple[Path, dict[str, Any]]) -> None:
    with open(etcds[0] / "member" / "snap" / "db", "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # as etcd does
        with pytest.raises(DataDirError, match="in use by another process"):
            take_over(str(etcds[0]), "")


def changed(directory: Path, bucket: bytes, key: bytes, value: bytes) -> None:
    """Put a row into etcd's database."""
    path = directory / "member" / "snap" / "db"
    with BoltFile(str(path)) as file:
        buckets = {
            name: dict(row for rows in file.scan_chunks(name) for row in rows)
            for name in file.names
        }
    buckets[bucket][key] = value
    with open(path, "wb") as target:
        write_bolt(target, [(name, [sorted(rows.items())]) for name, rows in buckets.items()])


def test_a_snapshot_that_was_not_installed_yet_is_the_database(
    start: Callable[..., Any], etcds: tuple[Path, dict[str, Any]]
) -> None:
    """The leader sent it, and etcd was killed before it had put it in place."""
    directory, told = etcds
    snap = directory / "member" / "snap"
    index, _ = plan(str(directory), "").member.wal_start
    shutil.copy(snap / "db", snap / f"{index:016x}.snap.db")
    changed(directory, b"meta", b"consistent_index", (9).to_bytes(8, "big"))
    member = start("m", take_over=True)
    assert describe(member.call) == told
    member.stop()


def test_from_3_6_on_the_members_come_from_the_database_and_no_snap_file_is_needed(
    etcds: tuple[Path, dict[str, Any]],
) -> None:
    directory = etcds[0]
    before = plan(str(directory), "").member
    changed(directory, b"meta", b"storageVersion", b"3.7.0")
    changed(directory, b"cluster", b"clusterVersion", b"3.7.0")
    for path in (directory / "member" / "snap").glob("*.snap"):
        path.unlink()
    after = take_over(str(directory), "").member
    assert (after.position, after.wal_start) == (before.position, before.wal_start)
    assert after.records.version == "3.7.0"


@pytest.mark.parametrize(
    ("row", "why"),
    [
        ((b"meta", b"storageVersion", b"3.8.0"), "format of etcd 3.8.0.*downgrade enable 3.7"),
        ((b"meta", b"consistent_index", (9999).to_bytes(8, "big")), "the WAL in .* ends earlier"),
        ((b"meta", b"consistent_index", (9).to_bytes(8, "big")), "older than the snapshot"),
    ],
)
def test_unsupported_data_is_rejected_and_not_modified(
    etcds: tuple[Path, dict[str, Any]], row: tuple[bytes, bytes, bytes], why: str
) -> None:
    directory = etcds[0]
    changed(directory, *row)
    before = digests(directory)
    with pytest.raises(module.TakeOverError, match=why):
        take_over(str(directory), "")
    assert digests(directory) == before


@needs_root
def test_a_user_with_only_group_access_can_take_over(etcds: tuple[Path, Any]) -> None:
    with shared_copy(etcds[0]) as directory:
        with as_user(USER):
            take_over(str(directory), "")
        assert_both_can_write(directory / "member")


def test_a_take_over_can_lock_on_nfs(etcds: tuple[Path, Any], monkeypatch: Any) -> None:
    def flock(fd: int, operation: int, real: Any = fcntl.flock) -> None:
        if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            raise OSError(errno.EBADF, "not open for writing")
        real(fd, operation)

    monkeypatch.setattr(fcntl, "flock", flock)
    take_over(str(etcds[0]), "")
    assert not needs_take_over(str(etcds[0]))
