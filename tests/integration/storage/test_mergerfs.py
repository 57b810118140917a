"""A member's files on mergerfs, where a rename changes inode numbers and a replacement does not."""

import fcntl
import os
import shutil
import subprocess
from contextlib import closing, contextmanager

import pytest

from petcd.base.output_file import OutputFile
from petcd.server.start.directory_watch import find_loss
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirLocked, ReadInterrupted
from petcd.storage.lmdb.reader import LmdbReader
from testkit.polling import wait_until
from tests.support.harness.external_tools import require_tool
from tests.support.members.member_files import PLACES, Files, replace_with_copy

pytestmark = pytest.mark.slow
FILES = ("data/member/snap/db", "data/member/wal/*.wal")


@contextmanager
def mounted(directory, options):
    """Yield a pool of `directory`/disk. The mount is in a private namespace, so it cannot leak."""
    if (
        os.geteuid()
        or not os.path.exists("/dev/fuse")
        or subprocess.call(["unshare", "-m", "true"])
    ):
        pytest.skip("the kernel lacks FUSE or mount namespaces for this user")
    for name in ("disk", "pool"):
        (directory / name).mkdir()
    options += ",use_ino,cache.files=auto-full,minfreespace=1M"
    command = [
        require_tool("mergerfs"),
        "-f",
        "-o",
        options,
        directory / "disk",
        directory / "pool",
    ]
    with subprocess.Popen(["setpriv", "--pdeathsig=KILL", "unshare", "-m", *command]) as process:
        try:
            (pool := directory / "link").symlink_to(f"/proc/{process.pid}/root{directory}/pool")
            wait_until((pool / ".mergerfs").exists, "mergerfs has not mounted the pool")
            yield pool
        finally:
            process.kill()


@pytest.fixture(params=[0, 600], ids=["uncached", "cached"])
def pool(request, tmp_path):
    caches = f"cache.attr={request.param},cache.entry={request.param}"
    with mounted(tmp_path, f"inodecalc=path-hash,{caches}") as path:
        yield path


@pytest.fixture
def files(pool):
    with closing(Files(pool)) as opened:
        yield opened


def assert_no_loss(files):
    assert all(files.held()) and find_loss(files.held) is None
    for held in files.held():
        os.utime(held.path)  # refreshes the cached attributes, as their expiry would
    assert find_loss(files.held) is None
    segment = files.wal.held.fd
    os.ftruncate(segment, os.fstat(segment).st_size)  # refreshes them through the descriptor
    assert find_loss(files.held) is None


def test_the_members_own_renames_are_no_loss(files):
    assert_no_loss(files)
    with closing(files.backend.snapshot_view()):  # keeps the first database open
        for step in files.steps * 2:
            step()
            assert_no_loss(files)


def test_a_directory_that_was_just_renamed_into_place_is_no_loss(pool):
    with closing(Files(pool / "staged")) as files:
        (segment,) = pool.rglob("*.wal")
    segment.unlink()
    assert all(path.stat() for path in pool.rglob("*"))  # fills the cache
    (pool / "staged").rename(pool / "final")
    with closing(Files(pool / "final")) as files:
        assert_no_loss(files)


def test_a_path_that_follows_a_rename_is_no_loss(pool, files):
    (pool / "data").rename(pool / "moved")
    (pool / "data").symlink_to("moved")
    assert_no_loss(files)


def delete(path):
    (shutil.rmtree if path.is_dir() else os.unlink)(path)


def recreate(path):
    create = path.mkdir if path.is_dir() else path.touch
    delete(path)
    create()


@pytest.mark.parametrize("change", [delete, recreate, replace_with_copy])
@pytest.mark.parametrize("pattern", [*PLACES, *FILES])
def test_a_real_loss_is_found(pool, files, pattern, change):
    assert_no_loss(files)
    change(path := max(pool.glob(pattern)))
    assert f"no longer at its path: {path} was " in str(find_loss(files.held))


@pytest.mark.parametrize("pattern", FILES)
def test_a_replacement_on_the_underlying_disk_is_found_by_its_inode_number(tmp_path, pattern):
    options = "inodecalc=hybrid-hash,cache.attr=0"
    with mounted(tmp_path, options) as pool, closing(Files(pool)) as files:
        replace_with_copy(max((tmp_path / "disk").glob(pattern)))
        assert "was replaced" in str(find_loss(files.held))


@pytest.mark.parametrize(("name", "lock"), [("out.part", OutputFile), ("out", DirectoryLock)])
def test_a_lock_on_a_replaced_file_does_not_count(pool, monkeypatch, name, lock):
    monkeypatch.setattr(fcntl, "flock", lambda *_: recreate(pool / name))
    with pytest.raises((OSError, DataDirLocked), match="another"):
        lock(str(pool / "out"))


def test_a_reader_notices_that_its_lock_file_was_replaced(pool):
    Files(pool).close()
    with closing(LmdbReader(str(pool / FILES[0]))) as reader:
        recreate(pool / f"{FILES[0]}-lock")
        with pytest.raises(ReadInterrupted):
            list(next(reader.buckets())[1])
