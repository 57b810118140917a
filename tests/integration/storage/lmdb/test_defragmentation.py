"""A defragmentation packs rows densely, and never harms the database or the WAL's disk space."""

import os
import platform
import random
import resource
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from petcd.storage.errors import BackendCorrupt, CopyFailed
from petcd.storage.lmdb import database_file
from petcd.storage.lmdb.backend import LmdbBackend

MIB = 1 << 20
PAGE = resource.getpagesize()


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[LmdbBackend]:
    opened = LmdbBackend(str(tmp_path / "db"))
    yield opened
    opened.close()


@pytest.fixture
def disk(monkeypatch, tmp_path):
    """A disk of `total` bytes that holds only `tmp_path`, and records its least free space."""
    state = SimpleNamespace(total=1000 * MIB, least_free=1000 * MIB)

    def usage(path):
        free = state.total - sum(file.stat().st_size for file in tmp_path.iterdir())
        state.least_free = min(state.least_free, free)
        return state.total, state.total - free, free

    monkeypatch.setattr(shutil, "disk_usage", usage)
    monkeypatch.setattr(database_file, "_TRANSACTION_BYTES", 1)
    return state


def row_key(number: int) -> bytes:
    return b"%017d" % number


def fill(backend: LmdbBackend, count: int, value_bytes: int) -> None:
    for number in range(count):
        backend.put(b"key", row_key(number), bytes(value_bytes))
    backend.commit()


def thin_out(backend: LmdbBackend, count: int) -> None:
    """Keep every third row, which leaves the pages too full for LMDB to merge them."""
    for number in range(count):
        if number % 3:
            backend.delete(b"key", row_key(number))
    backend.commit()


def rows_of(backend: LmdbBackend) -> list[tuple[bytes, bytes]]:
    return list(backend.scan(b"key", b"", None))


def defragment_online(backend: LmdbBackend) -> None:
    backend.begin_defragment()
    backend.write_defragment()
    backend.move_defragmented()
    backend.end_defragment()()


def check_unharmed(backend: LmdbBackend, rows: list[tuple[bytes, bytes]]) -> None:
    backend.cancel_defragment()
    assert sorted(os.listdir(os.path.dirname(backend.path))) == ["db", "db-lock"]
    backend.put(b"meta", b"a", b"1")
    backend.commit()
    assert not backend.pending and rows_of(backend) == rows


@pytest.mark.parametrize("defragment", [defragment_online, LmdbBackend.defragment])
@pytest.mark.parametrize("value_bytes", [100, 300, 950])
def test_scattered_rows_are_packed_into_full_pages(backend, defragment, value_bytes):
    count = 6 * MIB // value_bytes // 4
    fill(backend, count, value_bytes)
    thin_out(backend, count)
    rows = rows_of(backend)
    defragment(backend)
    # A row has 64 bytes of keys, checksums and headers, and the other buckets take a few pages.
    assert os.path.getsize(backend.path) < 1.1 * len(rows) * (value_bytes + 64) + 12 * PAGE
    assert rows_of(backend) == rows


