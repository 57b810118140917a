"""Small segments in spare files, and the states in which a power failure can leave those files."""

import errno
import os
from pathlib import Path

import pytest

from petcd.storage.backup import spares, writing
from petcd.storage.backup.ancestry import read_branches
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.records import Change
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.verification import verify
from tests.support.tools.backup_histories import Backup, random_history

HISTORY = random_history(5, 40)
KEYS = Keys("key", (bytes(32),))


@pytest.fixture(autouse=True)
def syncs(monkeypatch) -> list[str]:
    """Record the syncs, instead of waiting for them."""
    found: list[str] = []
    for module in (spares, writing):
        monkeypatch.setattr(module, "sync_data", lambda fd: found.append("file"))
        monkeypatch.setattr(module, "sync_directory", lambda path: found.append("directory"))
    return found


def begin(directory: Path, keys: Keys | None = None) -> Backup:
    backup = Backup(directory, HISTORY, keys=keys, uses_spares=True)
    backup.snapshot(0)
    backup.segments(0, 4, size=2)
    return backup


def undo_renames(paths: list[Path]) -> None:
    for number, path in enumerate(reversed(paths)):
        path.rename(path.parent / ".spare-a" / f"{number}-{len(paths)}")


def latest_index(directory: Path, keys: Keys | None = None) -> int:
    assert not verify(str(directory), keys).problems
    with open_state(str(directory), Target(), keys) as state:
        return state.index


@pytest.mark.parametrize("keys", [None, KEYS])
def test_a_small_segment_needs_one_sync_and_merges_like_any_other(tmp_path, syncs, keys) -> None:
    backup = begin(tmp_path, keys)
    syncs.clear()
    paths = backup.segments(4, 20, size=2)
    assert syncs == ["file"] * 8 and {path.stat().st_size for path in paths} == {4096}
    assert latest_index(tmp_path, keys) == 20
    merge_segments(backup.writer, 1 << 60, lambda path: None)
    assert not any(path.exists() for path in paths) and latest_index(tmp_path, keys) == 20


@pytest.mark.parametrize("keys", [None, KEYS])
def test_segments_of_all_sizes_are_intact(tmp_path, keys) -> None:
    backup, sizes = begin(tmp_path, keys), set()
    for number, size in enumerate([*range(3000, 17_000, 250), 100_000]):
        file = backup.writer.segment(HISTORY[4].mark.position)
        file.add_changes([Change(1, b"alarm", b"key", bytes(size))])
        file.mark(backup.mark(4)._replace(time_ms=backup.mark(4).time_ms + 1 + number))
        sizes.add(os.path.getsize(file.finish()))
    assert sorted(sizes)[:3] == list(spares.SIZES) and latest_index(tmp_path, keys) == 4


@pytest.mark.parametrize("keys", [None, KEYS])
def test_readers_and_the_next_writer_find_segments_without_their_names(tmp_path, keys) -> None:
    paths = begin(tmp_path, keys).segments(4, 12, size=2)
    undo_renames(paths[1:])
    torn = tmp_path / "t/.spare-a/torn"
    torn.write_bytes(paths[0].read_bytes()[:512].ljust(4096, b"\0"))
    before = sorted(tmp_path.rglob("*"))
    assert latest_index(tmp_path, keys) == 12 and sorted(tmp_path.rglob("*")) == before
    spares.recover(str(tmp_path), "t", "a", keys)
    assert all(path.exists() for path in paths) and not list(torn.parent.iterdir())


def test_a_writer_with_another_key_removes_no_segment(tmp_path) -> None:
    undo_renames(begin(tmp_path, KEYS).segments(4, 6))
    spares.recover(str(tmp_path), "t", "a", None)
    assert latest_index(tmp_path, KEYS) == 6


def test_a_reader_follows_a_segment_that_gets_its_name_meanwhile(tmp_path) -> None:
    undo_renames(begin(tmp_path).segments(4, 20))
    with open_state(str(tmp_path), Target(), None) as state:
        keys = list(state.keys(b"", b""))
        spares.recover(str(tmp_path), "t", "a", None)
        assert keys and list(state.keys(b"", b"")) == keys


def test_the_rest_of_an_expired_run_is_no_branch(tmp_path) -> None:
    undo_renames(begin(tmp_path).segments(4, 6))
    for path in tmp_path.glob("t/s*"):
        path.unlink()
    Backup(tmp_path, HISTORY, "b").snapshot(40)
    [branch] = read_branches(str(tmp_path), None)
    assert not branch.segments


def test_a_segment_whose_sync_has_failed_is_discarded(tmp_path, monkeypatch) -> None:
    def fail(fd: int) -> None:
        raise OSError(errno.EIO, "")

    backup = begin(tmp_path)
    monkeypatch.setattr(spares, "sync_data", fail)
    with pytest.raises(OSError):
        backup.segment(4, 6)
    backup.writer.spares.close()
    assert latest_index(tmp_path) == 4 and not list(tmp_path.glob("t/.spare-a/*"))


def test_the_renames_are_durable_in_their_target_before_their_source(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(spares, "_BATCH_BYTES", 16 * 4096)  # The segments need a second batch.
    backup, synced = begin(tmp_path), []
    monkeypatch.setattr(spares, "sync_directory", synced.append)
    timeline = backup.segments(4, 40, size=2)[0].parent
    assert synced == [str(timeline), str(timeline / ".spare-a")]
