"""Verification names every corrupt or missing file, and retention causes no false reports."""

import random
from pathlib import Path

import pytest

from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.catalog import read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.retention import expire
from petcd.storage.backup.verification import Check, verify
from tests.support.tools.backup_histories import ENTRY_MS, Backup, random_history

HISTORY = random_history(3, 100)
KEYS = Keys("a.key", (b"a" * 32,))


def write_backup(directory: Path, keys: Keys | None = None) -> list[Path]:
    backup = Backup(directory, HISTORY, keys=keys)
    paths = [backup.snapshot(0), *backup.segments(0, 20), backup.snapshot(20)]
    return paths + backup.segments(20, 40)


def expire_at(directory: Path, age: int, count: int) -> list[str]:
    [branch] = choose_lineage(str(directory), None, "t")
    return expire(branch, None, age_ms=age * ENTRY_MS, count=count)


def test_the_newest_hash_is_compared_from_a_snapshot_and_through_segments(tmp_path: Path) -> None:
    write_backup(tmp_path)
    report = verify(str(tmp_path), None)
    revision, _, value = HISTORY[20].hash
    assert (report.files, report.problems, report.warnings) == (6, [], [])
    assert [check[:3] for check in report.checks] == [("t", revision, value)] * 2
    assert report.checks[1].segments >= 2


def test_the_test_restore_stops_before_it_fills_the_disk(tmp_path: Path, monkeypatch) -> None:
    write_backup(tmp_path)
    monkeypatch.setattr("shutil.disk_usage", lambda _: (1 << 30, (1 << 30) - 100, 100))
    with pytest.raises(BackupError, match="No space left on device"):
        verify(str(tmp_path), None)


def test_the_replay_stops_when_its_files_have_nearly_filled_the_disk(tmp_path, monkeypatch) -> None:
    write_backup(tmp_path)
    free = iter([500 << 20] * 2)
    monkeypatch.setattr("shutil.disk_usage", lambda _: (1 << 30, 1 << 29, next(free, 20 << 20)))
    monkeypatch.setattr("petcd.storage.backup.verification.write_database", None)
    with pytest.raises(OSError, match="No space left on device"):
        verify(str(tmp_path), None)


def test_hashes_match_after_any_entry_including_compactions_and_empty_stores(
    tmp_path: Path,
) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    for index in range(4, 101, 4):
        backup.segment(index - 4, index, hash=HISTORY[index].hash)
        (check,) = verify(str(tmp_path), None).checks
        assert check.hash == HISTORY[index].hash.value


def test_data_that_differs_from_the_recorded_hash_fails(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    Backup(tmp_path, random_history(4, 30)).segment(0, 30, hash=HISTORY[15].hash)
    (problem,) = verify(str(tmp_path), None).problems
    assert f"the recorded hash is {HISTORY[15].hash.value}" in problem


@pytest.mark.parametrize("keys", [None, KEYS], ids=["plain", "encrypted"])
def test_a_flipped_byte_a_truncated_file_and_a_missing_file_are_named(
    tmp_path: Path, keys: Keys | None
) -> None:
    rng = random.Random(1)
    for path in write_backup(tmp_path, keys):
        data = path.read_bytes()
        at = rng.randrange(len(data))
        for corrupt in (data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :], data[:at]):
            path.write_bytes(corrupt)
            (problem,) = verify(str(tmp_path), keys).problems
            assert problem.startswith(f"{path} is corrupt: ")
        path.unlink()
        assert verify(str(tmp_path), keys).problems == [f"{path} is missing"]
        path.write_bytes(data)


def test_a_restarted_writer_links_to_its_earlier_files(tmp_path: Path) -> None:
    last = write_backup(tmp_path)[-1]
    Backup(tmp_path, HISTORY).snapshot(70)
    report = verify(str(tmp_path), None)
    assert not report.problems and "was not backed up between revisions" in report.warnings[0]
    last.unlink()
    assert verify(str(tmp_path), None).problems == [f"{last} is missing"]


