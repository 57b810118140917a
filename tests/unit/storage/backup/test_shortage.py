"""A backup on a disk that is too small. `test_full_disks.py` runs writers on real small disks."""

import errno
import os
import shutil
import time
from pathlib import Path
from random import Random

import pytest

from petcd.storage.backup import member_disk, retention, space
from petcd.storage.backup.housekeeping import Housekeeper, merge_segments
from petcd.storage.backup.member_disk import MemberDisk
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.shortage import FILLING, PATIENCE_S, SHORTENED
from petcd.storage.backup.space import Files, Guarantee, NoRoom, Usage, limit_bytes
from petcd.storage.disk_space import BACKUP, DATA, WAL, Disk, file_sizes, planned_bytes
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
        self.total_bytes, self.other_bytes = self.used_bytes(), 0
        monkeypatch.setattr(shutil, "disk_usage", self._usage)
        monkeypatch.setattr(time, "monotonic", lambda: self.now_s)
        monkeypatch.setattr(space, "_OVERHEAD_BYTES", 0)
        monkeypatch.setattr(Housekeeper, "_merge", lambda *_: None)

    def used_bytes(self) -> int:
        return sum(file_sizes(self.backup.writer.path).values())

    def _usage(self, path: str) -> tuple[int, int, int]:
        used = self.used_bytes() + self.other_bytes
        return max(used, self.total_bytes), used, max(0, self.total_bytes - used)

    def start(self, guarantee: Guarantee, limit_bytes: int = 0, member=None) -> Housekeeper:
        housekeeper = Housekeeper(
            retention_s=RETENTION_S,
            retention_count=max(2, guarantee.snapshots),
            finished=pytest.fail,
            report=lambda message: None,
            guarantee=guarantee,
            limit_bytes=limit_bytes,
            warn=lambda message, **fields: self.warnings.update({message: fields}),
        )
        self.space = housekeeper.use(self.backup.writer, member=member)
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


@pytest.mark.parametrize("is_set", [False, True])
def test_the_default_retention_gives_up_no_more_than_it_must(rig: Rig, is_set: bool) -> None:
    limit = rig.used_bytes() * 11 // 10
    rig.total_bytes = 100 * limit if is_set else limit * 5 // 4
    rig.start(DEFAULT, limit if is_set else 0)
    assert rig.first_index() == 20 and list(rig.warnings) == [SHORTENED]


