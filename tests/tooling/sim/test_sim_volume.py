"""The simulator's WAL faults damage data that the member needs."""

from contextlib import closing
from random import Random

import pytest

from petcd.core.raft.types import ConfState, Entry, EntryType, HardState
from petcd.storage.errors import WalCorrupt
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal
from sim.startup.volume import Volume

SEGMENTS = [b"first entry", b"second entry", b"only a header"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b"header", [b"first entry", b"second entry", b"only a "]),
        (b"entry", [b"first entry", b"second "]),
        (b"absent", SEGMENTS),
    ],
)
def test_a_torn_wal_ends_at_the_entry_in_any_segment(tmp_path, text, expected):
    volume = Volume(tmp_path)
    wal = volume.path / "member/wal"
    wal.mkdir(parents=True)
    for sequence, data in enumerate(SEGMENTS):
        (wal / f"{sequence}.wal").write_bytes(data)
    volume.tear_wal(text)
    assert [segment.read_bytes() for segment in volume.segments()] == expected
    assert volume.facts.is_unsafe == (expected != SEGMENTS)


@pytest.mark.parametrize("snapshot_index", [1, 8])
def test_a_corrupt_wal_is_unreadable_from_its_last_snapshot(tmp_path, snapshot_index):
    volume = Volume(tmp_path)
    directory = volume.path / "member/wal"
    directory.mkdir(parents=True)
    with closing(
        Wal.create(str(directory), b"member", segment_bytes=2048, background=False)
    ) as wal:
        for index in range(1, 9):
            data = (b"entry-%d" % index).ljust(600, b".")
            wal.save(HardState(1, 0, index), [Entry(EntryType.NORMAL, 1, index, data)])
            wal.prepare()
        wal.save_snapshot(snapshot_index, 1, ConfState(voters=[1]))
    read_wal(str(directory), (snapshot_index, 1))
    volume.corrupt_wal(b"entry-2", Random(1))
    assert volume.facts.is_unsafe
    with pytest.raises(WalCorrupt):
        read_wal(str(directory), (snapshot_index, 1))
