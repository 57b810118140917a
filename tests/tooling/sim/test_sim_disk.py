"""The simulated disk preserves synced data, and may lose any part of the unsynced data."""

import errno
from random import Random

import pytest

from sim.disk import SECTOR_BYTES, Disk
from sim.loop import ProcessKilled

pytestmark = pytest.mark.slow

PATH = "/d/file"


def disk_with(data: bytes, seed: int = 1) -> Disk:
    """A disk whose only file holds `data`, synced."""
    disk = Disk(Random(seed))
    disk.make_directory("/d")
    file = disk.create(PATH)
    file.write(0, data)
    file.sync()
    disk.sync_dir("/d")
    return disk


def outcomes(write: bytes, before: bytes, seeds: int = 300) -> set[bytes]:
    """Return the file contents that crashes leave after one unsynced write."""
    found = set()
    for seed in range(seeds):
        disk = disk_with(before, seed)
        disk.open(PATH).write(0, write)
        disk.crash()
        found.add(disk.read(PATH))
    return found


def test_synced_data_survives_a_crash() -> None:
    disk = disk_with(b"synced")
    disk.crash()
    assert disk.read(PATH) == b"synced"


def test_an_unsynced_write_survives_whole_in_part_or_not_at_all() -> None:
    old, new = bytes(3 * SECTOR_BYTES), b"x" * 3 * SECTOR_BYTES
    found = outcomes(new, old)
    assert {old, new} <= found
    sectors = {tuple(data[i] for i in range(0, len(data), SECTOR_BYTES)) for data in found}
    assert len(sectors) == 8, "any sectors without the others"
    assert any(data.count(b"x") % SECTOR_BYTES > 0 for data in found), "torn within a sector"


def test_two_writes_to_one_sector_are_never_reordered() -> None:
    for seed in range(300):
        disk = disk_with(bytes(64), seed)
        file = disk.open(PATH)
        file.write(0, b"a" * 16)
        file.write(16, b"b" * 16)
        disk.crash()
        found = disk.read(PATH)
        assert found[16:17] != b"b" or found[:16] == b"a" * 16


def test_a_killed_process_loses_nothing_that_it_wrote() -> None:
    disk = disk_with(b"old")
    disk.open(PATH).write(0, b"new")
    disk.settle()
    disk.crash()
    assert disk.read(PATH) == b"new"


def test_directory_operations_are_ordered_and_durable_after_a_sync() -> None:
    found = set()
    for seed in range(50):
        disk = disk_with(b"", seed)
        disk.create("/d/one")
        disk.sync_dir("/d")
        disk.create("/d/two")
        disk.rename("/d/two", "/d/three")
        disk.crash()
        found.add(tuple(disk.names("/d")))
    assert found == {
        ("file", "one"),
        ("file", "one", "two"),
        ("file", "one", "three"),
    }


def test_a_directory_is_renamed_with_its_contents() -> None:
    disk = disk_with(b"data")
    disk.rename("/d", "/e")
    assert disk.names("/d") == [] and disk.names("/e") == ["file"]
    assert disk.read("/e/file") == b"data"


def test_the_cache_may_differ_from_the_disk_after_a_failed_sync() -> None:
    lost = 0
    for seed in range(50):
        disk = disk_with(b"old", seed)
        file = disk.open(PATH)
        file.write(0, b"new")
        disk.sync_fails = True
        with pytest.raises(OSError) as failure:
            file.sync()
        assert failure.value.errno == errno.EIO and disk.failed
        disk.settle()
        assert disk.read(PATH) == b"new"
        assert disk.open(PATH).reread(0, 3) == disk.read(PATH), "the cache is dropped"
        lost += disk.read(PATH) != b"new"
    assert 5 < lost < 45


def test_a_full_disk_accepts_only_writes_that_do_not_extend_a_file() -> None:
    disk = disk_with(b"0123456789")
    disk.full = True
    file = disk.open(PATH)
    file.write(0, b"xx")
    with pytest.raises(OSError) as failure:
        file.write(8, b"yyyy")
    assert failure.value.errno == errno.ENOSPC
    disk.full = False
    file.write(8, b"yyyy")
    assert disk.read(PATH) == b"xx234567yyyy"


def test_a_process_is_killed_during_the_chosen_disk_call() -> None:
    disk = disk_with(bytes(100))

    def kill() -> None:
        raise ProcessKilled

    disk.kill = kill  # type: ignore[assignment]
    disk.crash_in = 2
    file = disk.open(PATH)
    file.write(0, b"a" * 50)
    with pytest.raises(ProcessKilled):
        file.write(50, b"b" * 50)
    written = disk.read(PATH)
    assert written[:50] == b"a" * 50
    assert written[50:].rstrip(b"\0") == b"b" * written.count(b"b")


def test_a_wal_write_fails_while_a_worker_uses_the_wal() -> None:
    disk = disk_with(b"")
    file = disk.create("/d/1.wal")
    disk.is_taken = lambda: True
    with pytest.raises(AssertionError, match="two callers"):
        file.write(0, b"x")
