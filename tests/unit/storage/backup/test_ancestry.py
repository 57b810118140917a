"""Forks, hash chains and the guard against plaintext. `sim.backups` generates the combinations."""

import copy
from pathlib import Path

import pytest

from petcd.storage.backup import ancestry
from petcd.storage.backup.ancestry import choose_lineage, read_branches
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import Ambiguous, KeyRejected, NotRestorable
from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.reading import read_start
from petcd.storage.backup.records import Start
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.retention import expire
from petcd.storage.backup.verification import verify
from tests.support.tools.backup_histories import Backup, random_history

HISTORY = random_history(1, 60)
CLONE = random_history(1, 60, fork=20)


def keys_of(directory: Path, timeline: str = "") -> list[bytes]:
    with open_state(str(directory), Target(timeline=timeline), None) as state:
        return sorted(state.keys(b"", b""))


def test_both_sides_of_a_fork_survive_merging_and_retention(tmp_path: Path) -> None:
    original = Backup(tmp_path, HISTORY)
    original.snapshot(0)
    original.segments(0, 20)
    clone = Backup(tmp_path, CLONE)
    clone.segments(20, 60)
    original.segments(20, 50)
    original.snapshot(50)
    merge_segments(original.writer, 1 << 60, lambda path: None)
    expire(original.writer.branch(), None, age_ms=0, count=1)
    with pytest.raises(Ambiguous):
        choose_lineage(str(tmp_path), None)
    found = [keys_of(tmp_path, branch.label) for branch in read_branches(str(tmp_path), None)]
    assert found == [sorted(CLONE[60].keys), sorted(HISTORY[50].keys)]


def test_branches_are_read_while_a_merge_removes_one_part_before_each_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Backup(tmp_path, HISTORY).snapshot(0)
    restarted = Backup(tmp_path, HISTORY)
    restarted.segments(0, 60, 2)
    parts: list[str] = []
    with monkeypatch.context() as patch:
        patch.setattr("os.unlink", parts.append)
        merge_segments(restarted.writer, 1 << 60, lambda path: None)
    assert len(parts) > 2 * ancestry.LISTINGS_MAX

    def remove_and_read(path: str, keys: Keys | None) -> Start:
        Path(parts.pop(0)).unlink(missing_ok=True)
        return read_start(path, keys)

    monkeypatch.setattr(ancestry, "read_start", remove_and_read)
    assert read_branches(str(tmp_path), None)[0].reaches(HISTORY[60].mark.index)


@pytest.mark.parametrize("size", [10, 7])
def test_a_process_that_is_cloned_with_its_memory_breaks_the_hash_chain(
    tmp_path: Path, size: int
) -> None:
    original = Backup(tmp_path, HISTORY)
    original.snapshot(0)
    original.segments(0, 20)
    clone = copy.copy(original)
    clone.history, clone.writer, clone.delay_ms = CLONE, copy.copy(original.writer), -1
    original.segment(20, 30)
    clone.segments(20, 40, size)
    assert any("does not continue" in text for text in verify(str(tmp_path), None).problems)
    with pytest.raises(NotRestorable, match="does not continue"):
        keys_of(tmp_path)


@pytest.mark.parametrize("timeline", ["t", "restored"])
def test_an_encrypted_backup_gets_no_plaintext(tmp_path: Path, timeline: str) -> None:
    Backup(tmp_path, HISTORY, keys=Keys("a.key", (b"a" * 32,))).snapshot(0)
    with pytest.raises(KeyRejected, match="--backup-key-file"):
        Backup(tmp_path, HISTORY, timeline=timeline)


def test_a_restore_from_another_member_s_directory_continues_this_directory(tmp_path: Path) -> None:
    own = Backup(tmp_path, HISTORY)
    own.snapshot(0)
    own.segments(0, 20)
    revision = HISTORY[20].mark.revision
    origin = f"t/another-run/{revision}/{revision}"
    Backup(tmp_path, HISTORY, timeline="restored", origin=origin).snapshot(20)
    assert [one.name for one in choose_lineage(str(tmp_path), None)] == ["restored", "t"]
    own.segments(20, 50)  # These writes are not in the restored cluster.
    with pytest.raises(Ambiguous):
        choose_lineage(str(tmp_path), None)
