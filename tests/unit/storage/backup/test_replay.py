"""Restores of random histories by revision and by time, compared with the original store."""

import os
from pathlib import Path

import pytest

from petcd.core.mvcc.revision import row_key
from petcd.storage.backup.catalog import read_timeline
from petcd.storage.backup.errors import Ambiguous, NotRestorable
from petcd.storage.backup.planning import Target
from petcd.storage.backup.records import Change, Mark, Position, clear
from petcd.storage.backup.replay import UNKNOWN_LEASE_TTL_S, State, open_state
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.memory import MemoryBackend
from petcd.wire.fast.hot import encode_kv
from petcd.wire.internal import StoredLease
from tests.support.tools.backup_histories import (
    ENTRY_MS,
    START_MS,
    Applied,
    Backup,
    load_store,
    observe,
    random_history,
)

HISTORY = random_history(1, 120)


def loaded(state: State, bumped: int = 0) -> Applied:
    backend = MemoryBackend()
    for name, chunks in state.buckets(bumped=bumped):
        for key, value in [row for rows in chunks for row in rows]:
            backend.put(name, key, value)
    return observe(backend, load_store(backend)[0], Mark(0, 0, state.time_ms))


def assert_restores(directory: Path, target: Target, expected: Applied) -> list[str]:
    with open_state(str(directory), target, None) as state:
        found = loaded(state)
        assert sorted(state.keys(b"", b"")) == sorted(expected.keys), target
    assert state.revision == found.mark.revision == expected.mark.revision, target
    assert (found.buckets, found.hash) == (expected.buckets, expected.hash), target
    return state.warnings


def at_time(index: float) -> Target:
    return Target(time_ms=START_MS + int(index * ENTRY_MS))


