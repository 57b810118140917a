"""The WAL notices every change to its synced bytes, and replaces its segments from memory."""

import errno
import os
import random
from contextlib import closing
from pathlib import Path

import pytest

from petcd.core.raft.types import ConfState, Entry, HardState
from petcd.storage.errors import WalCorrupt
from petcd.storage.files import OsFile, UnsyncedFiles
from petcd.storage.wal import scrubbing
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal, valid_snapshots

VOTERS = ConfState(voters=[1])
OPTIONS = {"files": UnsyncedFiles(), "segment_bytes": 2000, "background": False}


def entries(first, last):
    return [Entry(0, 2, index, b"%0100d" % index) for index in range(first, last + 1)]


def append(wal, count):
    for entry in entries(wal.last_index + 1, wal.last_index + count):
        wal.save(HardState(2, 7, entry.index), [entry])
        wal.sync()


@pytest.fixture
def wal(tmp_path):
    """A reopened WAL with several segments, and a snapshot record for index 30."""
    with closing(Wal.create(str(tmp_path), b"identity", **OPTIONS)) as first:
        append(first, 30)
        first.save_snapshot(30, 2, VOTERS)
    with closing(Wal.open(str(tmp_path), **OPTIONS)[0]) as wal:
        append(wal, 20)
        yield wal


def flip(path, offset, mask=1):
    data = bytearray(path.read_bytes())
    data[offset] ^= mask
    with path.open("r+b") as file:
        file.write(data)


def test_every_flipped_bit_is_found_in_old_and_in_active_segments(wal, tmp_path):
    chance = random.Random(1)
    for path in sorted(tmp_path.glob("*.wal")):
        for offset in (0, 9, *chance.sample(range(len(path.read_bytes().rstrip(b"\0"))), 15)):
            flip(path, offset, mask := 1 << chance.randrange(8))
            with pytest.raises(WalCorrupt, match=path.name):
                list(wal.verify())
            flip(path, offset, mask)
    list(wal.verify())


@pytest.mark.parametrize("harm", [os.unlink, lambda path: os.truncate(path, 100)])
def test_a_removed_or_shortened_segment_is_found(wal, tmp_path, harm):
    harm(tmp_path / wal.segment_names[-2])
    with pytest.raises(WalCorrupt):
        list(wal.verify())


@pytest.mark.parametrize("seed", range(10))
def test_appending_rotating_purging_and_rewriting_cause_no_report(wal, monkeypatch, seed):
    monkeypatch.setattr(scrubbing, "STEP_BYTES", 300)
    chance = random.Random(seed)
    for _ in range(3):
        for _ in wal.verify():
            append(wal, chance.randrange(3))
            wal.save(HardState(2, 7, wal.last_index), [])  # not synced
            if chance.random() < 0.1:
                wal.release_to(wal.last_index)
                wal.purge(1)
            if chance.random() < 0.03:
                assert wal.rewrite(wal.last_index, 2, VOTERS, []) == ""
            if wal.last_index > 200:
                break


def test_after_a_rewrite_no_reader_needs_the_corrupt_segments(wal, tmp_path):
    old = sorted(tmp_path.glob("*.wal"))
    for path in old:
        flip(path, 50)
    assert wal.rewrite(30, 2, VOTERS, entries(31, 50)) == ""
    assert read_wal(str(tmp_path), (30, 2)).hard_state == HardState(2, 7, 50)
    append(wal, 30)
    list(wal.verify())
    replay = read_wal(str(tmp_path), (30, 2))
    assert (replay.metadata, replay.entries) == (b"identity", entries(31, 80))
    assert [record.index for record in valid_snapshots(str(tmp_path))] == [30]
    wal.release_to(30)
    wal.purge(1)
    assert read_wal(str(tmp_path), (30, 2)).entries == entries(31, 80)
    wal.release_to(80)
    assert wal.purge(1) and not any(path.exists() for path in old)


def test_a_rewrite_on_a_full_disk_leaves_the_wal_usable(wal, tmp_path, monkeypatch):
    def fail(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(OsFile, "write", fail)
        assert wal.rewrite(30, 2, VOTERS, entries(31, 50)) == "No space left on device"
    append(wal, 1)
    assert read_wal(str(tmp_path), (30, 2)).entries == entries(31, 51)


def test_a_corrupt_segment_before_the_newest_snapshot_does_not_hide_that_snapshot(wal, tmp_path):
    flip(Path(tmp_path, wal.segment_names[0]), 200)
    assert [record.index for record in valid_snapshots(str(tmp_path))] == [30]
    flip(Path(tmp_path, wal.segment_names[-2]), 200)
    with pytest.raises(WalCorrupt):
        valid_snapshots(str(tmp_path))
