"""A backup on a disk that is too small. `test_full_disks.py` runs writers on real small disks."""

import errno
import os
import shutil
import time
from pathlib import Path
from random import Random

import pytest

from petcd.storage.backup import retention, space
from petcd.storage.backup.housekeeping import Housekeeper, merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.shortage import FILLING, PATIENCE_S, SHORTENED
from petcd.storage.backup.space import Budget, Files, Guarantee, NoRoom
from petcd.storage.disk_space import Claim, Disk, MemberUsage, file_sizes, member_claim
from tests.support.tools.backup_histories import ENTRY_MS, Backup, random_history

HISTORY = random_history(3, 100)
RETENTION_S = 1000 * ENTRY_MS / 1000
DEFAULT, PERIOD = Guarantee(), Guarantee(keeps_period=True)
MB = 1_000_000


class Rig:
    """Five chains of 20 entries, on a disk without free space."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory, self.backup = directory, Backup(directory, HISTORY)
        self.snapshots, self.warnings, self.now_s = [], {}, 0.0
        for start in range(0, 100, 20):
            self.snapshots.append(self.backup.snapshot(start))
            self.backup.segments(start, start + 20, size=2)
        self.total_bytes, self.claim = self.used_bytes(), Claim()
        monkeypatch.setattr(shutil, "disk_usage", self._usage)
        monkeypatch.setattr(time, "monotonic", lambda: self.now_s)
        monkeypatch.setattr(space, "_OVERHEAD_BYTES", 0)
        monkeypatch.setattr(Housekeeper, "_merge", lambda *_: None)

    def used_bytes(self) -> int:
        return sum(file_sizes(self.backup.writer.path).values())

    def _usage(self, path: str) -> tuple[int, int, int]:
        used = self.used_bytes()
        return max(used, self.total_bytes), used, max(0, self.total_bytes - used)

    def start(self, guarantee: Guarantee) -> Housekeeper:
        housekeeper = Housekeeper(
            retention_s=RETENTION_S,
            retention_count=max(2, guarantee.snapshots),
            finished=pytest.fail,
            report=lambda message: None,
            guarantee=guarantee,
            warn=lambda message, **fields: self.warnings.update({message: fields}),
        )
        housekeeper.use(self.backup.writer, claim=lambda *_: self.claim)
        housekeeper.run_once()
        return housekeeper

    def first_index(self) -> int:
        """Return the oldest restorable index, after checking that the latest state restores."""
        with open_state(str(self.directory), Target(timeline="t"), None) as state:
            assert state.revision == HISTORY[100].mark.revision
        [(first, _)] = self.backup.writer.branch().ranges()
        return first.index


@pytest.fixture
def rig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Rig:
    return Rig(tmp_path, monkeypatch)


def test_the_default_retention_gives_up_no_more_than_it_must(rig: Rig) -> None:
    rig.total_bytes += rig.total_bytes // 5
    rig.start(DEFAULT)
    assert rig.first_index() == 20 and list(rig.warnings) == [SHORTENED]


@pytest.mark.parametrize(("guarantee", "first"), [(DEFAULT, 80), (Guarantee(snapshots=3), 40)])
def test_the_last_chains_and_other_clusters_stay_on_any_disk(rig: Rig, guarantee, first) -> None:
    other = Backup(rig.directory, random_history(4, 20), timeline="other")
    theirs = [other.snapshot(0), *other.segments(0, 20), other.snapshot(20)]
    rig.claim = Claim(wanted_bytes=100 * MB)
    rig.start(guarantee)
    assert rig.first_index() == first and all(path.exists() for path in theirs)


def test_a_corrupt_snapshot_replaces_no_chain(rig: Rig) -> None:
    for path in (rig.snapshots[1], rig.snapshots[4]):
        path.write_bytes(path.read_bytes()[:-3])
    rig.claim = Claim(wanted_bytes=100 * MB)
    rig.start(DEFAULT)
    assert rig.first_index() == 60


def test_files_are_removed_although_no_marker_fits(rig: Rig, monkeypatch) -> None:
    def create_marker(path: str) -> None:
        if rig.used_bytes() >= rig.total_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        Path(path).touch()

    monkeypatch.setattr(retention, "create_marker", create_marker)
    rig.start(DEFAULT)
    assert rig.first_index() == rig.backup.writer.branch().oldest[-1].end.index > 0


@pytest.mark.parametrize(
    ("error", "first"),
    [(OSError(errno.EDQUOT, ""), 20), (OSError(errno.EIO, ""), 0), (NoRoom("", 0), 0)],
)
def test_a_limit_that_the_disk_does_not_show_costs_one_chain(rig: Rig, error, first) -> None:
    rig.total_bytes *= 10
    housekeeper = rig.start(DEFAULT)
    for _ in range(2):
        assert rig.first_index() == 0
        housekeeper.note_failure(error)
        housekeeper.run_once()
        rig.now_s += PATIENCE_S
    housekeeper.run_once()
    assert rig.first_index() == first


def test_history_stays_if_the_backup_would_pause_without_it_too(rig: Rig) -> None:
    rig.claim = Claim(*[rig.total_bytes] * 3)
    housekeeper = rig.start(DEFAULT)
    for _ in range(5):
        rig.now_s += PATIENCE_S
        housekeeper.note_failure(OSError(errno.ENOSPC, ""))
        housekeeper.run_once()
    assert rig.first_index() == 0 and not rig.warnings


@pytest.mark.parametrize("lasts", [False, True])
def test_only_a_disk_that_stays_full_costs_history(rig: Rig, lasts: bool) -> None:
    rig.total_bytes *= 10
    housekeeper = rig.start(DEFAULT)
    for _ in range(3):
        rig.total_bytes = 10 * rig.used_bytes()
        housekeeper.run_once()
        rig.total_bytes = rig.used_bytes()
        for _ in range(10):
            housekeeper.note_failure(OSError(errno.ENOSPC, ""))
            housekeeper.run_once()
            rig.now_s += PATIENCE_S / 10
    assert rig.first_index() == 0
    rig.total_bytes *= 1 if lasts else 10
    housekeeper.run_once()
    assert (rig.first_index() > 0) == lasts and not housekeeper.shortage.is_short


def test_the_backup_makes_room_for_its_own_growth_at_once(rig: Rig) -> None:
    for path in rig.snapshots[3:]:
        path.rename(rig.directory / path.name)
    rig.total_bytes += rig.total_bytes // 5
    housekeeper = rig.start(DEFAULT)
    assert not rig.warnings
    for path in rig.snapshots[3:]:
        (rig.directory / path.name).rename(path)
    housekeeper.run_once()
    assert rig.first_index() == 20


@pytest.mark.parametrize("restarts", [False, True])
def test_a_set_retention_is_kept_and_passes_while_nothing_is_written(
    rig: Rig, monkeypatch, restarts: bool
) -> None:
    housekeeper = rig.start(PERIOD)
    for tenth in range(9):
        monkeypatch.setattr(time, "time_ns", lambda tenth=tenth: tenth * 10**18)
        rig.now_s += RETENTION_S / 10
        housekeeper.run_once()
        if restarts:
            rig.now_s += 1e6  # Another boot has another monotonic clock.
            housekeeper = rig.start(PERIOD)
    assert rig.first_index() == 0 and rig.warnings == {FILLING: {"full_in": "0s"}}
    rig.now_s += 50 * ENTRY_MS / 1000
    housekeeper.run_once()
    assert rig.first_index() == 40
    assert len(list(rig.directory.glob("t/.age-*"))) == 3


def test_a_stopped_backup_with_room_never_shrinks(rig: Rig) -> None:
    rig.total_bytes *= 100
    housekeeper = rig.start(PERIOD)
    rig.now_s += 10 * RETENTION_S
    housekeeper.run_once()
    assert rig.first_index() == 0 and not rig.warnings


def test_a_set_retention_warns_long_before_the_disk_is_full(rig: Rig) -> None:
    rig.total_bytes *= 4
    housekeeper = rig.start(PERIOD)
    full_in_s = int(rig.warnings[FILLING]["full_in"].removesuffix("s"))
    assert full_in_s == pytest.approx(300 * ENTRY_MS / 1000, rel=0.1)
    rig.total_bytes *= 4
    housekeeper.run_once()
    assert not housekeeper.shortage.is_filling


def test_the_warning_ends_when_the_backup_stops_growing(rig: Rig) -> None:
    rig.total_bytes *= 4
    housekeeper = rig.start(PERIOD)
    assert housekeeper.shortage.is_filling
    rig.now_s += 60
    housekeeper.run_once()
    assert not housekeeper.shortage.is_filling


def test_no_merged_segment_keeps_the_changes_before_a_snapshot(rig: Rig) -> None:
    merge_segments(rig.backup.writer, 1 << 60, lambda path: None)
    ends = {file.end.index for file in rig.backup.writer.branch().segments}
    assert {20, 40, 60, 80} <= ends and len(ends) < 10


@pytest.mark.parametrize("guarantee", [DEFAULT, PERIOD])
def test_no_burst_leaves_a_chain_that_cannot_be_replaced(guarantee: Guarantee) -> None:
    """The writer is so fast that neither the housekeeper nor an early snapshot takes part."""
    random = Random(1)
    for _ in range(300):
        size = random.randint(1, 2000) * MB
        claim = random.choice((Claim(), Claim(50 * MB, 50 * MB + size, 50 * MB + 3 * size)))
        free = claim.wanted_bytes + int(size * random.uniform(1.6, 20))
        budget = Budget(free, claim, Files(snapshot_bytes=size, snapshots=1), size, guarantee)
        while budget.fits_changes(batch := random.randint(1, size // 4)):
            files = budget.files._replace(changes_bytes=budget.files.changes_bytes + batch)
            budget = budget._replace(free_bytes=budget.free_bytes - batch, files=files)
        assert budget.free_bytes >= claim.needed_bytes, budget
        assert budget.must_replace_chain and budget.free_bytes - size >= claim.margin_bytes, budget


def test_the_default_retention_leaves_room_for_the_timeline_of_a_restored_cluster() -> None:
    old = Budget(0, Claim(), Files(9000 * MB, 1500 * MB, snapshots=4), 1500 * MB, DEFAULT)
    free = next(n for n in range(0, 9000 * MB, MB) if not old._replace(free_bytes=n).is_short)
    new = old._replace(free_bytes=free - 1500 * MB, files=Files(0, 1500 * MB, snapshots=1))
    assert new.fits_changes(200 * MB) and new.fits_snapshot


def test_a_guaranteed_number_of_snapshots_can_still_be_renewed() -> None:
    files, claim = Files(8 * MB, MB, snapshots=2), Claim(9 * MB, 11 * MB, 17 * MB)
    budget = Budget(11 * MB, claim, files, MB, Guarantee(snapshots=2))
    assert not budget.fits_changes(1) and budget.must_replace_chain


def test_a_download_that_does_not_fit_stops_no_changes() -> None:
    claim, files = Claim(download_bytes=2000 * MB), Files(0, MB, 9 * MB, snapshots=1)
    budget = Budget(1000 * MB, claim, files, MB, PERIOD)
    assert budget.fits_changes(MB) and not budget.must_replace_chain


def test_a_disk_without_room_for_two_snapshots_keeps_room_for_a_much_smaller_one() -> None:
    budget = Budget(5 * MB, Claim(), Files(0, 7 * MB, snapshots=1), 7 * MB, DEFAULT)
    assert budget.fits_changes(4 * MB) and not budget.fits_changes(4_500_000)


@pytest.mark.parametrize("data_mb", [200, 1000, 2000])
def test_a_temporary_copy_of_the_database_costs_no_history(data_mb: int) -> None:
    data, packed = data_mb * MB, int(2.15 * data_mb) * MB

    def is_short(backup: int, copied: int) -> bool:
        disk = Disk(25_000 * MB, 24_500 * MB - packed - backup - copied)
        usage = MemberUsage(2048 * MB, packed, packed, copied)
        claim = member_claim(disk, usage, backup, has_holes=True)
        return Budget(disk.free_bytes, claim, Files(backup - data, data), data, DEFAULT).is_short

    for backup in range(4000 * MB, 20_000 * MB, 100 * MB):
        assert is_short(backup, packed) == is_short(backup, 0), backup
