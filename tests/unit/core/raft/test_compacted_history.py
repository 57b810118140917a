"""Two logs are compared even if the only entry that they share is the last compacted one."""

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
)
from petcd.core.raft.errors import OtherHistory
from petcd.core.raft.history import append_context, check_append
from petcd.core.raft.log import RaftLog
from petcd.core.raft.logger import SilentLogger
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal
from petcd.wire.stamp import encode_stamp
from sim.disk import Disk


def entries_of(history: int) -> list[Entry]:
    return [Entry(EntryType.NORMAL, 2, n, encode_stamp(bytes([history]) * 16, n)) for n in (1, 2)]


def log_of(history: int, is_compacted: bool) -> RaftLog:
    storage = MemoryStorage()
    storage.append(entries_of(history))
    if is_compacted:
        storage.compact(2)
    return RaftLog(storage, SilentLogger())


@pytest.mark.parametrize("leader_compacts", [False, True])
@pytest.mark.parametrize("follower_compacts", [False, True])
def test_a_probe_at_the_end_of_the_log_is_compared(leader_compacts, follower_compacts):
    probe = Message(MessageType.APP, 2, 1, 3, 2, 2)
    probe.context = append_context(log_of(1, leader_compacts), 2)
    check_append(log_of(1, follower_compacts), probe)
    with pytest.raises(OtherHistory):
        check_append(log_of(2, follower_compacts), probe)


@pytest.mark.parametrize(("term", "data"), [(2, entries_of(1)[1].data), (3, b"")], ids=range(2))
def test_the_wal_returns_the_entry_at_its_start_unless_a_snapshot_has_replaced_it(term, data):
    disk = Disk(Random(1))
    wal = Wal.create("/wal", b"m", files=disk, segment_bytes=4096, background=False)
    wal.save(HardState(3, 0, 1), entries_of(1))
    wal.save_snapshot(2, term, ConfState([1]))
    assert read_wal("/wal", (2, term), disk).start_data == data
