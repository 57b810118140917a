"""What a Raft node's outputs write to the WAL, and what may happen before that write ends."""

from unittest.mock import Mock

import pytest

from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.log import Log
from petcd.core.raft.types import (
    ConfChange,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)
from petcd.core.raft.voting import TRANSFER
from petcd.server.cycle.effects import Effects
from tests.support.harness.isolated import isolated, take_calls
from tests.support.raft.nodes import restarted_node

APP, APP_RESP, HEARTBEAT = MessageType.APP, MessageType.APP_RESP, MessageType.HEARTBEAT
VOTERS = ConfState([1, 2, 3])


class Rig:
    """Member 1 in term 2, whose log ends at index 3. A WAL job runs until `finish`."""

    def __init__(self):
        self.node = restarted_node(1, Log(3, 2), HardState(2, 3, 3), VOTERS)
        self.member = Mock(node=self.node, is_leader=False)
        self.effects, self.mocks = isolated(Effects, member=self.member, election_timeout_s=1)
        self.writer = writer = self.mocks.wal_writer
        writer.configure_mock(is_free=True, busy_s=0)
        writer.take_hard_state = lambda: writer.hard_state
        writer.start = self._start
        self._held, self._sent = [], []
        self.mocks.mailbox.hold, self.mocks.mailbox.send_held = self._held.extend, self._send

    def _start(self, *steps):
        self.writer.is_free, self._steps = False, steps

    def _send(self):
        self._sent += self._held
        self._held.clear()

    def receive(self, *messages):
        for message in messages:
            self.node.step(message)
        self.effects.perform()

    def finish(self):
        self.writer.is_free = True
        for step in self._steps:
            step()

    def take_sent(self):
        sent, self._sent = self._sent, []
        return [(message.type, message.index) for message in sent]

    def lead(self):
        """Win term 3, and start the write of its first entry."""
        self.receive(Message(MessageType.TIMEOUT_NOW, 1, 3, 2))
        self.finish()
        self.take_sent()
        self.member.is_leader = True
        self.receive(Message(MessageType.VOTE_RESP, 1, 2, 3))


@pytest.fixture
def rig():
    return Rig()


def append(after, *entries, commit=3):
    return Message(APP, 1, 3, 2, 2, after, list(entries), commit)


@pytest.mark.parametrize(
    ("kind", "waits"), [(EntryType.NORMAL, False), (EntryType.CONF_CHANGE, True)]
)
def test_only_a_membership_change_waits_until_its_commit_index_is_durable(rig, kind, waits):
    rig.receive(append(3, Entry(kind, 2, 4, encode_conf_change(ConfChange(0, 4)))))
    rig.finish()
    rig.receive(append(4, commit=4))
    assert (rig.node.log.appliable, rig.writer.is_free) == ((3, False) if waits else (4, True))
    assert rig.writer.probe.called != waits


def test_a_snapshot_is_recorded_with_its_own_commit_index_before_the_entries_that_follow(rig):
    snapshot = Snapshot(b"", SnapshotMetadata(VOTERS, 5, 2))
    offer = Message(MessageType.SNAP, 1, 3, 2, snapshot=snapshot)
    rig.receive(offer, append(5, Entry(0, 2, 6), commit=6))
    assert rig.take_sent() == []
    rig.finish()
    rig.mocks.snapshots.record.assert_called_once_with(snapshot, HardState(2, 3, 5))
    assert take_calls(rig.mocks) == ["snapshots.record", "wal_writer.append", "snapshots.install"]
    assert rig.take_sent() == [(APP_RESP, 6)]


@pytest.mark.parametrize(("busy_s", "continues"), [(0.9, True), (1, False)])
def test_reads_and_heartbeats_continue_for_one_election_timeout_of_a_slow_write(
    rig, busy_s, continues
):
    rig.writer.configure_mock(is_free=False, busy_s=busy_s)
    read = Message(MessageType.READ_INDEX_RESP, 1, 3, 2, index=3, entries=[Entry(data=b"r")])
    rig.receive(Message(HEARTBEAT, 1, 3, 2), read)
    assert rig.mocks.reads.confirmed.called == bool(rig.take_sent()) == continues
    assert not rig.effects.has_work


@pytest.mark.parametrize(
    ("request_", "promises"),
    [
        (append(3, Entry(0, 2, 4)), [(APP_RESP, 4)]),
        (Message(MessageType.TIMEOUT_NOW, 1, 3, 2), [(MessageType.VOTE, 3)] * 2),
        (Message(MessageType.VOTE, 1, 3, 3, 2, 3, context=TRANSFER), [(MessageType.VOTE_RESP, 0)]),
    ],
)
def test_only_votes_and_acknowledgements_wait_for_the_sync(rig, request_, promises):
    rig.receive(Message(HEARTBEAT, 1, 3, 2), request_)
    assert rig.take_sent() == [(MessageType.HEARTBEAT_RESP, 0)]
    rig.finish()
    assert rig.take_sent() == promises


def test_a_new_term_and_vote_are_written(rig):
    rig.receive(Message(MessageType.VOTE, 1, 2, 3, 2, 3))
    rig.finish()
    rig.writer.append.assert_called_once_with(HardState(3, 2, 3), [])


def test_a_leader_sends_entries_before_its_sync_and_holds_a_new_commit_index(rig):
    rig.lead()
    assert not rig.writer.is_free and rig.take_sent() == [(APP, 3)] * 2
    rig.finish()
    rig.receive(Message(APP_RESP, 1, 2, 3, index=4))
    assert rig.take_sent() == []
    rig.mocks.mailbox.send_held()
    assert rig.take_sent() == [(APP, 4)]


def test_of_several_acknowledgements_only_the_last_is_sent_but_a_rejection_is_kept(rig):
    rig.receive(append(7), append(3, Entry(0, 2, 4)), append(4, Entry(0, 2, 5)))
    rig.finish()
    assert rig.take_sent() == [(APP_RESP, 7), (APP_RESP, 5)]


def test_a_new_commit_index_alone_causes_no_second_acknowledgement(rig):
    rig.receive(append(3, Entry(0, 2, 4)))
    rig.finish()
    assert rig.take_sent() == [(APP_RESP, 4)]
    for expected in ([], [(APP_RESP, 4)]):
        rig.receive(append(4, commit=4))
        assert rig.take_sent() == expected
