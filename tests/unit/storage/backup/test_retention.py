"""The age of a snapshot across writers. `test_verification.py` covers the rest of retention."""

from pathlib import Path

import pytest

from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.retention import expire, snapshot_age_ms
from tests.support.tools.backup_histories import ENTRY_MS, Backup, random_history

HISTORY = random_history(3, 100)
YEAR_MS = 365 * 86_400_000


def age_of(directory: Path) -> float:
    """Return the age of the first snapshot, in entries."""
    [branch] = choose_lineage(str(directory), None)
    return snapshot_age_ms(branch, branch.snapshots[0]) / ENTRY_MS


def write_in_turn(directory: Path, overlap: int, errors_ms: tuple[int, ...] = (0,) * 5) -> None:
    for number, error_ms in enumerate(errors_ms):
        backup = Backup(directory, HISTORY, f"m{number}", delay_ms=error_ms)
        backup.snapshot(start := max(20 * number - overlap, 0))
        backup.segments(start, 20 * number + 20, size=2)


@pytest.mark.parametrize("overlap", [0, 10])
def test_the_time_of_members_that_replace_each_other_adds_up(tmp_path: Path, overlap: int) -> None:
    write_in_turn(tmp_path, overlap)
    assert 85 <= age_of(tmp_path) <= 100
    [branch] = choose_lineage(str(tmp_path), None)
    assert expire(branch, None, age_ms=50 * ENTRY_MS, count=1)
    [branch] = choose_lineage(str(tmp_path), None)
    assert branch.ranges()[0].first.index == 40 - overlap


def test_the_time_adds_up_if_no_write_creates_a_revision(tmp_path: Path) -> None:
    """For example, the cluster has only v2 data."""
    history = [HISTORY[0]._replace(mark=one.mark._replace(revision=1)) for one in HISTORY]
    for number in range(5):
        backup = Backup(tmp_path, history, f"m{number}")
        backup.snapshot(20 * number)
        backup.segments(20 * number, 20 * number + 20, size=2)
    assert 85 <= age_of(tmp_path) <= 100


@pytest.mark.parametrize("signs", [(0, 0, 1, 0, 0), (0, 0, -1, 0, 0), (-2, -1, 0, 1, 2)])
def test_wrong_clocks_neither_add_time_nor_stop_retention(
    tmp_path: Path, signs: tuple[int, ...]
) -> None:
    write_in_turn(tmp_path, 10, tuple(sign * YEAR_MS for sign in signs))
    assert 65 <= age_of(tmp_path) <= 100


@pytest.mark.parametrize("error_ms", [0, YEAR_MS])
def test_members_that_run_together_count_once_even_while_idle(
    tmp_path: Path, error_ms: int
) -> None:
    for number in range(3):
        backup = Backup(tmp_path, HISTORY, f"m{number}", delay_ms=number * error_ms)
        backup.snapshot(0)
        backup.segments(0, 40, size=2 + number)
        backup.writer.mark_alive(backup.mark(40)._replace(time_ms=backup.mark(100).time_ms))
    assert 95 <= age_of(tmp_path) <= 100


def test_the_time_for_which_a_member_lagged_counts_once(tmp_path: Path) -> None:
    lagging, current = Backup(tmp_path, HISTORY), Backup(tmp_path, HISTORY, "b")
    lagging.snapshot(0)
    lagging.segment(0, 2)
    lagging.delay_ms = 80 * ENTRY_MS
    lagging.segment(2, 10)
    current.segments(0, 100, size=2)
    assert age_of(tmp_path) <= 100


def test_a_corrupt_snapshot_is_not_one_of_the_retained_snapshots(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    snapshots = [backup.snapshot(index) for index in (0, 10, 20, 30)]
    backup.segments(0, 30)
    snapshots[-1].write_bytes(snapshots[-1].read_bytes()[:-1])
    expire(backup.writer.branch(), None, age_ms=0, count=2)
    assert [path.exists() for path in snapshots] == [False, True, True, True]
