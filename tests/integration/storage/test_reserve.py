"""The database and the WAL on a real disk that is full."""

import errno
import os
import shutil
import subprocess
from contextlib import closing

import lmdb
import pytest

from petcd.core.raft.types import ConfState, Entry, EntryType, HardState
from petcd.storage import holes
from petcd.storage.backend import KEY
from petcd.storage.disk_space import DiskSpace
from petcd.storage.errors import DiskFull, StorageFailed
from petcd.storage.files import OsFiles
from petcd.storage.lmdb import full_disk
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import write_database
from petcd.storage.reserve import RESERVE_NAME, Reserve
from petcd.storage.wal.log import Wal
from testkit.small_disks import XFS_BYTES_MIN, CannotMount, fill, release, small_disk

MIB = 1 << 20


@pytest.fixture
def disk(tmp_path, request):
    kind = getattr(request, "param", "tmpfs")
    size_bytes = 40 * MIB if kind == "tmpfs" else XFS_BYTES_MIN
    try:
        with small_disk(tmp_path / "disk", size_bytes, kind) as mounted:
            yield mounted
    except CannotMount as error:
        pytest.skip(str(error))


@pytest.fixture
def backend(disk):
    with closing(LmdbBackend(str(disk / "db"))) as opened:
        opened.keep_reserve(4 * MIB)
        fill(disk)
        yield opened


def put_rows(backend, first, count):
    for number in range(first, first + count):
        backend.put(KEY, number.to_bytes(17, "big"), bytes(1000))


def test_a_commit_takes_only_a_part_of_the_reserve_and_the_disk_is_low(disk, backend):
    assert not backend.is_low()
    put_rows(backend, 0, 500)
    backend.commit()
    assert 2 * MIB < backend.reserve.size_bytes < 4 * MIB
    assert backend.is_low()
    release(disk)
    backend.keep_reserve(4 * MIB)
    assert not backend.is_low()


def test_a_commit_that_exceeds_the_reserve_stays_readable_and_is_repeated(disk, backend):
    put_rows(backend, 0, 6000)
    batch = backend.begin_commit()
    with pytest.raises(DiskFull):
        backend.write_commit(batch)
    assert len(list(backend.scan(KEY, b"", None))) == 6000
    release(disk)
    backend.write_commit(batch)
    backend.end_commit(batch)
    size_bytes = backend.size_in_use()
    backend.close()
    with closing(LmdbBackend(backend.path)) as again:
        assert (again.bookkeeping_fault, again.size_in_use()) == ("", size_bytes)


def test_a_failed_commit_is_fatal_if_the_file_has_lost_a_page(disk, backend, monkeypatch):
    def sync(fd):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    put_rows(backend, 0, 500)
    batch = backend.begin_commit()
    with monkeypatch.context() as patch, pytest.raises(StorageFailed) as failure:
        patch.setattr(full_disk, "sync_data", sync)
        backend.write_commit(batch)
    assert type(failure.value) is StorageFailed
    release(disk)
    with pytest.raises(StorageFailed):
        backend.write_commit(batch)


def test_the_database_opens_although_another_program_has_taken_the_lock_files_space(disk, backend):
    backend.close()
    os.unlink(backend.path + "-lock")
    fill(disk)
    LmdbBackend(backend.path).close()


def test_a_wal_that_deletes_its_old_segments_lives_within_its_reserve(disk):
    directory = str(disk / "wal")
    with closing(Wal.create(directory, b"id", segment_bytes=MIB, background=False)) as wal:
        wal.reserve.keep(2 * MIB)
        fill(disk)
        for index in range(1, 1001):
            entry = Entry(EntryType.NORMAL, 1, index, bytes(20_000))
            wal.save(HardState(1, 1, index), [entry])
            wal.sync()
            if wal.reserve.is_short:
                assert wal.rewrite(index - 1, 1, ConfState(voters=[1]), [entry]) == ""
                wal.purge(1)
                start = index - 1
    wal, replay = Wal.open(directory, (start, 1), background=False)
    wal.close()
    assert [entry.index for entry in replay.entries] == list(range(start + 1, 1001))
    assert wal.reserve.size_bytes > MIB


def test_a_deleted_or_sparse_reserve_is_allocated_again(disk):
    reserve, free_bytes = Reserve(str(disk)), shutil.disk_usage(disk).free
    reserve.keep(MIB)
    (disk / RESERVE_NAME).unlink()
    reserve.keep(MIB)
    assert shutil.disk_usage(disk).free == free_bytes - MIB
    os.truncate(disk / RESERVE_NAME, 2 * MIB)
    Reserve(str(disk)).keep(2 * MIB)
    assert shutil.disk_usage(disk).free == free_bytes - 2 * MIB


