"""When the disk lowers the quota, and how free pages are reported."""

from random import Random

import pytest

from petcd.storage.disk_space import UNLIMITED, Disk
from petcd.storage.lmdb.file_space import EMPTY_BYTES, FileSpace

MB = 1_000_000
QUOTA = 2000 * MB


def space(data: int, live: int, total: int, free: int, file: int = 0, mapped: int = 0) -> FileSpace:
    """Return the state of a file and its disk, given in megabytes."""
    found = FileSpace(data * MB - EMPTY_BYTES)
    found.live_bytes, found.file_bytes = live * MB, (file or live) * MB
    found.map_bytes, found.overflow_bytes = mapped * MB or 1 << 40, min(2 * data, live) * MB
    found.disk = Disk(total * MB, free * MB) if total else Disk()
    return found


def planned(found: FileSpace) -> int:
    return min(QUOTA, found.disk_quota(QUOTA).planned_bytes)


def test_the_plan_rejects_no_write_that_a_quota_on_pages_accepts() -> None:
    random = Random(1)
    for _ in range(2000):
        live, total = random.randrange(1, 2000), random.randrange(1, 9000)
        found = space(random.randint(1, live), live, total, random.randrange(total))
        assert planned(found) - found.in_use_bytes() >= QUOTA - found.live_bytes


@pytest.mark.parametrize(
    "found",
    [
        space(data=1900, live=3800, total=20_000, free=15_000),
        space(data=1900, live=3800, total=20_000, free=1000),  # during a copy
        space(data=1900, live=3800, total=20_000, free=100, file=6000),
        space(data=1900, live=3800, total=0, free=0),
        space(data=100, live=200, total=1000, free=1),
    ],
)
def test_the_quota_stays_while_the_pages_have_room_or_are_few(found: FileSpace) -> None:
    assert planned(found) == QUOTA


@pytest.mark.parametrize(
    "found",
    [
        space(data=1400, live=2800, total=6000, free=3000),  # no room for a copy
        space(data=1400, live=2800, total=90_000, free=90),  # other files fill the disk
        space(data=1400, live=2800, total=90_000, free=80_000, mapped=3000),
    ],
)
def test_the_quota_is_full_when_the_disk_or_the_map_is(found: FileSpace) -> None:
    assert 0 < min(found.disk_quota(QUOTA)) <= found.in_use_bytes()
    assert found.disk_quota(-1) is UNLIMITED


def test_the_usual_alert_threshold_is_crossed_before_the_disk_is_full() -> None:
    found = space(data=1250, live=2500, total=6000, free=3000)
    assert 0.8 < found.in_use_bytes() / planned(found) < 0.9


def test_free_pages_count_as_the_data_that_they_held() -> None:
    assert space(data=400, live=800, total=0, free=0, file=3000).reusable_bytes() == 1100 * MB
    assert space(data=800, live=800, total=0, free=0, file=3000).reusable_bytes() == 2200 * MB


def test_pages_full_of_tombstones_do_not_reject_the_write_that_lets_them_be_compacted() -> None:
    found = space(data=1, live=2800, total=6000, free=400, file=5500)
    assert planned(found) > QUOTA // 4


@pytest.mark.parametrize(
    ("found", "privileged", "has_room"),
    [
        (space(data=450, live=900, total=1000, free=20), 0, False),
        (space(data=450, live=900, total=1000, free=20, file=980), 0, True),
        (space(data=450, live=900, total=1000, free=0), 50, True),
        (space(data=450, live=900, total=2000, free=100), 0, True),  # the least that a copy leaves
        (space(data=5, live=10, total=90_000, free=2), 0, True),
    ],
)
def test_the_last_quota_stops_only_just_before_a_commit_fails(found, privileged, has_room) -> None:
    found.disk = found.disk._replace(privileged_bytes=privileged * MB)
    assert (found.disk_quota(QUOTA).last_bytes > found.in_use_bytes()) == has_room


def test_a_small_disk_with_little_data_lowers_no_quota() -> None:
    assert space(data=1, live=2, total=1000, free=900).disk_quota(QUOTA) is UNLIMITED