def test_segments_without_a_snapshot_fail(tmp_path: Path) -> None:
    Backup(tmp_path, HISTORY).segments(5, 20)
    (problem,) = verify(str(tmp_path), None).problems
    assert "are not restorable" in problem


def test_merged_segments_are_not_missing_but_the_merged_file_can_be(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    snapshot, parts = backup.snapshot(0), backup.segments(0, 30)
    segment = backup.writer.merged_segment(str(parts[0]))
    for path in parts:
        segment.copy(str(path))
    merged = Path(segment.finish())
    for path in parts:
        path.unlink()
    backup.segments(30, 50)
    assert verify(str(tmp_path), None).problems == []
    snapshot.unlink()
    assert verify(str(tmp_path), None).problems == [f"{snapshot} is missing"]
    merged.unlink()
    assert f"{merged} is missing" in verify(str(tmp_path), None).problems


def test_plaintext_files_in_an_encrypted_backup_are_reported(tmp_path: Path) -> None:
    write_backup(tmp_path)
    assert verify(str(tmp_path), KEYS).warnings == ["6 files of timeline t are not encrypted"]
    with open_state(str(tmp_path), Target(), KEYS) as state:
        assert "not encrypted" in state.warnings[0]


def test_a_backup_without_hashes_is_still_restored(tmp_path: Path) -> None:
    snapshot = Backup(tmp_path, HISTORY).writer.snapshot()
    snapshot.mark(HISTORY[0].mark)
    snapshot.finish()
    assert verify(str(tmp_path), None).checks == [Check("t", 1, None, 0)]


@pytest.mark.parametrize(
    ("age", "count", "oldest"), [(0, 1, 85), (0, 4, 45), (50, 1, 45), (56, 1, 25), (500, 1, 0)]
)
def test_retention_preserves_every_state_within_the_age_and_the_count(
    tmp_path: Path, age: int, count: int, oldest: int
) -> None:
    first, second = Backup(tmp_path, HISTORY), Backup(tmp_path, HISTORY, "b")
    for index in (0, 25, 45, 65, 85):
        first.snapshot(index)
    second.snapshot(85)
    first.segments(0, 100)
    second.segments(0, 30, size=7)
    assert bool(expire_at(tmp_path, age, count)) == bool(oldest)
    timeline = read_timeline(str(tmp_path), "t")
    assert timeline.ranges() == [(HISTORY[oldest].mark, HISTORY[100].mark)]
    assert all(file.end.index > oldest for file in timeline.segments)
    assert verify(str(tmp_path), None).problems == []
    assert not expire_at(tmp_path, age, count)


def test_the_snapshots_of_an_idle_cluster_expire(tmp_path: Path) -> None:
    paths = [Backup(tmp_path, HISTORY, delay_ms=n * 1000).snapshot(10) for n in range(5)]
    assert expire_at(tmp_path, 0, 2) == list(map(str, paths[:3]))
    assert verify(str(tmp_path), None).problems == []


def test_retention_does_not_rely_on_a_corrupt_snapshot(tmp_path: Path) -> None:
    snapshot = write_backup(tmp_path)[3]
    snapshot.write_bytes(snapshot.read_bytes()[:-1])
    assert not expire_at(tmp_path, 0, 1)


def test_retention_preserves_the_end_of_old_timelines_and_foreign_files(tmp_path: Path) -> None:
    paths = write_backup(tmp_path)
    Backup(tmp_path, HISTORY, timeline="new", delay_ms=10**6).snapshot(5)
    (tmp_path / "t" / "notes.txt").touch()
    assert sorted(expire_at(tmp_path, 0, 0)) == sorted(map(str, paths[:3]))
    assert (tmp_path / "t" / "notes.txt").exists()
    paths[3].unlink()
    assert verify(str(tmp_path), None).problems == [f"{paths[3]} is missing"]
