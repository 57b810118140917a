"""Which messages the mailbox sends, queues and drops, and when."""

from unittest.mock import Mock

import pytest

from petcd.core.raft.kinds import MessageType
from petcd.core.raft.types import Entry, Message
from petcd.server.cycle.contradictions import Contradictions
from petcd.server.cycle.mailbox import INBOX_MAX, Mailbox
from petcd.server.observability.log import Logger
from petcd.server.peers.v2_entries import Withholding
from petcd.wire.fast.hot import internal_request

APP = MessageType.APP
US, PEER, GONE = 1, 2, 3


class FakeMembership:
    is_all_petcd = True

    def __init__(self):
        self.removed = {GONE}

    def is_removed(self, member_id):
        return member_id in self.removed


class FakeMember:
    def __init__(self):
        self.id = US
        self.is_sole_voter = False
        self.membership = FakeMembership()
        self.stepped = []
        self.node = self
        self.reports = []

    def step(self, message):
        self.stepped.append(message)

    def report_unreachable(self, peer):
        self.reports.append(("unreachable", peer))

    def report_snapshot(self, peer, index):
        self.reports.append(("snapshot", peer))


class FakeNetwork:
    def __init__(self):
        self.sent = []

    def send(self, messages):
        self.sent += messages


class NoSnapshots:
    """A snapshot sender and receiver without any transfer."""

    has_offer = False

    def ended(self, member_id, ok):
        return 0

    def is_coming(self, index):
        return False


class Rig:
    def __init__(self):
        self.member = FakeMember()
        self.network = FakeNetwork()
        self.cycles = []
        lines = Logger(level="fatal", style="json", outputs=())
        self.heartbeats = []
        self.mailbox = Mailbox(
            member=self.member,
            network=self.network,
            snapshot_sender=NoSnapshots(),
            snapshot_receiver=NoSnapshots(),
            withholding=Withholding(self.member.membership),
            disks=Mock(),
            failover=None,  # these tests contain no pre-vote and no refused port
            contradictions=Contradictions(lambda: 0.0, 1.0, lines),
            schedule_cycle=lambda: self.cycles.append(1),
            log=lines,
            heartbeat_sent=lambda to, term: self.heartbeats.append((to, term)),
        )

    def send(self, *messages):
        self.mailbox.hold(list(messages))
        self.mailbox.send_held()


@pytest.fixture
def rig():
    return Rig()


def test_each_sent_heartbeat_is_reported(rig):
    beats = [Message(MessageType.HEARTBEAT, to, US, 7) for to in (PEER, GONE)]
    rig.send(*beats, Message(APP, PEER, US, 7))
    assert rig.heartbeats == [(PEER, 7)]


def test_nothing_is_sent_to_a_removed_member(rig):
    rig.send(Message(APP, GONE, US), Message(APP, PEER, US))
    assert [message.to for message in rig.network.sent] == [PEER]


def test_a_message_held_before_a_member_s_removal_is_still_sent(rig):
    rig.mailbox.hold([Message(APP, GONE, US), Message(APP, PEER, US)])
    assert rig.network.sent == []
    rig.member.membership.removed.add(PEER)
    rig.mailbox.send_held()
    assert [message.to for message in rig.network.sent] == [PEER]


def test_a_message_from_a_removed_member_is_dropped(rig):
    rig.mailbox.received(Message(APP, US, GONE))
    assert rig.cycles == []
    rig.mailbox.step_received(True)
    assert rig.member.stepped == []


def test_received_messages_are_stepped_once_and_in_order_in_the_next_cycle(rig):
    messages = [Message(APP, US, PEER, index=i) for i in range(3)]
    for message in messages:
        rig.mailbox.received(message)
    assert rig.cycles and rig.member.stepped == []
    rig.mailbox.step_received(True)
    assert rig.member.stepped == messages
    rig.mailbox.step_received(True)
    assert len(rig.member.stepped) == 3


def test_a_message_for_another_member_is_dropped(rig):
    rig.mailbox.received(Message(APP, 77, PEER))
    rig.mailbox.step_received(True)
    assert rig.member.stepped == []


def test_messages_beyond_the_inbox_limit_are_dropped(rig):
    for index in range(INBOX_MAX + 10):
        rig.mailbox.received(Message(APP, US, PEER, index=index))
    rig.mailbox.step_received(True)
    assert len(rig.member.stepped) == INBOX_MAX


def test_unreachable_peers_and_snapshot_results_reach_raft_in_the_next_cycle(rig):
    rig.mailbox.unreachable(PEER)
    rig.mailbox.snapshot_sent(PEER, False)
    assert rig.member.reports == []
    rig.mailbox.step_received(True)
    assert rig.member.reports == [("unreachable", PEER), ("snapshot", PEER)]


def forwarded(sender, request_id):
    entry = Entry(0, 0, 0, internal_request(request_id, 4, b""))
    return Message(MessageType.PROP, US, sender, entries=[entry])


def test_a_duplicate_forwarded_proposal_is_dropped(rig):
    for message in (forwarded(PEER, 7), forwarded(PEER, 7), forwarded(PEER, 8), forwarded(4, 7)):
        rig.mailbox.received(message)
    rig.mailbox.step_received(True)
    assert [m.from_ for m in rig.member.stepped] == [PEER, PEER, 4]


def test_proposals_without_a_request_id_are_not_deduplicated(rig):
    for _ in range(2):
        strange = Message(MessageType.PROP, US, PEER, entries=[Entry(0, 0, 0, b"\xff")])
        rig.mailbox.received(strange)
    rig.mailbox.step_received(True)
    assert len(rig.member.stepped) == 2
