"""A copy of the database never uses the disk space that the WAL needs."""

import os
import shutil
import time
from types import SimpleNamespace

import pytest

from petcd.storage.errors import CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.guarded_copy import write_guarded

GIB = 1 << 30


@pytest.fixture
def disk(monkeypatch):
    usage = SimpleNamespace(total=100 * GIB, free=10 * GIB)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    return usage


def test_a_copy_is_stopped_when_the_disk_fills_up(disk, tmp_path):
    def write(fd):
        disk.free = 1000
        until_s = time.monotonic() + 20
        while time.monotonic() < until_s:
            os.pwrite(fd, b"x", 0)

    with (
        open(tmp_path / "copy", "wb") as file,
        pytest.raises(OSError, match="stopped to leave space for the WAL"),
    ):
        write_guarded(file.fileno(), str(tmp_path), GIB, write)


def test_a_defragmentation_that_does_not_fit_leaves_the_database_usable(disk, tmp_path):
    backend = LmdbBackend(str(tmp_path / "db"))
    backend.put(b"key", b"a", bytes(100_000))
    backend.commit()
    disk.free = 150_000
    backend.begin_defragment()
    with pytest.raises(CopyFailed, match="bytes needed plus a reserve for the WAL"):
        backend.write_defragment()
    backend.cancel_defragment()
    backend.defragment()  # offline, there is no WAL to protect
    assert backend.get(b"key", b"a") == bytes(100_000)
    backend.close()
