"""What snapshots may take of a disk, by how much of it is free."""

import errno
from typing import Any

import pytest

from petcd.storage import disk_space
from petcd.storage.disk_space import DiskSpace

MIB = 1 << 20


class Disk:
    """A disk whose space is what the test says."""

    def __init__(self, total_mib: int, free_mib: int) -> None:
        self.total_mib = total_mib
        self.free_mib = free_mib

    def disk_usage(self, directory: str) -> Any:
        return self.total_mib * MIB, (self.total_mib - self.free_mib) * MIB, self.free_mib * MIB


def room_on(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> DiskSpace:
    monkeypatch.setattr(disk_space, "shutil", disk)
    return DiskSpace("snap")


@pytest.mark.parametrize(("total_mib", "reserve_mib"), [(100_000, 256), (1000, 100)])
def test_a_copy_leaves_the_reserve(
    monkeypatch: pytest.MonkeyPatch, total_mib: int, reserve_mib: int
) -> None:
    found = room_on(Disk(total_mib, reserve_mib + 50), monkeypatch)
    found.expect(50 * MIB)
    with pytest.raises(OSError, match="No space left on device") as caught:
        found.expect(51 * MIB)
    assert caught.value.errno == errno.ENOSPC


@pytest.mark.parametrize(
    ("free_mib", "least_mib"), [(50_000, 128), (20, 10)], ids=["ample", "tight"]
)
def test_space_is_reported_as_short_before_the_disk_is_full(
    monkeypatch: pytest.MonkeyPatch, free_mib: int, least_mib: int
) -> None:
    disk = Disk(100_000, free_mib)
    found = room_on(disk, monkeypatch)
    assert not found.is_short
    disk.free_mib = least_mib
    assert not found.is_short
    disk.free_mib = least_mib - 1
    assert found.is_short


def test_a_transfer_cannot_use_the_space_reserved_for_the_wal(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    disk = Disk(100_000, 1000)
    found = room_on(disk, monkeypatch)
    found.demand(872 * MIB)
    with pytest.raises(OSError, match=r"No space left on device: .* needed .* free") as caught:
        found.demand(873 * MIB)
    assert caught.value.errno == errno.ENOSPC
    disk.free_mib = 200
    found.demand(72 * MIB)
    with pytest.raises(OSError, match="No space left on device"):
        found.demand(73 * MIB)


@pytest.mark.parametrize("has_holes", [True, False])
@pytest.mark.parametrize("disk_mib", [20, 900, 5000, 10_240, 1 << 20])
def test_a_catch_up_fits_beside_the_most_pages_that_a_disk_accepts(disk_mib, has_holes) -> None:
    total = disk_mib * MIB
    pages = disk_space.pages_bytes_max(total, has_holes=has_holes)
    wal = disk_space.wal_bytes() if disk_mib > 4000 else 0
    assert pages * (2 if has_holes else 3) + wal + disk_space.margin_bytes(total) <= total
    assert disk_space.disk_bytes_for(pages, has_holes=has_holes) == pytest.approx(total, abs=9)


@pytest.mark.parametrize(("free", "size"), [(900, 1000), (850, 950), (200, 950)])
def test_the_size_excludes_reserved_blocks_but_not_other_volumes(monkeypatch, free, size) -> None:
    monkeypatch.setattr(disk_space.shutil, "disk_usage", lambda path: (1000, 100, free))
    assert disk_space.measure("/")[:2] == (size, free)
