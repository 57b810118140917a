"""A writer with the wrong key adds no files, and the files that it once added block no other
writer."""

from pathlib import Path
from unittest.mock import patch

import pytest

from petcd.storage.backup import writing
from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import KeyRejected, NotRestorable
from petcd.storage.backup.housekeeping import Housekeeper, merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.retention import expire
from petcd.storage.backup.verification import verify
from tests.support.tools.backup_histories import ENTRY_MS, Backup, random_history

HISTORY = random_history(5, 140)
RIGHT, WRONG = Keys("right.key", (b"r" * 32,)), Keys("wrong.key", (b"w" * 32,))
ROTATED = Keys("rotated.key", WRONG.secrets + RIGHT.secrets)


def record(directory: Path, writer: str, keys: Keys | None, start: int, end: int) -> Backup:
    """Write a snapshot and segments without checking the keys, as petcd 0.3.0 did."""
    with patch.object(writing, "check_writer_keys"):
        backup = Backup(directory, HISTORY, writer, keys=keys)
    backup.snapshot(start)
    backup.segments(start, end)
    return backup


def restored(directory: Path, keys: Keys | None, index: int | None = None) -> list[str]:
    """Check the state at `index`, or the latest state, and return the warnings."""
    with open_state(str(directory), Target(index=index), keys) as state:
        assert sorted(state.keys(b"", b"")) == sorted(HISTORY[index or state.index].keys)
        return state.warnings


def files_of(directory: Path, backup: Backup) -> set[Path]:
    return set(directory.glob(f"t/*{backup.writer.run_name}.backup"))


@pytest.mark.parametrize("timeline", ["t", "restored"])
def test_a_new_key_needs_the_old_key_in_the_same_file(tmp_path: Path, timeline: str) -> None:
    record(tmp_path, "a", None, 0, 10)
    record(tmp_path, "a", RIGHT, 10, 20)
    before = set(tmp_path.rglob("*"))
    with pytest.raises(KeyRejected, match=r"a key that is not in wrong\.key"):
        Backup(tmp_path, HISTORY, timeline=timeline, keys=WRONG)
    assert set(tmp_path.rglob("*")) == before
    Backup(tmp_path, HISTORY, timeline=timeline, keys=ROTATED)


def test_encryption_can_be_enabled_and_the_key_rotated_one_writer_at_a_time(tmp_path: Path) -> None:
    record(tmp_path, "a", None, 0, 10)
    for number, keys in enumerate([RIGHT, ROTATED, RIGHT, ROTATED, WRONG], 1):
        Backup(tmp_path, HISTORY, "ab"[number % 2], keys=keys).segment(
            number * 10, number * 10 + 10
        )
    restored(tmp_path, ROTATED, 60)
    assert verify(str(tmp_path), ROTATED).problems == []


@pytest.mark.parametrize(("start", "end"), [(0, 20), (20, 40), (40, 80)])
def test_a_mixed_timeline_accepts_the_key_of_its_beginning_or_end(
    tmp_path: Path, start: int, end: int
) -> None:
    record(tmp_path, "a", RIGHT, 10, 60)
    record(tmp_path, "c", WRONG, start, end)
    Backup(tmp_path, HISTORY, "c", keys=RIGHT)
    if (start, end) == (20, 40):
        with pytest.raises(KeyRejected):
            Backup(tmp_path, HISTORY, "c", keys=WRONG)


@pytest.mark.parametrize("keys", [RIGHT, None], ids=["encrypted", "plain"])
def test_restore_and_verify_use_the_files_of_the_other_writers(
    tmp_path: Path, keys: Keys | None
) -> None:
    other = record(tmp_path, "a", keys, 0, 20)
    record(tmp_path, "c", keys, 0, 20)
    wrong = record(tmp_path, "c", WRONG, 20, 40)
    record(tmp_path, "c", keys, 40, 50)
    other.segments(20, 60)
    for index in (None, 30):
        (warning,) = restored(tmp_path, keys, index)
        assert f"3 files {tmp_path}/t/*-{wrong.writer.run_name}*.backup are encrypted" in warning
    report = verify(str(tmp_path), keys)
    assert not report.problems and wrong.writer.run_name in report.warnings[0]
    (damaged := min(files_of(tmp_path, wrong))).write_bytes(damaged.read_bytes()[:-1])
    assert verify(str(tmp_path), keys).problems[0].startswith(f"{damaged} is corrupt")


