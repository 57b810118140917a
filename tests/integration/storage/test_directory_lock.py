"""Whatever writes a data directory holds its lock, and no output file has two writers.

Each writer is interrupted before each of its renames and syncs, and every rival then tries the same
directories. Kernel locks exclude threads of one process just as they exclude processes.
"""

import asyncio
import errno
import fcntl
import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from petcd.base.output_file import OutputFile
from petcd.cli import etcdctl, etcdutl
from petcd.client.snapshot_file import SnapshotFile
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState
from petcd.server.offline.take_over import take_over_at_start
from petcd.server.process.certificates import peer_tls_for
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.storage.datadir import UNFINISHED, DataDir, new_member
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirError, DataDirLocked, StorageError, Unfinished
from petcd.storage.snapshots.file import save_buckets
from petcd.tools import ToolError
from petcd.tools.replaced_data import plan_moves
from testkit.ports import free_port
from tests.support.members.stored_data import unpack
from tests.support.tools.commands import run
from tests.support.tools.petcd_commands import run_petcd

LOG = Logger(level="fatal", style="json", outputs=())


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """A stopped member, its snapshot, a backup, an etcd member and the survivor of two members."""
    root = tmp_path_factory.mktemp("sources")
    for name in ("backup-format-1", "etcd-3.5.1"):
        unpack(name, root / name)
    assert restore_backup(root, "--data-dir", root / "stopped")
    assert utl("snapshot", "save", root / "saved.db", "--data-dir", root / "stopped")
    own, lost = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    pair = f"--initial-cluster=default={own},lost={lost}", f"--initial-advertise-peer-urls={own}"
    assert restore_backup(root, "--data-dir", root / "survivor", *pair)
    return root


def utl(*words):
    return run(etcdutl, *words, "--timeout=1ns").code == 0


def petcd(*words):
    return run_petcd([*map(str, words)]) == 0


def restore_backup(sources, *flags):
    stored = sources / "backup-format-1"
    key = f"--key-file={stored}/backup.key"
    return petcd("backup", "restore", stored / "backups", key, *flags)


def member(data, wal, *flags):
    config = load_config([f"--data-dir={data}", f"--wal-dir={wal}", *flags], {})
    with closing(DataOnDisk(config, LOG, take_over_at_start)) as disk:
        try:
            if config.bootstrap_only:
                asyncio.run(disk.bootstrap_only())
                return True
            tls = peer_tls_for(config, LOG)
            opening = disk.open(tls, lambda rows: None, MemberState(), pytest.fail)
            opened = asyncio.run(opening)[1]
        except DataDirError:
            return False
        opened.wal.close()
        opened.backend.close()
    return True


def replace(data, wal):
    try:
        with plan_moves(str(data), str(wal), 1):
            return True
    except ToolError:
        return False


# Each writer with the data that it starts from, and a function of (sources, data, WAL directory)
# that returns whether the writer succeeded.
WRITERS = {
    "etcdutl snapshot restore": ("", lambda s, d, w: utl(
        "snapshot", "restore", s / "saved.db", "--data-dir", d, "--wal-dir", w)),
    "etcdctl snapshot restore": ("", lambda s, d, w: not run(
        etcdctl, "snapshot", "restore", s / "saved.db", "--data-dir", d, "--wal-dir", w).code),
    "backup restore": ("", lambda s, d, w: restore_backup(s, "--data-dir", d, "--wal-dir", w)),
    "etcdutl backup": ("", lambda s, d, w: utl(
        "backup", "--data-dir", s / "stopped", "--backup-dir", d, "--backup-wal-dir", w)),
    "bootstrap only": ("", lambda s, d, w: member(d, w, "--bootstrap-only")),
    "first start": ("", lambda s, d, w: member(d, w)),
    "restart": ("stopped", lambda s, d, w: member(d, w)),
    "start with take-over": ("etcd-3.5.1", lambda s, d, w: member(d, w, "--take-over")),
    "take-over": ("etcd-3.5.1", lambda s, d, w: utl("take-over", d, "--wal-dir", w)),
    "recover": ("survivor", lambda s, d, w: petcd(
        "recover", "--data-dir", d, "--wal-dir", w)),
    "defrag": ("stopped", lambda s, d, w: utl("defrag", "--data-dir", d)),
    "verify": ("stopped", lambda s, d, w: utl("verify", "--data-dir", d, "--wal-dir", w)),
    "salvage": ("stopped", lambda s, d, w: utl(
        "snapshot", "salvage", d.with_suffix(".db"), "--data-dir", d, "--wal-dir", w)),
    "snapshot save": ("stopped", lambda s, d, w: utl(
        "snapshot", "save", d.with_suffix(".db"), "--data-dir", d, "--wal-dir", w)),
}  # fmt: skip
RIVALS = {name: write for name, (_, write) in WRITERS.items()} | {
    "migrate": lambda s, d, w: utl("migrate", "--data-dir", d, "--target-version=3.5"),
    "member replace": lambda s, d, w: replace(d, w),
}
WITHOUT_WAL = ("defrag",)


