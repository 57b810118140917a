"""Tracking of durable entries when a process crashes during a write."""

import pytest

from petcd.core.raft.types import Entry, EntryType, HardState
from petcd.storage.wal.reader import Replay
from sim.check.durable import Durable

pytestmark = pytest.mark.slow


def entries(*pairs: tuple[int, int]) -> list[Entry]:
    return [Entry(EntryType.NORMAL, term, index, b"") for index, term in pairs]


def replay_of(found: list[Entry]) -> Replay:
    replay = Replay()
    replay.hard_state = HardState(3, 0, 1)
    replay.entries = found
    return replay


def test_a_partly_surviving_write_may_replace_synced_entries() -> None:
    durable = Durable()
    durable.saved(HardState(3, 0, 1), entries((1, 3), (2, 3), (3, 3)))
    durable.synced()
    durable.saved(HardState(4, 0, 1), entries((2, 4), (3, 4)))
    durable.resumed((0, 0), replay_of(entries((1, 3), (2, 4))))
    assert not durable.forgotten
    assert durable.last_index == 2


def test_a_lost_write_does_not_justify_losing_synced_entries() -> None:
    durable = Durable()
    durable.saved(HardState(3, 0, 1), entries((1, 3), (2, 3), (3, 3)))
    durable.synced()
    durable.saved(HardState(4, 0, 1), entries((2, 4)))
    durable.resumed((0, 0), replay_of(entries((1, 3), (2, 3))))
    assert durable.forgotten
