"""Offline commands on a member whose last acknowledged writes are only in its WAL."""

import asyncio
import json
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import closing
from datetime import datetime
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdutl, petcd_runner
from petcd.core.member.apply import PUT
from petcd.core.member.meta import save_applied, save_conf_state
from petcd.core.mvcc import authors
from petcd.core.mvcc.revision import row_key
from petcd.core.raft.types import ConfState, Entry, EntryType, HardState
from petcd.server.offline.etcd_directory import read_etcd_member
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.datadir import DataDir
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.wal.log import Wal
from petcd.wire.fast.hot import internal_request
from petcd.wire.internal import Metadata
from petcd.wire.kv import PutRequest
from testkit.servers import Server
from tests.support.members.stored_data import unpack
from tests.support.tools.commands import run

DATABASE = "member/snap/db"
ALLOW = "--allow-missing-writes"


def utl(*words: object) -> str:
    ran = run(etcdutl, *words)
    assert ran.code == 0, ran
    return ran.out


def revision_of(path: Path, *flags: object) -> int:
    return int(json.loads(utl("hashkv", path, "-w", "json", *flags))["hashRevision"])


def revisions_seen(data: Path, scratch: Path) -> set[int]:
    """Return the revision that each command finds in a data directory."""
    database, before = data / DATABASE, (data / DATABASE).read_bytes()
    utl("snapshot", "save", scratch / "saved.db", "--data-dir", data)
    utl("snapshot", "restore", database, "--skip-hash-check", "--data-dir", scratch / "restored")
    utl("backup", "--data-dir", data, "--backup-dir", scratch / "copied")
    files = [database, scratch / "saved.db"]
    files += [scratch / name / DATABASE for name in ("restored", "copied")]
    seen = {revision_of(path) for path in files}
    seen.add(json.loads(utl("snapshot", "status", database, "-w", "json"))["revision"])
    seen.add(int(re.findall(r"at revision (\d+)", utl("verify", "--data-dir", data))[0]))
    assert run(petcd_runner, "diff", database, scratch / "saved.db").code == 0
    assert database.read_bytes() == before
    return seen


def refusals(path: Path) -> list[str]:
    restore = ("snapshot", "restore", "--skip-hash-check", "--data-dir", path.with_name("new"))
    runs = [run(etcdutl, *words, path) for words in (restore, ["hashkv"], ["snapshot", "status"])]
    assert all(ran.code == 1 and ALLOW in ran.err for ran in runs), runs
    assert not path.with_name("new").exists()
    return [ran.err for ran in runs]


def put(term: int, index: int) -> Entry:
    request = internal_request(index, PUT, PutRequest(key=b"%d" % index).encode())
    return Entry(EntryType.NORMAL, term, index, request)


@pytest.fixture
def after_power_cut(tmp_path: Path) -> Path:
    """One of three voters. Its database has no write, and its commit index lags by two of three."""
    with closing(DataDir(path=str(tmp_path / "data"))) as made:
        entries = [Entry(EntryType.NORMAL, 2, 1, b""), put(2, 2), put(2, 3), put(2, 4)]
        metadata = Metadata(NodeID=1, ClusterID=1).encode()
        with closing(Wal.create(made.wal_path, metadata, background=False)) as wal:
            wal.save(HardState(2, 1, 2), entries)
        with closing(LmdbBackend(made.db_path)) as backend:
            save_applied(backend, 1, 2)
            save_conf_state(backend, ConfState(voters=[1, 2, 3]))
            backend.commit()
    return tmp_path / "data"


def test_entries_after_the_commit_index_are_included(after_power_cut: Path, tmp_path: Path) -> None:
    assert revisions_seen(after_power_cut, tmp_path) == {4}


def test_a_copy_without_its_wal_needs_the_flag(after_power_cut: Path, tmp_path: Path) -> None:
    copy = Path(shutil.copy(after_power_cut / DATABASE, tmp_path / "copy"))
    for text in refusals(copy):
        (stated,) = re.findall(r"last commit was at (\S+Z),", text)
        assert 0 <= time.time() - datetime.fromisoformat(stated).timestamp() < 600
    assert revision_of(copy, ALLOW) == 1
    assert revision_of(copy, "--wal-dir", after_power_cut / "member/wal") == 4
    utl("snapshot", "restore", copy, "--skip-hash-check", ALLOW, "--data-dir", tmp_path / "new")


def test_a_corrupt_wal_is_not_ignored(after_power_cut: Path) -> None:
    (segment,) = after_power_cut.glob("member/wal/*.wal")
    segment.write_bytes(b"corrupt" * 1000)
    refusals(after_power_cut / DATABASE)
    assert revision_of(after_power_cut / DATABASE, ALLOW) == 1