def listing(root):
    return {path: (path.stat().st_ino, path.is_file() and path.stat().st_size)
            for path in root.rglob("*")}  # fmt: skip


def is_locked(path):
    try:
        DirectoryLock(str(path)).close()
    except DataDirLocked:
        return True
    return False


def lay_out(sources, origin, root):
    """Create a data directory with the data `origin`, if any, and a separate WAL directory."""
    data, wal = root / "data", root / "wal"
    for directory in (data, wal):
        directory.mkdir(parents=True)
    if origin:
        shutil.copytree(sources / origin, data, dirs_exist_ok=True)
        os.rename(data / "member/wal", wal)
    return data, wal


@pytest.mark.parametrize("first", WRITERS)
def test_no_rival_succeeds_or_changes_anything_while_a_writer_runs(
    sources, tmp_path, monkeypatch, first
):
    origin, write = WRITERS[first]
    data, wal = lay_out(sources, origin, tmp_path)
    is_interrupted, steps, failures = threading.Lock(), [], []

    def try_rivals():
        if not (is_locked(data) and (first in WITHOUT_WAL or is_locked(wal))):
            failures.append((len(steps), "unlocked"))
        # The lock is checked at each step, and each rival is tried at every third step.
        for name in [*RIVALS][len(steps) % 3 :: 3]:
            before = listing(tmp_path)
            if RIVALS[name](sources, data, wal) or listing(tmp_path) != before:
                failures.append((len(steps), name))

    def interrupted(call):
        def step(*arguments):
            if is_interrupted.acquire(blocking=False):
                with ThreadPoolExecutor(1) as thread:
                    thread.submit(try_rivals).result()
                steps.append(call)
                is_interrupted.release()
            return call(*arguments)

        return step

    with monkeypatch.context() as patch:
        for name in ("rename", "replace", "fsync"):
            patch.setattr(os, name, interrupted(getattr(os, name)))
        assert write(sources, data, wal)
    assert len(steps) >= 3 and not failures
    assert not is_locked(data) and not is_locked(wal)
    assert utl("verify", "--data-dir", data, "--wal-dir", wal)


def contents(*directories):
    paths = [path for each in directories for path in (each, *each.rglob("*"))]
    return {path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in paths}


@pytest.mark.parametrize("step", [1, 4, 7])
@pytest.mark.parametrize("name", WRITERS)
def test_a_writer_leaves_directories_unchanged_that_appear_at_its_paths(
    sources, tmp_path, monkeypatch, name, step
):
    origin, write = WRITERS[name]
    data, wal = lay_out(sources, origin, tmp_path)
    volumes = lay_out(sources, origin or "stopped", tmp_path / "volumes")
    fsync, syncs, before = os.fsync, [], {}

    def replace_at_the_step(fd):
        syncs.append(fd)
        if len(syncs) == step:
            for place, volume in zip((data, wal), volumes, strict=True):
                place.rename(place.with_suffix(".covered"))
                volume.rename(place)
            before.update(contents(data, wal))
        fsync(fd)

    monkeypatch.setattr(os, "fsync", replace_at_the_step)
    with DirectoryLock(str(volumes[0])):  # A first start would continue with the new directory.
        write(sources, data, wal)
    assert contents(data, wal) == before if before else step > 3


