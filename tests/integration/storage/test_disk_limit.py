"""Trials for limits that the disk does not show. `test_nospace.py` runs a member under them."""

import errno
import os
import resource
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from petcd.storage.disk_limit import NO_LIMIT, find_limit
from petcd.storage.files import ALLOCATION_TRIAL, OsFiles
from petcd.storage.lmdb import file_space
from petcd.storage.lmdb.backend import LmdbBackend

MIB = 1 << 20


@contextmanager
def file_size_limit(size_bytes: int) -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size_bytes, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


def test_a_trial_finds_only_a_limit_below_the_wanted_size_and_leaves_no_file(
    tmp_path: Path,
) -> None:
    with file_size_limit(50 * MIB):
        found = find_limit(str(tmp_path), file_bytes=32 * MIB, wanted_bytes=64 * MIB)
        assert 48 * MIB <= found <= 50 * MIB
        assert find_limit(str(tmp_path), file_bytes=32 * MIB, wanted_bytes=48 * MIB) == NO_LIMIT
    assert os.listdir(tmp_path) == []


@pytest.mark.skipif(not os.path.ismount("/dev/shm"), reason="needs a tmpfs")
def test_no_memory_is_allocated_to_find_the_limit_of_a_tmpfs() -> None:
    with file_size_limit(3 * MIB + 1):  # A trial would stop at the end of one of its steps.
        assert find_limit("/dev/shm", file_bytes=0, wanted_bytes=4 * MIB) == 3 * MIB + 1


def test_trials_start_near_the_quota_and_end_once_a_limit_is_found(monkeypatch) -> None:
    space, tried = file_space.FileSpace(0), []

    def find(directory: str, *, file_bytes: int, wanted_bytes: int) -> int:
        tried.append(file_bytes // MIB)
        return 400 * MIB if wanted_bytes > 400 * MIB else NO_LIMIT

    monkeypatch.setattr(file_space, "find_limit", find)
    for quota_bytes in (-1, 100 * MIB):
        for space.live_bytes in range(MIB, 300 * MIB, MIB):
            space.file_bytes = space.live_bytes
            space.disk_quota(quota_bytes)
            space.seek_limit("")
    assert tried == [75, 100, 125]


def test_a_write_that_a_trial_has_left_no_space_for_is_repeated(
    tmp_path: Path, monkeypatch
) -> None:
    pwrite, is_full, refused = os.pwrite, [True], threading.Event()

    def write_under_quota(fd: int, data: bytes, offset: int) -> int:
        if is_full:
            refused.set()
            raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))
        return pwrite(fd, data, offset)

    monkeypatch.setattr(os, "pwrite", write_under_quota)
    with closing(OsFiles().create(str(tmp_path / "wal"))) as file:
        with pytest.raises(OSError, match="quota"):
            file.write(0, b"no trial is running")
        refused.clear()
        with ALLOCATION_TRIAL:
            (writer := threading.Thread(target=file.write, args=(0, b"entry"))).start()
            assert refused.wait(30)
            is_full.clear()
        writer.join()
    assert (tmp_path / "wal").read_bytes() == b"entry"


def test_a_commit_in_progress_counts_against_the_disk_only_once(tmp_path, monkeypatch) -> None:
    path, other_bytes = tmp_path / "db", 0
    monkeypatch.setattr(
        "shutil.disk_usage",
        lambda _: (16 * MIB, used := path.stat().st_size + other_bytes, 16 * MIB - used),
    )
    with closing(LmdbBackend(str(path))) as backend:

        def has_room() -> bool:
            return backend.disk_quota(2048 * MIB).last_bytes > backend.size_in_use()

        for numbers in (range(1200), range(1200, 1700)):
            for number in numbers:
                backend.put(b"key", b"%017d" % number, bytes(4100))
            backend.write_commit(batch := backend.begin_commit())
            assert has_room()
            backend.end_commit(batch)
        assert has_room()
        other_bytes = 16 * MIB - path.stat().st_size
        backend.put(b"key", b"9" * 17, b"")
        backend.commit()
        backend.put(b"key", b"8" * 17, b"")
        backend.write_commit(batch := backend.begin_commit())
        assert not has_room()  # Consecutive commits do not hide the files of other programs.
        backend.end_commit(batch)