def test_a_half_installed_snapshot_is_not_ignored(after_power_cut: Path, tmp_path: Path) -> None:
    wal, _ = Wal.open(str(after_power_cut / "member/wal"), (0, 0), background=False)
    with closing(wal):
        wal.save_snapshot(9, 2, ConfState(voters=[1, 2, 3]))
        wal.save(HardState(2, 1, 9), [])
    (after_power_cut / "member/snap/db.staged").touch()
    ran = run(etcdutl, "snapshot", "save", tmp_path / "saved.db", "--data-dir", after_power_cut)
    assert ran.code == 1 and "installing a snapshot" in ran.err


def test_a_salvage_that_loses_the_auth_setting_stays_closed(
    after_power_cut: Path, tmp_path: Path
) -> None:
    database, saved = after_power_cut / DATABASE, tmp_path / "saved.db"
    with closing(LmdbBackend(str(database))) as backend:
        backend.put(b"auth", b"authEnabled", b"\1")
        backend.put(b"authUsers", b"root", b"")
        backend.commit()
    database.write_bytes(database.read_bytes().replace(b"authEnabled\1", b"authEnabled\3"))
    ran = run(etcdutl, "snapshot", "salvage", saved, "--data-dir", after_power_cut)
    assert ran.code == 1 and "lost: row 'authEnabled'" in ran.out
    with BoltFile(str(saved)) as file:
        assert file.get(b"auth", b"authEnabled") == b"\1"


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_salvage_that_loses_a_revision_drops_the_authors(
    after_power_cut: Path, tmp_path: Path, is_lost: bool
) -> None:
    database, saved = after_power_cut / DATABASE, tmp_path / "saved.db"
    with closing(LmdbBackend(str(database))) as backend:
        backend.put(b"key", row_key(2, 0), b"newest row")
        authors.record(backend, 2, 2, authors.encode_author(5, "ann"))
        backend.commit()
    if is_lost:
        database.write_bytes(database.read_bytes().replace(b"newest row", b"newest rot"))
    run(etcdutl, "snapshot", "salvage", saved, "--data-dir", after_power_cut)
    with BoltFile(str(saved)) as file:
        assert authors.author_of(file, 2) == ((0, None) if is_lost else (5, "ann"))


def test_the_wal_of_a_killed_etcd_is_included(tmp_path: Path) -> None:
    revision = unpack("etcd-3.5.1", data := tmp_path / "data")["revision"]
    member = read_etcd_member(str(data / "member"), str(data / "member/wal"))
    wal, replay = Wal.open(str(data / "member/wal"), member.wal_start, background=False)
    with closing(wal):
        wal.save(None, [put(replay.hard_state.term, member.last_index + 1)])
    utl("snapshot", "restore", data / DATABASE, "--skip-hash-check", "--data-dir", tmp_path / "new")
    assert revision_of(data / DATABASE) == revision_of(tmp_path / "new" / DATABASE) == revision + 1
    copy = Path(shutil.copy(data / DATABASE, tmp_path / "copy"))
    assert revision_of(copy) == revision
    assert run(petcd_runner, "diff", data / DATABASE, copy).code == 1


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    flags = ("--backend-batch-interval=1h", f"--wal-dir={tmp_path}/wal")
    with closing(Server("petcd", *flags)) as server:
        yield server


def start_and_put(server: Server) -> int:
    asyncio.run(server.start())
    with petcd.Client(f"127.0.0.1:{server.port}", timeout=30) as client:
        return client.put("key", "value").revision


def test_only_a_graceful_stop_makes_a_separate_wal_unnecessary(
    server: Server, tmp_path: Path
) -> None:
    data, copy = server.folder / "data", tmp_path / "copy"
    revision = start_and_put(server)
    server.stop()
    utl("defrag", "--data-dir", data)
    assert revision_of(Path(shutil.copy(data / DATABASE, copy))) == revision
    revision = start_and_put(server)
    server.kill()
    refusals(Path(shutil.copy(data / DATABASE, copy)))
    assert revision_of(copy, ALLOW) < revision
    assert revisions_seen(data, tmp_path) == {revision}
    # The original's WAL may have writes from after the copy was made.
    refusals(shutil.copytree(data, tmp_path / "other") / DATABASE)


def test_a_restore_names_the_flags_that_avoid_reusing_revisions(
    after_power_cut: Path, tmp_path: Path
) -> None:
    utl("snapshot", "save", saved := tmp_path / "saved.db", "--data-dir", after_power_cut)
    ran = run(etcdutl, "snapshot", "restore", saved, "--data-dir", tmp_path / "kept")
    (flags,) = re.findall(r"--bump-revision \d+ --mark-compacted", ran.err)
    assert ran.code == 0 and revision_of(tmp_path / "kept" / DATABASE) == 4
    words = ("snapshot", "restore", saved, "--data-dir", tmp_path / "bumped", *flags.split())
    assert "--bump-revision" not in run(etcdutl, *words).err
    status = utl("snapshot", "status", tmp_path / "bumped" / DATABASE, "-w", "json")
    assert json.loads(status)["revision"] == 1_000_000_004