@pytest.mark.parametrize("name", WRITERS)
def test_messages_show_the_real_path(sources, tmp_path, monkeypatch, capfd, name):
    origin, write = WRITERS[name]
    results, plain_run = [], run
    monkeypatch.setitem(globals(), "run", lambda *a: results.append(plain_run(*a)) or results[-1])
    assert write(sources, *lay_out(sources, origin, tmp_path / "healthy"))
    data, wal = lay_out(sources, origin, tmp_path / "failing")

    def fail(old, new):
        raise OSError(errno.EIO, "Input/output error", old, None, new)

    for function in ("rename", "replace"):
        monkeypatch.setattr(os, function, fail)
    try:
        write(sources, data, wal)
    except (OSError, StorageError) as error:
        results.append(str(error))
    assert "/proc/" not in f"{results} {capfd.readouterr()}"


def test_closing_removes_no_directory_that_has_replaced_the_created_one(tmp_path):
    with DirectoryLock(str(tmp_path / "data")):
        (tmp_path / "data").rename(tmp_path / "moved")
        (tmp_path / "data").mkdir()
    assert (tmp_path / "data").is_dir()


def test_two_data_directories_cannot_share_a_wal_directory_that_is_still_empty(sources, tmp_path):
    with closing(DataDir(path=str(tmp_path / "first"), wal_dir=str(tmp_path / "wal"))):
        for name, (origin, write) in WRITERS.items():
            assert origin or not write(sources, tmp_path / "second", tmp_path / "wal"), name
    assert os.listdir(tmp_path) == ["first"]


@pytest.mark.parametrize("name", WRITERS)
def test_the_lock_of_a_released_member_or_of_etcd_excludes_a_writer(sources, tmp_path, name):
    origin, write = WRITERS[name]
    data = Path(shutil.copytree(sources / (origin or "stopped"), tmp_path / "data"))
    with open(data / ("member/snap/db" if "etcd" in origin else "member/lock"), "ab") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        before = listing(tmp_path)
        assert not write(sources, data, data / "member/wal")
    assert listing(tmp_path) == before


def test_a_writer_that_ignores_the_lock_cannot_get_its_files_published(tmp_path):
    """A restore by petcd 0.3.0 takes no lock, and removes and recreates UNFINISHED."""
    with DirectoryLock(str(tmp_path)) as lock, new_member(lock) as work:
        Path(work, "db").write_text("complete")
        shutil.rmtree(tmp_path / UNFINISHED, ignore_errors=True)
        (tmp_path / UNFINISHED).mkdir()
        (tmp_path / UNFINISHED / "db").write_text("half")
    assert (tmp_path / "member/db").read_text() == "complete"


def test_a_member_does_not_start_on_what_a_killed_restore_left(tmp_path):
    with DirectoryLock(str(tmp_path / "a")) as lock, new_member(lock):
        shutil.copytree(tmp_path / "a", tmp_path / "killed")
    with pytest.raises(Unfinished):
        DataDir(path=str(tmp_path / "killed"))
    with DirectoryLock(str(tmp_path / "killed")) as lock, new_member(lock):
        pass
    assert os.listdir(tmp_path / "killed") == ["member"]


def test_a_file_system_that_cannot_lock_directories_still_protects_a_member(tmp_path, monkeypatch):
    flock = fcntl.flock

    def only_files(fd, how):
        if os.path.isdir(fd):
            raise OSError(errno.EBADF, "Bad file descriptor")
        flock(fd, how)

    monkeypatch.setattr(fcntl, "flock", only_files)
    with closing(DataDir(path=str(tmp_path))), pytest.raises(DataDirLocked):
        DataDir(path=str(tmp_path))


@pytest.mark.parametrize("second", [SnapshotFile, lambda path: save_buckets(iter(()), path)])
def test_a_second_writer_of_an_output_file_is_rejected(tmp_path, second):
    path = str(tmp_path / "out")
    Path(path + ".part").write_bytes(b"left by a killed command")
    with OutputFile(path) as first:
        first.file.write(b"first")
        first.file.flush()
        with pytest.raises(OSError, match="another command is writing this file"):
            second(path)
        first.publish()
        later = OutputFile(path)
    with later:
        assert os.path.exists(later.part)
    assert Path(path).read_bytes() == b"first" and os.listdir(tmp_path) == ["out"]


def test_a_restore_keeps_a_snapshot_file_that_appeared_after_its_check(
    sources, tmp_path, monkeypatch
):
    path = tmp_path / "out.db"
    monkeypatch.setattr(os, "fsync", lambda fd: path.write_text("another revision"))
    assert not restore_backup(sources, "--snapshot", path)
    assert path.read_text() == "another revision"
