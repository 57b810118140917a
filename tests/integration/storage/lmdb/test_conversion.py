"""A crash at any step of a format conversion leaves a directory that opens whole."""

import os
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from petcd.storage.backend import BUCKETS
from petcd.storage.datadir import DataDir
from petcd.storage.errors import CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.conversion import add_checksums
from tests.support.members.stored_data import unpack

Convert = Callable[[DataDir, LmdbBackend], None]


def state(path: Path, convert: Convert = lambda *_: None) -> tuple[int, bool, object]:
    """Return the format, whether the database has checksums, and its rows, after `convert`."""
    with closing(DataDir(path=str(path))) as data, closing(LmdbBackend(data.db_path)) as backend:
        convert(data, backend)
        file = path / "member/format"
        number = int(file.read_text()[0]) if file.exists() else 1
        return number, backend.has_checksums, [[*backend.scan(b, b"", None)] for b in BUCKETS]


def test_a_conversion_resumes_after_a_crash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, crashes, replace = tmp_path / "data", list[Path](), os.replace
    unpack("format-1", path)
    rows = state(path)[2]

    def copy_around(old: str, new: str) -> None:
        crashes.append(shutil.copytree(path, tmp_path / str(len(crashes))))
        replace(old, new)
        crashes.append(shutil.copytree(path, tmp_path / str(len(crashes))))

    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", copy_around)
        state(path, add_checksums)
    assert len(crashes) == 6
    for crashed in crashes:
        assert state(crashed) in [(1, False, rows), (2, False, rows), (2, True, rows)]
        assert state(crashed, add_checksums) == (2, True, rows)
        assert not list(crashed.glob("member/snap/db.*"))


def test_a_full_disk_leaves_the_old_format(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(old: str, new: str) -> None:
        raise OSError("No space left on device")

    unpack("format-1", path := tmp_path / "data")
    before = state(path)
    monkeypatch.setattr(os, "replace", fail)
    with pytest.raises(CopyFailed, match="needs space for a copy"):
        state(path, add_checksums)
    assert state(path) == before


def test_writes_that_were_pending_during_the_conversion_are_kept(tmp_path: Path) -> None:
    unpack("format-1", path := tmp_path / "data")
    with closing(DataDir(path=str(path))) as data, closing(LmdbBackend(data.db_path)) as backend:
        backend.put(b"meta", b"pending", b"1")
        add_checksums(data, backend)
        backend.commit()
        assert backend.has_checksums and backend.stored_get(b"meta", b"pending") == b"1"
