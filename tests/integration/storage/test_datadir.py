"""The data directory is private and locked, and a foreign directory is rejected."""

import os
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from petcd.storage.anchors import real_paths
from petcd.storage.datadir import UNFINISHED, DataDir
from petcd.storage.errors import (
    DataDirError,
    DataDirForeign,
    DataDirLocked,
    DataDirUnusable,
    Unfinished,
    WalLocked,
)
from petcd.storage.wal.log import Wal
from tests.support.harness.shared_group import USER, as_user


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "default.etcd")


def test_a_new_directory_is_private_and_has_etcds_layout(path: str) -> None:
    data = DataDir(path=path)
    assert os.stat(path).st_mode & 0o777 == 0o700
    assert sorted(os.listdir(os.path.join(path, "member"))) == ["format", "lock", "snap"]
    assert real_paths(data.db_path) == os.path.join(path, "member", "snap", "db")
    assert real_paths(data.wal_path) == os.path.join(path, "member", "wal")
    assert os.stat(data.snap_path).st_mode & 0o777 == 0o700
    data.close()
    data.close()


def test_parent_directories_are_created(path: str) -> None:
    DataDir(path=os.path.join(path, "a", "b")).close()
    assert os.path.isdir(os.path.join(path, "a", "b", "member"))


def test_the_log_may_be_elsewhere(path: str, tmp_path: Path) -> None:
    elsewhere = str(tmp_path / "fast" / "wal")
    data = DataDir(path=path, wal_dir=elsewhere)
    assert real_paths(data.wal_path) == elsewhere
    assert os.path.isdir(os.path.dirname(elsewhere))
    data.close()


def test_a_directory_in_use_is_rejected_with_the_pid_of_its_holder(path: str) -> None:
    code = f"from petcd.storage.datadir import DataDir as D; d = D(path={path!r}); print(); input()"
    child = subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    assert child.stdout is not None
    child.stdout.readline()
    with pytest.raises(DataDirLocked) as error:
        DataDir(path=path)
    assert str(error.value).startswith(f"data directory {path} is in use by process {child.pid},")
    child.kill()
    child.communicate()
    DataDir(path=path).close()  # the lock ended with the process


def test_two_members_cannot_have_one_log(path: str, tmp_path: Path) -> None:
    """Both would write into its last segment, and neither could start again."""
    elsewhere = str(tmp_path / "wal")
    first = DataDir(path=path, wal_dir=elsewhere)
    first.lock_wal()
    first.lock_wal()
    with pytest.raises(WalLocked, match="give each member its own --wal-dir"):
        DataDir(path=path + "2", wal_dir=elsewhere)
    first.close()
    second = DataDir(path=path + "2", wal_dir=elsewhere)
    with pytest.raises(WalLocked):
        DataDir(path=path, wal_dir=elsewhere)
    second.close()
    DataDir(path=path, wal_dir=elsewhere).close()


def test_a_log_made_in_the_place_of_an_empty_directory_is_locked(path: str, tmp_path: Path) -> None:
    """An operator may have made it; the log is renamed over it."""
    elsewhere = str(tmp_path / "wal")
    os.mkdir(elsewhere)
    first = DataDir(path=path, wal_dir=elsewhere)
    wal = Wal.create(first.wal_path, b"")
    first.lock_wal()
    with pytest.raises(WalLocked):
        DataDir(path=path + "2", wal_dir=elsewhere)
    wal.close()
    first.close()


def test_a_member_does_not_start_on_an_unfinished_restore(path: str) -> None:
    """It would serve an empty store where an operator has just restored a backup."""
    os.makedirs(os.path.join(path, UNFINISHED, "snap"))
    with pytest.raises(Unfinished, match="rerun the interrupted command"):
        DataDir(path=path)


def test_the_lock_is_held_until_close(path: str) -> None:
    data = DataDir(path=path)
    with pytest.raises(DataDirLocked):
        DataDir(path=path)
    data.close()
    DataDir(path=path).close()


def test_a_directory_with_foreign_content_is_rejected(path: str) -> None:
    os.makedirs(os.path.join(path, "thesis"))
    with pytest.raises(DataDirForeign) as error:
        DataDir(path=path)
    assert error.value.found == "thesis"
    assert os.listdir(path) == ["thesis"]


def test_a_stray_file_is_named_and_left_alone(path: str) -> None:
    os.mkdir(path)
    Path(path, "notes.txt").write_text("...")
    data = DataDir(path=path)
    data.close()
    assert data.strays == ["notes.txt"]
    assert sorted(os.listdir(path)) == ["member", "notes.txt"]


def test_a_file_in_the_place_of_the_directory_is_reported(path: str) -> None:
    Path(path).write_text("...")
    with pytest.raises(DataDirUnusable, match="it is a file, not a directory"):
        DataDir(path=path)


@pytest.mark.parametrize("name", ["lost+found", ".snapshot", "fixtures", "proxy"])
def test_files_that_the_operating_system_creates_are_ignored(path: str, name: str) -> None:
    os.makedirs(os.path.join(path, name))
    DataDir(path=path).close()


def test_an_etcd_data_directory_is_rejected(path: str) -> None:
    os.makedirs(os.path.join(path, "member", "snap"))
    page = bytes(16) + 0xED0CDAED.to_bytes(4, "little") + bytes(4076)
    Path(path, "member", "snap", "db").write_bytes(page)
    with pytest.raises(DataDirForeign, match="the database of an etcd server"):
        DataDir(path=path)
    with pytest.raises(DataDirForeign):  # and the lock is not kept
        DataDir(path=path)


def test_a_file_in_the_way_is_a_clear_error(path: str) -> None:
    Path(path).write_text("a file")
    with pytest.raises(DataDirUnusable) as error:
        DataDir(path=path)
    assert isinstance(error.value, DataDirError)
    assert str(error.value).startswith(f"data directory {path} cannot be used: ")


def test_a_read_only_parent_is_a_clear_error() -> None:
    unprivileged = nullcontext() if os.geteuid() else as_user(USER)
    with TemporaryDirectory() as parent:
        os.chmod(parent, 0o555)
        with unprivileged, pytest.raises(DataDirUnusable, match="Permission denied"):
            DataDir(path=f"{parent}/x.etcd")


def test_the_original_of_a_recovery_is_accepted_once_the_member_is_set_aside(
    tmp_path: Path,
) -> None:
    (tmp_path / "member.before-recover-20300101-1").mkdir()
    with pytest.raises(DataDirForeign):
        DataDir(path=str(tmp_path))
    (tmp_path / "member.old-1").mkdir()
    DataDir(path=str(tmp_path)).close()