def test_a_copy_stops_before_it_uses_the_space_of_the_wal(backend, disk):
    fill(backend, 8 * MIB // PAGE, PAGE // 2 + 50)  # The data fits, but takes twice as many pages.
    rows, disk.total = rows_of(backend), backend.size() + 6 * MIB
    backend.begin_defragment()
    with pytest.raises(CopyFailed, match="bytes needed plus a margin for the WAL"):
        backend.write_defragment()
    assert disk.least_free > disk.total // 20 - 10 * PAGE
    check_unharmed(backend, rows)
    backend.defragment()  # offline, there is no WAL to protect
    assert rows_of(backend) == rows


def test_a_copy_that_cannot_fit_does_not_start(backend, disk):
    fill(backend, 4000, 1000)
    disk.total = backend.size() + 3 * MIB
    backend.begin_defragment()
    with pytest.raises(CopyFailed, match="bytes needed plus a margin for the WAL"):
        backend.write_defragment()
    assert disk.least_free == 3 * MIB - os.path.getsize(backend.path + "-lock")


def test_the_disk_needs_space_only_for_the_dense_copy(backend, disk):
    fill(backend, 12_000, 300)
    thin_out(backend, 12_000)
    before = backend.size()
    disk.total = before + 5 * MIB // 2
    defragment_online(backend)
    assert backend.size() < before // 2


def test_a_stopping_member_abandons_the_copy(backend, disk):
    fill(backend, 4000, 1000)
    rows, answers = rows_of(backend), iter([False] * 8)
    backend.begin_defragment()
    with pytest.raises(CopyFailed, match="the member is stopping"):
        backend.write_defragment(lambda: next(answers, True))
    check_unharmed(backend, rows)


def test_a_corrupt_row_is_not_copied_under_a_new_checksum(backend):
    value = random.Random(1).randbytes(100)
    fill(backend, 1000, 100)
    backend.put(b"key", row_key(1000), value)
    backend.commit()
    with open(backend.path, "r+b") as file:
        file.seek(file.read().index(value))
        file.write(bytes([value[0] ^ 1]))
    with pytest.raises(BackendCorrupt, match="wrong checksum"):
        backend.defragment()
    assert sorted(os.listdir(os.path.dirname(backend.path))) == ["db", "db-lock"]


def test_the_last_step_neither_waits_for_the_disk_nor_frees_the_old_file(backend, monkeypatch):
    fill(backend, 1000, 100)
    backend.begin_defragment()
    backend.write_defragment()
    backend.move_defragmented()
    view = backend.snapshot_view()  # of the old file, which has lost its name
    assert len(list(view.scan(b"key", b"", None))) == len(rows_of(backend)) == 1000
    view.close()
    old = backend._env
    with monkeypatch.context() as patch:
        for name in ("open", "close", "fsync", "replace", "unlink"):
            patch.delattr(os, name)
        close_old = backend.end_defragment()
    assert old.stat()
    close_old()
    with pytest.raises(Exception, match="closed"):
        old.stat()


@pytest.mark.parametrize("steps", [1, 2, 3])
def test_a_member_that_stops_after_any_step_has_all_its_rows(backend, steps):
    fill(backend, 1000, 100)
    rows = rows_of(backend)
    backend.begin_defragment()
    for step in (backend.write_defragment, backend.move_defragmented, backend.end_defragment)[
        :steps
    ]:
        step()
    backend.close()
    reopened = LmdbBackend(backend.path)
    check_unharmed(reopened, rows)
    reopened.close()


LARGE_COMMIT = """
from concurrent.futures import ThreadPoolExecutor
from petcd.storage.lmdb.backend import LmdbBackend
def print_anonymous_kib():
    print(open("/proc/self/status").read().split("RssAnon:")[1].split()[0])
backend, worker = LmdbBackend("./db"), ThreadPoolExecutor(1)
print_anonymous_kib()
for number in range(8000):
    backend.put(b"key", b"%017d" % number, bytes(3000))
worker.submit(backend.commit).result()
print_anonymous_kib()
worker.submit(backend.defragment).result()
print_anonymous_kib()
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_the_memory_of_a_large_commit_is_returned(tmp_path):
    output = subprocess.check_output([sys.executable, "-c", LARGE_COMMIT], cwd=tmp_path)
    before, committed, defragmented = map(int, output.split())
    assert committed - before > 25_000 and defragmented - before < 8000


def test_a_write_error_in_the_copy_leaves_the_database_usable(backend):
    """Another process can fill the disk between a check and the write."""
    fill(backend, 4000, 1000)
    rows, limits = rows_of(backend), resource.getrlimit(resource.RLIMIT_FSIZE)
    backend.begin_defragment()
    resource.setrlimit(resource.RLIMIT_FSIZE, (2 * MIB, limits[1]))
    try:
        with pytest.raises(CopyFailed):
            backend.write_defragment()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    check_unharmed(backend, rows)


@pytest.mark.parametrize("value_bytes", [30, 300, 950])
def test_sparse_pages_count_as_reusable_until_a_defragmentation(backend, value_bytes):
    fill(backend, count := 3_000_000 // (value_bytes + 31), value_bytes)
    thin_out(backend, count)
    backend.space.file_bytes = backend.space.live_bytes  # as after the free pages have been reused
    assert backend.size_reusable() > 0.4 * backend.size_in_use()
    estimate_bytes = backend.space.packed_bytes()
    backend.defragment()
    assert backend.size() < estimate_bytes and backend.size_reusable() < 0.1 * backend.size_in_use()


@pytest.mark.parametrize("sizes", [(30,), (1340,), (2010,), (4100,), (1990, 90), (1990, 2010, 90)])
def test_a_defragmented_file_never_asks_for_another_defragmentation(backend, sizes):
    for number in range(2_000_000 * len(sizes) // (sum(sizes) + 31)):
        backend.put(b"key", row_key(number), bytes(sizes[number % len(sizes)]))
    backend.commit()
    backend.defragment()
    assert backend.size_reusable() < 0.05 * backend.size_in_use()