@pytest.mark.parametrize(("guarantee", "first"), [(DEFAULT, 80), (Guarantee(snapshots=3), 40)])
def test_the_last_chains_and_other_clusters_stay_on_any_disk(rig: Rig, guarantee, first) -> None:
    other = Backup(rig.directory, random_history(4, 20), timeline="other")
    theirs = [other.snapshot(0), *other.segments(0, 20), other.snapshot(20)]
    rig.start(guarantee, limit_bytes=rig.used_bytes() * guarantee.snapshots * 22 // 100)
    assert rig.first_index() == first and all(path.exists() for path in theirs)


def test_a_corrupt_snapshot_replaces_no_chain(rig: Rig) -> None:
    for path in (rig.snapshots[1], rig.snapshots[4]):
        path.write_bytes(path.read_bytes()[:-3])
    rig.start(DEFAULT, limit_bytes=rig.used_bytes() // 4)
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
    [(OSError(errno.EDQUOT, ""), 20), (OSError(errno.EIO, ""), 0), (NoRoom("", ""), 0)],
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
    rig.other_bytes = 100 * rig.total_bytes
    rig.total_bytes += rig.other_bytes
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
    rig.total_bytes = rig.total_bytes * 11 // 8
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


def grow(rig: Rig, monkeypatch, limit_bytes: int) -> Housekeeper:
    """Add 1 MB a minute for ten minutes, with a retention of an hour."""
    monkeypatch.setitem(globals(), "RETENTION_S", 3600)
    rig.total_bytes = 1000 * limit_bytes
    housekeeper = rig.start(PERIOD, limit_bytes)
    for minute in range(1, 11):
        files = Files(changes_bytes=minute * MB)
        monkeypatch.setattr(space, "count_files", lambda sizes, files=files: files)
        rig.now_s += 60
        housekeeper.run_once()
    return housekeeper


def test_a_set_retention_warns_long_before_the_limit_while_the_backup_grows(rig: Rig, monkeypatch):
    housekeeper = grow(rig, monkeypatch, 40 * MB)
    full_in_s = int(rig.warnings[FILLING]["full_in"].removesuffix("s"))
    assert housekeeper.shortage.is_filling and full_in_s == pytest.approx(38 * 60, rel=0.2)
    rig.now_s += 60
    housekeeper.run_once()
    assert not housekeeper.shortage.is_filling


def test_a_set_retention_that_fits_gives_no_warning(rig: Rig, monkeypatch) -> None:
    grow(rig, monkeypatch, 100 * MB)
    assert not rig.warnings


@pytest.mark.parametrize("guarantee", [DEFAULT, PERIOD])
def test_a_member_that_lacks_space_pauses_its_backup(rig: Rig, guarantee: Guarantee) -> None:
    rig.total_bytes *= 10
    paths, states = dict.fromkeys(("backup", "snap", "wal"), str(rig.directory)), [True]
    housekeeper = rig.start(guarantee, member=MemberDisk(**paths, is_low=lambda: states[-1]))
    for write in (lambda: rig.space.expect_changes(1), rig.space.expect_snapshot):
        with pytest.raises(NoRoom, match="the member needs the space"):
            write()
    assert rig.first_index() == 0
    rig.now_s += PATIENCE_S
    housekeeper.run_once()
    assert rig.first_index() == (0 if guarantee.keeps_period else 20)
    states.append(False)
    rig.space.expect_changes(1)


def test_a_member_that_lacks_space_on_another_disk_keeps_its_backup(rig: Rig, monkeypatch) -> None:
    rig.total_bytes *= 10
    monkeypatch.setattr(member_disk, "measure", lambda path: Disk(MB, 0))
    member = MemberDisk(backup=str(rig.directory), snap="/a/b", wal="/a/c", is_low=lambda: True)
    rig.start(DEFAULT, member=member)
    rig.space.expect_changes(1)


def test_a_set_limit_holds_on_a_disk_that_reports_no_size(rig: Rig, monkeypatch) -> None:
    monkeypatch.setattr(space, "measure", lambda path: Disk())
    rig.start(PERIOD, limit_bytes=2 * rig.used_bytes())
    with pytest.raises(NoRoom, match="the backup's limit is"):
        for _ in range(200):
            rig.space.expect_changes(1)
            rig.backup.segments(0, 100, size=50)
            rig.backup.writer.run_name += "0"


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
        limit = int(size * random.uniform(2.5, 20))
        usage = Usage(Files(snapshot_bytes=size, snapshots=1), limit, limit - size, size, guarantee)
        while usage.fits_changes(batch := random.randint(1, size // 4)):
            files = usage.files._replace(changes_bytes=usage.files.changes_bytes + batch)
            usage = usage._replace(free_bytes=usage.free_bytes - batch, files=files)
        assert usage.must_replace_chain and usage.room_bytes >= size, usage


@pytest.mark.parametrize("guarantee", [DEFAULT, PERIOD, Guarantee(snapshots=2)])
def test_the_last_chains_can_be_renewed_at_the_limit_but_not_in_the_margin(guarantee) -> None:
    files = Files(8 * MB * (guarantee.snapshots - 1), MB, 7 * MB, snapshots=guarantee.snapshots)
    usage = Usage(files, files.finished_bytes, 2 * MB, 2 * MB, guarantee)
    assert not usage.fits_changes(1) and usage.must_replace_chain
    assert not usage._replace(free_bytes=MB).fits_snapshot


def test_a_snapshot_that_can_never_fit_stops_no_changes() -> None:
    usage = Usage(Files(0, MB, 9 * MB, snapshots=1), 800 * MB, 1000 * MB, 2000 * MB, PERIOD)
    assert usage.fits_changes(MB) and not usage.must_replace_chain


@pytest.mark.parametrize("quota", [2 << 30, 8 << 30, 100 << 30])
def test_a_planned_disk_holds_the_member_and_four_quotas_of_backup(quota: int) -> None:
    own, shared = planned_bytes([BACKUP], quota), planned_bytes([DATA, WAL, BACKUP], quota)
    assert limit_bytes(Disk(own, own), backup_bytes=0, member_bytes=None, set_bytes=0) >= 4 * quota
    limit = limit_bytes(Disk(shared, shared), backup_bytes=0, member_bytes=0, set_bytes=0)
    assert 4 * quota <= limit <= shared - planned_bytes([DATA, WAL], quota)


@pytest.mark.parametrize(
    ("other", "member", "backup", "set_limit", "expected"),
    [
        (0, 0, 0, 0, 4000),
        (0, 5000, 3000, 0, 4000),  # Neither the member's copies nor the backup change the limit.
        (0, 8000, 0, 0, 1600),
        (7500, 500, 100, 0, 1000),
        (0, None, 3000, 0, 8000),
        (0, 500, 0, 7000, 7000),
        (4000, 500, 100, 7000, 5500 - (256 << 20) / MB),
        (9900, None, 0, 0, 0),
    ],
)
def test_the_limit_is_a_share_of_what_other_programs_leave(
    other, member, backup, set_limit, expected
):
    disk = Disk(10_000 * MB, (10_000 - other - (member or 0) - backup) * MB)
    sizes = {"backup_bytes": backup * MB, "member_bytes": member and member * MB}
    assert limit_bytes(disk, **sizes, set_bytes=set_limit * MB) == pytest.approx(expected * MB)