def flip(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("seed", [1, 2])
def test_every_revision_restores_from_overlapping_writers(tmp_path: Path, seed: int) -> None:
    history = random_history(seed, 90)
    first, second = Backup(tmp_path, history), Backup(tmp_path, history, "b", delay_ms=30)
    first.snapshot(0)
    first.segments(0, 35)
    second.segments(22, 64, size=13, batch=4)
    second.snapshot(50)
    first.segments(60, 90, size=7)
    for revision, expected in {one.mark.revision: one for one in history}.items():
        assert not assert_restores(tmp_path, Target(revision=revision), expected)


def test_a_restore_by_time_gives_the_last_state_that_any_writer_had_seen(tmp_path: Path) -> None:
    first, second = Backup(tmp_path, HISTORY), Backup(tmp_path, HISTORY, "b", delay_ms=30)
    first.snapshot(0)
    first.segments(0, 60, size=12, batch=3)
    second.segments(0, 60, size=20, batch=5)
    second.snapshot(25)
    for index in range(61):
        seen = max(index - index % 3, index - index % 5)
        assert (index - seen) * ENTRY_MS < 1000
        assert not assert_restores(tmp_path, at_time(index + 0.5), HISTORY[seen])


def test_the_index_of_the_latest_state_selects_that_state_despite_clock_skew(
    tmp_path: Path,
) -> None:
    Backup(tmp_path, HISTORY).snapshot(0)
    Backup(tmp_path, HISTORY, "b", delay_ms=60_000).segment(0, 20)
    Backup(tmp_path, HISTORY).segment(20, 40)
    with open_state(str(tmp_path), Target(), None) as state:
        assert_restores(tmp_path, Target(index=state.index), HISTORY[40])


def test_a_time_in_the_backup_is_accepted_on_a_machine_whose_clock_is_behind(
    tmp_path: Path,
) -> None:
    backup = Backup(tmp_path, HISTORY, delay_ms=10**13)
    backup.snapshot(20)
    assert_restores(tmp_path, Target(time_ms=backup.mark(20).time_ms), HISTORY[20])


def test_a_time_in_a_gap_or_after_the_backup_has_stopped_is_rejected(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(5)
    backup.segments(5, 20)
    backup.snapshot(60)
    backup.segment(60, 100, batch=100)
    ranges = [(HISTORY[low].mark, HISTORY[high].mark) for low, high in ((5, 20), (60, 100))]
    assert read_timeline(str(tmp_path), "t").ranges() == ranges
    gap = Target(revision=HISTORY[40].mark.revision)
    for target in (at_time(4), at_time(40), gap, Target(revision=1), Target(revision=999)):
        with pytest.raises(NotRestorable, match=r"only revisions \d+ to .* and revisions"):
            assert_restores(tmp_path, target, HISTORY[0])
    assert not assert_restores(tmp_path, at_time(25), HISTORY[20])
    assert not assert_restores(tmp_path, at_time(99), HISTORY[60])  # The cluster was idle.
    with pytest.raises(NotRestorable, match=r"has nothing after 2023-11-14T22:13:30\.000Z"):
        assert_restores(tmp_path, at_time(200), HISTORY[100])
    backup.writer.mark_alive(backup.mark(100)._replace(time_ms=at_time(200).time_ms))
    assert not assert_restores(tmp_path, at_time(200), HISTORY[100])


def test_the_alive_marker_keeps_its_inode_and_returns_after_a_removal(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)

    def renew(index: int) -> Path:
        backup.writer.mark_alive(backup.mark(index))
        (marker,) = tmp_path.rglob("*.alive")
        return marker

    inode = renew(10).stat().st_ino
    assert renew(20).stat().st_ino == inode
    renew(20).unlink()
    assert renew(30).exists()


def test_a_time_among_changes_of_unknown_time_is_rejected(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    segment = backup.writer.segment(HISTORY[0].mark.position)
    segment.mark(Mark(50, 2, START_MS + 5000, earliest_ms=START_MS))
    segment.finish()
    assert not assert_restores(tmp_path, at_time(5), HISTORY[0])
    with pytest.raises(Ambiguous, match="at unknown times") as raised:
        assert_restores(tmp_path, at_time(30), HISTORY[0])
    assert raised.value.candidates == [("t", 0), ("t", 50)]


def test_a_time_before_a_change_that_a_later_file_contradicts_is_rejected(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    ahead = Mark(50, 2, START_MS + 25_000, earliest_ms=START_MS + 25_000)
    contradiction = Mark(60, 3, START_MS + 40_000, earliest_ms=START_MS + 500)
    for start, mark in ((HISTORY[0].mark, ahead), (ahead, contradiction)):
        segment = backup.writer.segment(start.position)
        segment.mark(mark)
        segment.finish()
    with pytest.raises(Ambiguous, match="at unknown times"):
        assert_restores(tmp_path, at_time(120), HISTORY[0])


def test_everything_before_a_corrupt_file_is_restorable(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    paths = backup.segments(0, 40)
    for corrupt, before in ((paths[3], HISTORY[30]), (paths[1], HISTORY[10])):
        flip(corrupt)
        with pytest.raises(NotRestorable, match=f"{corrupt.name} is corrupt") as raised:
            assert_restores(tmp_path, Target(revision=before.mark.revision + 2), before)
        assert f"only revisions 1 to {before.mark.revision} " in str(raised.value)
        with pytest.raises(NotRestorable, match="cannot restore the latest state"):
            assert_restores(tmp_path, Target(), before)
        assert_restores(tmp_path, Target(revision=before.mark.revision), before)


@pytest.mark.parametrize("lost", [1, 3])
def test_a_missing_file_is_named_instead_of_restoring_an_older_state(
    tmp_path: Path, lost: int
) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    path = backup.segments(0, 40)[lost]
    path.unlink()
    with pytest.raises(NotRestorable, match=f"{path.name} is missing"):
        assert_restores(tmp_path, Target(), HISTORY[0])


def test_other_copies_replace_a_corrupt_snapshot_and_segment(tmp_path: Path) -> None:
    first, second = Backup(tmp_path, HISTORY), Backup(tmp_path, HISTORY, "b")
    first.snapshot(0)
    corrupt = [first.snapshot(25), first.segments(0, 60, size=20)[1]]
    second.segments(13, 48, size=7)
    for path in corrupt:
        flip(path)
    warnings = assert_restores(tmp_path, Target(), HISTORY[60])
    assert [text.partition(" is corrupt")[0] for text in warnings] == list(map(str, corrupt))


def test_a_bump_preserves_only_the_existing_keys(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(30)
    backup.segments(30, 120)
    with open_state(str(tmp_path), Target(), None) as state:
        found = loaded(state, bumped=5000)
        assert [*state.keys(b"/1", b"/2")] == [*state.keys(b"/1", b"/1\xff")] != []
    assert (found.mark.revision, found.hash.compact_revision) == (5000, 5000)
    assert found.keys == HISTORY[120].keys
    assert len(found.buckets[b"key"]) == len(found.keys) + 1


def test_a_compaction_retains_only_a_tombstone_at_its_own_revision(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    backup.segment(0, 40)
    rows = {row for applied in HISTORY[:41] for row in applied.buckets[b"key"]}
    tombstone = max(row for row in rows if row.endswith(b"t"))
    revision = int.from_bytes(tombstone[:8], "big")
    with open_state(str(tmp_path), Target(), None) as state:
        for compacted in (revision, revision + 1):
            chunks = dict(state.buckets(compact_revision=compacted))[b"key"]
            kept = [row for chunk in chunks for row, _ in chunk]
            assert (tombstone in kept) == (compacted == revision)


def test_segments_may_be_merged_during_a_restore(tmp_path: Path) -> None:
    backup = Backup(tmp_path, HISTORY)
    backup.snapshot(0)
    parts = backup.segments(0, 40)
    with open_state(str(tmp_path), at_time(36), None) as state:
        merged = backup.writer.merged_segment(str(parts[0]))
        for path in parts:
            merged.copy(str(path))
            path.unlink()
        merged.finish()
        assert loaded(state).buckets == HISTORY[36].buckets


def test_timelines_never_mix_and_an_ambiguous_target_is_rejected(tmp_path: Path) -> None:
    other, origin = random_history(2, 40), f"old//1/{HISTORY[60].mark.revision}"
    for backup in (
        Backup(tmp_path, HISTORY, timeline="old"),
        Backup(tmp_path, other, timeline="new", delay_ms=100 * ENTRY_MS, origin=origin),
    ):
        backup.snapshot(0)
        backup.segments(0, 60 if backup.history is HISTORY else 40)
    assert_restores(tmp_path, Target(), other[40])
    assert_restores(tmp_path, at_time(30), HISTORY[30])
    assert_restores(tmp_path, at_time(130), other[30])
    assert_restores(tmp_path, Target(timeline="old"), HISTORY[60])
    assert_restores(tmp_path, Target(revision=HISTORY[60].mark.revision), HISTORY[60])
    with pytest.raises(Ambiguous, match="several timelines have revision 5"):
        assert_restores(tmp_path, Target(revision=5), other[0])
    with open_state(str(tmp_path), Target(), None) as state:
        assert state.highest_revision == HISTORY[60].mark.revision > state.revision
    Backup(tmp_path, HISTORY, timeline="old").segments(60, 120)  # Two clusters, one directory.
    with pytest.raises(Ambiguous, match="several histories"):
        assert_restores(tmp_path, Target(), other[0])


def test_unknown_leases_expire_and_revisions_without_rows_are_restored(tmp_path: Path) -> None:
    Backup(tmp_path, HISTORY).snapshot(0)
    segment = TimelineWriter(str(tmp_path), timeline="t", writer="a").segment(Position(0, 1))
    segment.add_rows([(row_key(n, 0), encode_kv(b"k", 2, n, n - 1, b"v", -n)) for n in (2, 3)])
    segment.add_changes([Change(2, b"authUsers", b"old", b""), clear(3, b"authUsers")])
    segment.add_changes([Change(3, b"authUsers", b"new", b""), Change(3, b"alarm", b"x", b"")])
    segment.mark(Mark(9, 5, START_MS))
    segment.finish()
    with open_state(str(tmp_path), Target(), None, str(tmp_path)) as state:
        found = loaded(state)
    assert os.listdir(tmp_path) == ["t"]
    assert found.mark.revision == 5
    lease = StoredLease(ID=-3, TTL=UNKNOWN_LEASE_TTL_S).encode()
    assert list(found.buckets[b"lease"].values()) == [lease]
    assert (found.buckets[b"authUsers"], found.buckets[b"alarm"]) == ({b"new": b""}, {})
    assert "lacks the TTL of some leases" in state.warnings[0]
