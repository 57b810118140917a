"""Two logs are compared even if the only entry that they share is the last compacted one."""

from itertools import product
from random import Random

import pytest

from petcd.core.raft import (
    ConfState,
    Entry,
    EntryType,
    HardState,
    MemoryStorage,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)
from petcd.core.raft.errors import OtherHistory
from petcd.core.raft.history import append_context, check_append, check_snapshot, last_stamp
from petcd.core.raft.log import RaftLog
from petcd.core.raft.logger import SilentLogger
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal
from petcd.wire.stamp import encode_stamp
from sim.disk import Disk

STAMP = encode_stamp(bytes(16), 1)


def log_of(history: int, last: int, compacted: int) -> RaftLog:
    """Entries 1 and 2 have stamps, and the later entries have none, as after an election."""
    storage = MemoryStorage()
    for index in range(1, last + 1):
        data = encode_stamp(bytes([history]) * 16, index) if index <= 2 else b""
        storage.append([Entry(EntryType.NORMAL, 2, index, data)])
        if index <= compacted:
            storage.compact(index)
    return RaftLog(storage, SilentLogger())


@pytest.mark.parametrize("last", [2, 3, 4])
def test_the_end_of_the_log_is_compared_wherever_either_log_starts(last):
    for leader_start, follower_start in product(range(last + 1), repeat=2):
        leader = log_of(1, last, leader_start)
        same, other = (log_of(history, last, follower_start) for history in (1, 2))
        probe = Message(MessageType.APP, 2, 1, 3, 2, last, context=append_context(leader, last))
        snapshot = Message(MessageType.SNAP, 2, 1, 3, context=last_stamp(leader, last))
        check_append(same, probe)
        check_snapshot(same, snapshot, last, 2)
        with pytest.raises(OtherHistory):
            check_append(other, probe)
        with pytest.raises(OtherHistory):
            check_snapshot(other, snapshot, last, 2)


def test_no_earlier_stamp_counts_for_an_index_outside_the_log():
    log = log_of(1, 2, 2)
    assert last_stamp(log, 1) == last_stamp(log, 3) == b""
    log.restore(Snapshot(b"", SnapshotMetadata(ConfState([1]), 3, 2)))
    assert last_stamp(log, 2) == last_stamp(log, 3) == b""


@pytest.mark.parametrize("stamp", [STAMP, b""], ids=["known", "unknown"])
def test_the_wal_returns_the_stamp_of_the_snapshot_at_its_start(stamp):
    disk = Disk(Random(1))
    wal = Wal.create("/wal", b"m", files=disk, segment_bytes=4096, background=False)
    wal.save_snapshot(1, 2, ConfState([1]), encode_stamp(bytes(16), 9))
    wal.save_snapshot(2, 2, ConfState([1]), stamp)
    wal.save(HardState(3, 0, 2), [])
    assert read_wal("/wal", (2, 2), disk).start_stamp == stamp
    assert wal.rewrite(2, 2, ConfState([1]), [], stamp) == ""
    assert read_wal("/wal", (2, 2), disk).start_stamp == stamp
