"""When a disk is low, and how free pages are reported."""

from random import Random

import pytest

from petcd.storage.disk_space import Disk
from petcd.storage.lmdb.file_space import EMPTY_BYTES, FileSpace

MB = 1_000_000
QUOTA = 2000 * MB


def space(data: int, live: int, total: int, free: int, file: int = 0) -> FileSpace:
    """Return the state of a file with a complete reserve, and of its disk, given in megabytes."""
    found = FileSpace(data * MB - EMPTY_BYTES)
    found.live_bytes, found.file_bytes = live * MB, (file or live) * MB
    found.limit_bytes, found.overflow_bytes = 1 << 40, min(2 * data, live) * MB
    found.disk = Disk(total * MB, free * MB) if total else Disk()
    found.owned_bytes = found.file_bytes + found.reserve_bytes()
    return found


def test_no_figure_of_the_disk_makes_it_low_before_it_refuses_space() -> None:
    assert not space(data=1400, live=2800, total=3000, free=0).is_low(100 * MB)


@pytest.mark.parametrize(("file", "has_room"), [(2800, False), (2850, False), (2860, True)])
def test_free_pages_replace_the_margin_and_the_missing_reserve(file: int, has_room: bool) -> None:
    found = space(data=1400, live=2800, total=3000, free=0, file=file)
    found.owned_bytes -= 10 * MB
    found.is_short = True
    assert found.is_low(0) != has_room and found.is_low(10 * MB)


def test_a_limit_of_the_file_size_leaves_room_for_the_reserve() -> None:
    found = space(data=1400, live=2800, total=90_000, free=80_000)
    found.limit_bytes = 2850 * MB
    assert found.is_low(0)


def test_the_reserve_holds_a_tombstone_for_each_key_but_never_more_than_the_rows() -> None:
    found = space(data=1400, live=2800, total=90_000, free=80_000)
    found.note_keys(count=1_000_000, key_bytes=28 * MB)
    assert found.reserve_bytes() - found.working_bytes() == 100 * MB
    found.note_keys(count=1000, key_bytes=1000 * 4100)
    assert found.reserve_bytes() - found.working_bytes() >= 1000 * 2 * 4096
    found.note_keys(count=1_000_000, key_bytes=9000 * MB)
    assert found.reserve_bytes() - found.working_bytes() == found.live_bytes


def test_the_plan_leaves_room_for_a_copy_unless_the_pages_are_below_the_quota() -> None:
    crowded = space(data=1400, live=2800, total=6000, free=3000)
    assert crowded.compaction_target(QUOTA) <= crowded.in_use_bytes()
    assert space(data=1900, live=3800, total=20_000, free=15_000).compaction_target(QUOTA) > QUOTA
    random = Random(1)
    for _ in range(2000):
        live, total = random.randrange(1, 2000), random.randrange(1, 9000)
        found = space(random.randint(1, live), live, total, free=9000)
        assert found.compaction_target(QUOTA) - found.in_use_bytes() >= QUOTA - found.live_bytes


def test_the_plan_follows_the_files_of_other_programs() -> None:
    assert space(data=400, live=800, total=90_000, free=90).compaction_target(QUOTA) == 445 * MB


def test_free_pages_count_as_the_data_that_they_held() -> None:
    assert space(data=400, live=800, total=0, free=0, file=3000).reusable_bytes() == 1100 * MB
    assert space(data=800, live=800, total=0, free=0, file=3000).reusable_bytes() == 2200 * MB
