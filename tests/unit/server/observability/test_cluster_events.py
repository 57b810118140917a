"""What the log says of leaders and alarms."""

from petcd.server.observability.cluster_events import ClusterEvents
from petcd.wire.maintenance import AlarmMember, AlarmType


class FakeMember:
    id = 0xA
    term = 2
    leader_id = 0

    def __init__(self):
        self.alarms = self
        self.changes = 0
        self.raised = []

    def get(self):
        return self.raised


class Lines(list):
    def info(self, text, **fields):
        self.append((text, fields))

    warn = info


def test_each_change_of_leader_is_a_line():
    member, lines = FakeMember(), Lines()
    cluster_events = ClusterEvents(member, lines)
    for term, leader_id in ((2, 0xB), (2, 0xB), (3, 0), (3, 0xC), (4, 0xB)):
        member.term, member.leader_id = term, leader_id
        cluster_events.check()
    assert [text for text, _ in lines] == [
        "raft.node: a elected leader b at term 2",
        "raft.node: a lost leader b at term 3",
        "raft.node: a elected leader c at term 3",
        "raft.node: a changed leader from c to b at term 4",
    ]


def test_raised_and_disarmed_alarms_are_logged_but_existing_ones_are_not():
    member, lines = FakeMember(), Lines()
    member.raised = [AlarmMember(memberID=0xB, alarm=AlarmType.CORRUPT)]
    cluster_events = ClusterEvents(member, lines)
    cluster_events.check()
    assert not lines
    member.raised = [*member.raised, AlarmMember(memberID=0xA, alarm=AlarmType.NOSPACE)]
    member.changes += 1
    cluster_events.check()
    member.raised = member.raised[:1]
    member.changes += 1
    cluster_events.check()
    told = {"alarm": "NOSPACE", "from": "a"}
    assert lines == [("alarm raised", told), ("alarm disarmed", told)]
