"""Segment rotation and merging, timeline names, and the checks of the backup directory."""

import os
from pathlib import Path

import pytest

from petcd.core.mvcc.revision import row_key
from petcd.storage.backup.catalog import read_timeline
from petcd.storage.backup.directory import BackupDirectory
from petcd.storage.backup.errors import CorruptFile
from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import End, Hash, Mark, Record, Start
from petcd.storage.backup.rotation import SegmentRotation
from petcd.storage.backup.timeline_names import newest_name, next_name
from petcd.storage.backup.writing import TimelineWriter

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS


def write(directory: Path, minutes: range, name: str = "a") -> TimelineWriter:
    """Write one segment with a row per minute, each followed by two segments with only a hash."""
    writer = TimelineWriter(str(directory), timeline="t", writer=name)
    rotation = SegmentRotation(writer, Mark(minutes[0], minutes[0], 0), lambda path: None)
    for n in minutes:
        rotation.segment().add_rows([(row_key(n + 1, 0), b"value %d" % n)])
        rotation.mark(Mark(n + 1, n + 1, n * MINUTE_MS))
        for value in range(2):
            rotation.finish()
            rotation.segment().add_hash(Hash(n + 1, 0, value))
            rotation.mark(rotation.end)
        rotation.finish()
    return writer


def contents(directory: Path) -> list[Record]:
    timeline = read_timeline(str(directory), "t")
    found = [read_records(timeline.path(file)) for file in timeline.segments]
    return [
        record for records in found for record in records if not isinstance(record, Start | End)
    ]


def count(directory: Path) -> int:
    return len(read_timeline(str(directory), "t").segments)


def test_completed_windows_are_merged_without_changing_a_record(tmp_path: Path) -> None:
    writer = write(tmp_path, range(12))
    before = contents(tmp_path)
    assert count(tmp_path) == 36
    merged: list[str] = []
    merge_segments(writer, 12 * MINUTE_MS, merged.append)
    assert (len(merged), count(tmp_path)) == (2, 2 + 6)
    assert contents(tmp_path) == before
    merge_segments(writer, 12 * MINUTE_MS, pytest.fail)
    merge_segments(writer, HOUR_MS, merged.append)
    assert count(tmp_path) == 1 and os.path.exists(merged[-1])
    assert contents(tmp_path) == before


def test_a_window_that_starts_with_a_hash_loses_no_file(tmp_path: Path) -> None:
    writer = write(tmp_path, range(2))
    timeline = read_timeline(str(tmp_path), "t")
    os.unlink(timeline.path(timeline.segments[0]))
    before = contents(tmp_path)
    merge_segments(writer, HOUR_MS, lambda path: None)
    assert contents(tmp_path) == before


def test_merging_skips_gaps_other_writers_and_corrupt_files(tmp_path: Path) -> None:
    write(tmp_path, range(2), "b")
    write(tmp_path, range(2))
    writer = write(tmp_path, range(3, 5))
    timeline = read_timeline(str(tmp_path), "t")
    first = next(file for file in timeline.segments if file.writer == "a")
    os.truncate(timeline.path(first), 40)
    with pytest.raises(CorruptFile, match=first.name):
        merge_segments(writer, HOUR_MS, lambda path: None)
    assert count(tmp_path) == 6 + 6 + 1
    assert not list(tmp_path.glob("t/.*"))


def test_a_history_that_does_not_continue_gets_the_next_number(tmp_path: Path) -> None:
    assert newest_name(str(tmp_path), "ab") == "ab"
    for name in ("ab", "ab-2", "ab-10", "ab-run", "abc-11", "ab-run-12"):
        (tmp_path / name).mkdir()
    assert newest_name(str(tmp_path), "ab") == "ab-10"
    assert [next_name("ab", name) for name in ("ab", "ab-10")] == ["ab-2", "ab-11"]


def test_a_directory_is_created_only_the_first_time(tmp_path: Path) -> None:
    directory = BackupDirectory(str(tmp_path / "backup"))
    assert directory.prepare() and not directory.prepare()
    os.rmdir(directory.path)
    with pytest.raises(OSError, match="the backup directory is missing"):
        directory.prepare()
    with pytest.raises(OSError, match="the parent directory is missing"):
        BackupDirectory(str(tmp_path / "a" / "b")).prepare()
    assert not os.listdir(tmp_path)


def test_an_unmounted_mount_point_is_rejected_until_it_is_mounted_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mounts = {"/", str(tmp_path.resolve())}
    monkeypatch.setattr(os.path, "ismount", mounts.__contains__)
    directory = BackupDirectory(str(tmp_path))
    directory.prepare()
    mounts.remove(str(tmp_path.resolve()))
    with pytest.raises(OSError, match="no longer mounted"):
        directory.prepare()
    mounts.add(str(tmp_path.resolve()))
    directory.prepare()
