"""Syncs and locks on file systems that lack a feature."""

import errno
import fcntl
import os
import stat
from unittest.mock import Mock

import pytest

from petcd.base.file_systems import sync_file
from petcd.base.output_file import OutputFile
from petcd.cli.backup.run import _locked
from petcd.embedded.supervisor import _is_locked
from petcd.storage.files import OsFiles


def failing(number):
    return Mock(side_effect=OSError(number, os.strerror(number)))


def publish(path):
    with OutputFile(str(path)) as output:
        output.file.write(b"data")
        output.publish()
    assert path.read_bytes() == b"data"


@pytest.fixture
def macos(monkeypatch):
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(os, "fsync", Mock())
    return lambda full_sync: monkeypatch.setattr(fcntl, "fcntl", full_sync)


def test_macos_flushes_the_drive_for_a_file_and_its_directory(macos, tmp_path):
    macos(Mock())
    publish(tmp_path / "file")
    assert (fcntl.fcntl.call_count, os.fsync.call_count) == (2, 0)


@pytest.mark.parametrize("number", [errno.ENOTSUP, errno.EINVAL, errno.ENOTTY])
def test_a_share_without_full_syncs_gets_fsync(macos, number):
    macos(failing(number))
    sync_file(7)
    os.fsync.assert_called_once_with(7)


def test_a_failed_full_sync_is_not_repeated(macos):
    macos(failing(errno.EIO))
    with pytest.raises(OSError, match="Input/output"):
        sync_file(7)
    os.fsync.assert_not_called()


def test_only_the_wal_requires_directory_syncs(monkeypatch, tmp_path):
    def sync(fd):
        if stat.S_ISDIR(os.fstat(fd).st_mode):
            failing(errno.EINVAL)()

    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fsync", sync)
    publish(tmp_path / "file")
    with pytest.raises(OSError, match="Invalid argument"):
        OsFiles().sync_dir(str(tmp_path))


def test_a_backup_needs_no_locks(monkeypatch, tmp_path):
    monkeypatch.setattr(fcntl, "flock", failing(errno.ENOLCK))
    with _locked(str(tmp_path)):
        publish(tmp_path / "file")


def test_a_running_member_is_found_on_nfs(monkeypatch, tmp_path):
    def flock(file, operation, real=fcntl.flock):
        if fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            failing(errno.EBADF)()
        real(file, operation)

    monkeypatch.setattr(fcntl, "flock", flock)
    (tmp_path / "member").mkdir()
    with open(tmp_path / "member/lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert _is_locked(str(tmp_path))