def test_the_disk_is_not_full_right_after_a_defragmentation_has_freed_space(disk, backend):
    release(disk)
    put_rows(backend, 0, 6000)
    backend.commit()
    for number in range(6000):
        backend.delete(KEY, number.to_bytes(17, "big"))
    backend.commit()
    fill(disk, MIB)
    backend.keep_reserve(8 * MIB)
    backend.reserve.shrink(4 * MIB)
    assert backend.reserve.is_short
    backend.defragment()
    assert not backend.is_low()


def test_a_stalled_commit_leaves_the_space_for_the_next_start(disk, backend):
    put_rows(backend, 0, 6000)
    with pytest.raises(DiskFull):
        backend.commit()
    backend.close()
    os.unlink(disk / "db-lock")
    fill(disk)
    LmdbBackend(str(disk / "db")).close()


@pytest.mark.parametrize("is_full", [True, False])
def test_an_io_error_is_a_full_disk_only_if_an_allocation_fails(disk, backend, is_full):
    def commit():
        raise lmdb.Error(f"mdb_txn_commit: {os.strerror(errno.EIO)}")

    if not is_full:
        release(disk)
    else:
        backend.reserve.shrink(0)
        fill(disk)
    size_bytes = os.path.getsize(backend.path)
    with pytest.raises(DiskFull if is_full else lmdb.Error, match="Input/output error"):
        full_disk.commit_with_reserve(commit, backend.held, backend.reserve)
    assert (backend.reserve.is_short, os.path.getsize(backend.path)) == (is_full, size_bytes)


def test_a_new_database_that_does_not_fit_is_a_full_disk(disk):
    fill(disk, MIB)
    rows = [(number.to_bytes(17, "big"), bytes(1000)) for number in range(3000)]
    with pytest.raises(DiskFull):
        write_database(str(disk / "db"), [(KEY, iter([rows]))])


@pytest.mark.parametrize("disk", ["btrfs"], indirect=True)
def test_a_growing_reserve_returns_each_margin(disk):
    reserve, free_bytes = Reserve(str(disk)), shutil.disk_usage(disk).free
    for step in range(1, 40):
        reserve.keep(MIB + step * 10_000, margin_bytes=8 * MIB)
    with (disk / RESERVE_NAME).open() as file:
        os.fsync(file.fileno())
    subprocess.run(["sync", "-f", disk], check=True)
    assert not reserve.is_short and shutil.disk_usage(disk).free > free_bytes - 4 * MIB


def test_a_reserve_leaves_the_margin_of_a_nearly_full_disk(disk):
    fill(disk, 5 * MIB)
    reserve = Reserve(str(disk))
    reserve.keep(4 * MIB, margin_bytes=2 * MIB)
    assert reserve.is_short and 2 * MIB <= reserve.size_bytes <= 3 * MIB
    assert shutil.disk_usage(disk).free == 5 * MIB - reserve.size_bytes


def test_the_margin_costs_no_zeros_without_fallocate(disk, monkeypatch):
    monkeypatch.setattr(holes, "_FALLOCATE", None)
    reserve = Reserve(str(disk))
    reserve.keep(MIB, margin_bytes=100 * MIB)  # Zeros would not fit.
    assert not reserve.is_short and (disk / RESERVE_NAME).stat().st_size == MIB


@pytest.mark.parametrize("disk", ["xfs"], indirect=True)
def test_blocks_that_xfs_holds_for_a_growing_copy_count_as_free(disk):
    space, free_bytes = DiskSpace(str(disk)), shutil.disk_usage(disk).free
    with (disk / "copy").open("wb", buffering=0) as file:
        while shutil.disk_usage(disk).free > free_bytes - file.tell() - 8 * MIB:
            file.write(bytes(MIB))
        assert space.has_room(free_bytes - file.tell() - XFS_BYTES_MIN // 10)


@pytest.mark.parametrize("disk", ["btrfs"], indirect=True)
def test_free_pages_are_reused_on_a_copy_on_write_disk_without_a_free_block(disk):
    with closing(LmdbBackend(str(disk / "db"))) as backend:
        put_rows(backend, 0, 6000)
        backend.commit()
        for number in range(6000):
            backend.delete(KEY, number.to_bytes(17, "big"))
        backend.commit()
        for first in range(2):  # LMDB keeps the pages of the last commits.
            put_rows(backend, first, 1)
            backend.commit()
        fill(disk)
        put_rows(backend, 2, 1000)
        backend.commit()
        assert len(list(backend.scan(KEY, b"", None))) == 1002


@pytest.mark.parametrize("disk", ["btrfs"], indirect=True)
def test_the_zeros_of_a_wal_segment_hold_their_space_on_a_copy_on_write_disk(disk):
    with closing(OsFiles().create(str(disk / "segment"))) as file:
        file.write(0, bytes(MIB))
        file.sync()
        for offset in range(0, MIB, MIB // 8):
            fill(disk)  # also takes what the last sync has freed
            file.write(offset, b"entry" * 20_000)
            file.sync()
    assert (disk / "segment").read_bytes().count(b"entry") == 8 * 20_000