def test_states_that_only_unreadable_files_have_are_never_skipped_silently(tmp_path: Path) -> None:
    record(tmp_path, "a", RIGHT, 0, 20)
    record(tmp_path, "a", WRONG, 20, 100)
    with pytest.raises(NotRestorable, match=r"a key that is not in right\.key"):
        restored(tmp_path, RIGHT)
    record(tmp_path, "a", RIGHT, 100, 120)
    assert restored(tmp_path, RIGHT) and restored(tmp_path, RIGHT, 20)
    with pytest.raises(NotRestorable, match=r"a key that is not in right\.key"):
        restored(tmp_path, RIGHT, 50)
    (problem,) = verify(str(tmp_path), RIGHT).problems
    assert "no other files have their revisions" in problem


def test_a_key_that_decrypts_nothing_is_an_error(tmp_path: Path) -> None:
    record(tmp_path, "a", RIGHT, 0, 20)
    for read in (lambda: restored(tmp_path, WRONG), lambda: verify(str(tmp_path), WRONG)):
        with pytest.raises(KeyRejected, match=r"a key that is not in wrong\.key"):
            read()


def test_another_key_in_the_middle_of_a_run_is_found_while_reading(tmp_path: Path) -> None:
    backup = record(tmp_path, "a", RIGHT, 0, 10)
    for start, end, keys in ((10, 40, WRONG), (40, 50, RIGHT)):
        backup.writer.keys = keys
        backup.segment(start, end)
    record(tmp_path, "b", RIGHT, 0, 0).segments(0, 50, size=4)
    assert "cannot decrypt" in restored(tmp_path, RIGHT)[0]
    assert verify(str(tmp_path), RIGHT).problems == []


@pytest.mark.parametrize(
    ("before", "after"), [(WRONG, RIGHT), (RIGHT, ROTATED), (None, RIGHT)], ids=str
)
def test_merging_never_changes_the_key_that_a_state_needs(
    tmp_path: Path, before: Keys | None, after: Keys
) -> None:
    old, new = record(tmp_path, "a", before, 0, 30), record(tmp_path, "a", after, 30, 60)
    files = files_of(tmp_path, old)
    merge_segments(new.writer, 1 << 60, lambda path: None)
    assert files_of(tmp_path, old) == files and len(files_of(tmp_path, new)) == 2


def test_retention_neither_counts_nor_removes_unreadable_files(tmp_path: Path) -> None:
    right = record(tmp_path, "a", RIGHT, 0, 60)
    wrong = record(tmp_path, "c", WRONG, 20, 40)
    assert not expire(right.writer.branch(), RIGHT, age_ms=0, count=1)
    right.snapshot(60)
    right.segments(60, 80)
    ahead = record(tmp_path, "c", WRONG, 60, 140)
    assert not expire(right.writer.branch(), RIGHT, age_ms=30 * ENTRY_MS, count=1)
    assert not expire(right.writer.branch(), RIGHT, age_ms=0, count=2)
    right.segments(80, 140)
    files = files_of(tmp_path, wrong) | files_of(tmp_path, ahead)
    [branch] = choose_lineage(str(tmp_path), RIGHT)
    assert len(expire(branch, RIGHT, age_ms=30 * ENTRY_MS, count=1)) == 7
    assert all(path.exists() for path in files)
    assert verify(str(tmp_path), RIGHT).problems == []
    for path in files_of(tmp_path, wrong):
        path.unlink()
    assert verify(str(tmp_path), RIGHT).problems == []


def test_a_writer_reports_another_key_only_while_that_key_is_in_use(tmp_path: Path) -> None:
    right, wrong = record(tmp_path, "a", RIGHT, 0, 40), record(tmp_path, "c", WRONG, 0, 20)
    reports: list[str] = []
    housekeeper = Housekeeper(
        retention_s=1e6, retention_count=1, finished=lambda path: None, report=reports.append
    )
    housekeeper.use(right.writer)
    for is_writing in (False, True, False):
        if is_writing:
            wrong.segments(20, 40)
        housekeeper.run_once()
        assert housekeeper.has_key_mismatch == is_writing
    assert len(reports) == 1 and reports[0].startswith("the writer c encrypts")
