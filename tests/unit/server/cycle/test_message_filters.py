"""Which Raft messages the mailbox drops or diverts, in each direction."""

from contextlib import nullcontext

import pytest

from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.errors import OtherHistory
from petcd.core.raft.types import ConfChange, Entry, EntryType, Message, MessageType
from petcd.server.cycle.mailbox import Mailbox
from tests.support.harness.isolated import isolated

REMOVED = 9


@pytest.fixture
def rig():
    mailbox, rig = isolated(Mailbox)
    rig.mailbox, mailbox.transfer = mailbox, rig.transfer
    rig.transfer.take.return_value = []
    rig.member.configure_mock(id=1, leader_id=2, is_sole_voter=False, holds_proposals=False)
    rig.member.membership.is_removed = lambda member_id: member_id == REMOVED
    rig.snapshot_receiver.has_offer = False
    return rig


def reaches_raft(rig, kind, **fields) -> bool:
    rig.member.step.reset_mock()
    rig.mailbox.received(Message(kind, 1, 2, **fields))
    rig.mailbox.step_received(True)
    return rig.member.step.called


def is_sent(rig, message) -> bool:
    rig.network.send.reset_mock()
    rig.mailbox.hold([message])
    rig.mailbox.send_held()
    return rig.network.send.called


def test_a_snapshot_message_without_its_body_is_dropped(rig):
    assert not reaches_raft(rig, MessageType.SNAP)


@pytest.mark.parametrize("is_admitted", [False, True])
def test_a_staged_snapshot_filters_appends_and_a_failover_filters_pre_votes(rig, is_admitted):
    rig.snapshot_receiver.is_coming.return_value = not is_admitted
    rig.failover.admits.return_value = is_admitted
    assert reaches_raft(rig, MessageType.APP) == is_admitted
    assert reaches_raft(rig, MessageType.PRE_VOTE) == is_admitted
    assert reaches_raft(rig, MessageType.VOTE) and rig.transfer.hear.call_count == 1


@pytest.mark.parametrize(
    ("kind", "applied", "exits"),
    [
        (MessageType.HEARTBEAT, 5, True),
        (MessageType.HEARTBEAT, 4, False),
        (MessageType.VOTE, 5, False),
    ],
)
def test_a_sole_voter_ignores_unknown_members_and_exits_if_one_leads(rig, kind, applied, exits):
    rig.member.configure_mock(is_sole_voter=True, applied_index=applied)
    rig.member.membership.get.return_value = None
    rig.member.log.last = 5
    with pytest.raises(OtherHistory) if exits else nullcontext():
        assert not reaches_raft(rig, kind)
    rig.member.holds_proposals = True  # A forced member first looks for proof of a quorum.
    assert not reaches_raft(rig, kind)


def test_only_the_latest_forwarded_proposals_are_remembered(rig, monkeypatch):
    monkeypatch.setattr("petcd.server.cycle.mailbox.FORWARDED_MAX", 2)
    rig.member.membership.is_all_petcd = False
    for request_id, is_new in ((1, True), (2, True), (1, False), (3, True), (1, True)):
        data = encode_conf_change(ConfChange(0, 4, b"", request_id))
        entry = Entry(EntryType.CONF_CHANGE, data=data)
        assert reaches_raft(rig, MessageType.PROP, entries=[entry]) == is_new
    assert rig.withholding.hear.call_count == 4


def test_each_network_event_requests_a_cycle_and_is_reported_once(rig):
    rig.snapshot_sender.ended.return_value = 7
    rig.mailbox.unreachable(2)
    rig.mailbox.snapshot_sent(2, True)
    rig.mailbox.snapshot_failed(3)
    rig.mailbox.refused(2)
    rig.mailbox.refused(3)
    for _ in range(2):
        rig.mailbox.step_received(True)
    assert rig.schedule_cycle.call_count == 4
    reports = [call.args for call in rig.member.node.report_snapshot.mock_calls]
    assert reports == [(2, 7), (3, 0)]
    rig.failover.refused.assert_called_once_with(2)
    rig.snapshot_sender.ended.assert_called_once_with(2, True)


@pytest.mark.parametrize("is_all_petcd", [False, True])
def test_only_appends_are_withheld_and_only_in_a_mixed_cluster(rig, is_all_petcd):
    rig.member.membership.is_all_petcd = is_all_petcd
    rig.withholding.shortened.return_value = None
    assert is_sent(rig, Message(MessageType.APP, 2, 1)) == is_all_petcd
    assert is_sent(rig, Message(MessageType.HEARTBEAT, 2, 1))


def test_a_held_message_is_not_overtaken(rig):
    first, second = Message(MessageType.APP, 2, 1), Message(MessageType.HEARTBEAT, 2, 1)
    rig.mailbox.hold([first])
    is_sent(rig, second)
    rig.network.send.assert_called_once_with([first, second])


@pytest.mark.parametrize("sender", [2, REMOVED])
def test_a_prepared_snapshot_is_dropped_if_its_sender_was_removed_meanwhile(rig, sender):
    rig.snapshot_receiver.has_offer = True
    rig.snapshot_receiver.offer = lambda step, _: step(Message(MessageType.SNAP, 1, sender))
    rig.mailbox.step_received(True)
    assert rig.member.step.called == (sender != REMOVED)
