"""What a `Ready` writes to the WAL, and what may happen before that write ends."""

import pytest
from isolated import isolated, take_calls

from petcd.core.raft import (
    ConfState,
    Entry,
    EntryType,
    HardState,
    Ready,
    Snapshot,
    SnapshotMetadata,
)
from petcd.core.raft.types import ReadState
from petcd.server.cycle.effects import Effects


def performed(ready):
    effects, mocks = isolated(Effects, election_timeout_s=1)
    mocks.member.take_ready.side_effect = [ready, None]
    mocks.member.must_sync_commit = False
    mocks.wal_writer.take_hard_state.return_value = HardState(2, 3, 6)
    effects.perform()
    return mocks


@pytest.mark.parametrize("kind", [EntryType.NORMAL, EntryType.CONF_CHANGE])
def test_only_a_membership_change_waits_until_its_commit_index_is_durable(kind):
    mocks = performed(Ready([], [Entry(kind, 2, 6)]))
    assert mocks.member.complete.called == (kind == EntryType.NORMAL)
    assert mocks.wal_writer.start.called == (kind != EntryType.NORMAL)
    assert mocks.wal_writer.probe.called


def test_a_snapshot_is_recorded_with_its_own_commit_index_before_the_entries_that_follow():
    ready = Ready([Entry(0, 2, 6)], [])
    ready.snapshot = Snapshot(b"", SnapshotMetadata(ConfState(), 5, 2))
    mocks = performed(ready)
    for step in mocks.wal_writer.start.call_args.args:
        step()
    mocks.snapshots.record.assert_called_once_with(ready.snapshot, HardState(2, 3, 5))
    steps = ["snapshots.record", "wal_writer.append", "snapshots.install", "member.complete"]
    assert take_calls(mocks)[-4:] == steps


@pytest.mark.parametrize(("busy_s", "continues"), [(0.9, True), (1, False)])
def test_reads_and_heartbeats_continue_for_one_election_timeout_of_a_slow_write(busy_s, continues):
    effects, mocks = isolated(Effects, election_timeout_s=1)
    mocks.wal_writer.is_free, mocks.wal_writer.busy_s = False, busy_s
    mocks.member.take_read_states.return_value = [ReadState(5, b"r")]
    effects.perform()
    assert mocks.reads.confirmed.called == mocks.mailbox.send_while_syncing.called == continues
    assert mocks.member.queue_durable.called


def test_the_hard_state_is_written_and_early_messages_do_not_wait_for_that():
    ready = Ready([], [])
    ready.hard_state, ready.must_sync, ready.messages = HardState(2, 3, 6), True, [object()]
    mocks = performed(ready)
    assert mocks.wal_writer.hard_state == ready.hard_state
    assert mocks.mailbox.send_before_sync.called and not mocks.mailbox.send_after_sync.called
