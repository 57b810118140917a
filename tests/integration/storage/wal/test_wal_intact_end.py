"""The end of a corrupt WAL is returned only if it is the whole unapplied log."""

from pathlib import Path

import pytest

from petcd.core.raft.types import Entry, EntryType, HardState
from petcd.storage.errors import WalNotFound
from petcd.storage.wal.intact_end import read_intact_end
from petcd.storage.wal.log import Wal

OLD = [Entry(EntryType.NORMAL, 2, index, b"entry %d" % index) for index in range(1, 8)]
# A new leader has replaced entries 6 and 7.
LOG = [*OLD[:5], Entry(EntryType.NORMAL, 3, 6, b"new"), Entry(EntryType.NORMAL, 3, 7, b"")]


@pytest.fixture
def segment(tmp_path):
    wal = Wal.create(str(tmp_path / "wal"), b"identity", background=False)
    for entry in (*OLD, *LOG[5:]):
        wal.save(HardState(entry.term, 0x8E9E05C52164694D, 0), [entry])
    wal.sync()
    wal.close()
    (path,) = Path(tmp_path, "wal").glob("*.wal")
    path.write_bytes(path.read_bytes()[:1024].rstrip(b"\0") + bytes(8))
    return path


@pytest.mark.parametrize("applied", [3, 7])
def test_no_flipped_bit_changes_the_result(segment, applied):
    data, accepted = segment.read_bytes(), 0
    for offset in range(len(data)):
        for bit in (1, 2):
            segment.write_bytes(data[:offset] + bytes([data[offset] ^ bit]) + data[offset + 1 :])
            try:
                replay = read_intact_end(str(segment.parent), (applied, LOG[applied - 1].term))
            except WalNotFound:  # The member's ID is lost.
                continue
            if replay is not None:
                assert replay.entries == LOG[applied:], (offset, bit)
                accepted += 1
    assert accepted > 200


@pytest.mark.parametrize("applied", [(7, 2), (8, 3)], ids=["another term", "a shorter WAL"])
def test_the_wal_must_contain_the_applied_entry(segment, applied):
    assert read_intact_end(str(segment.parent), applied) is None
