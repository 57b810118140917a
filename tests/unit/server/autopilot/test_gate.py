"""The gate of automatic operations, and the record of automatic actions."""

import pytest

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.cluster.kinds import kind_of_petcd
from petcd.server.autopilot.actions import Actions
from petcd.server.autopilot.gate import OFF, ON, Gate
from petcd.storage.memory import MemoryBackend

CURRENT, RELEASED, ETCD = kind_of_petcd("0.2.0"), "0.1.0+3", ""


class Lines(list):
    def info(self, message, **fields):
        self.append((message, fields))


def cluster(*kinds):
    """Return the member list of member 1. A kind of None is a member that has not started."""
    membership = Membership(backend=MemoryBackend(), cluster_id=7, local_id=1)
    for number, kind in enumerate(kinds, 1):
        membership.add(MemberInfo(number, (f"http://m{number}:2380",)))
        if kind is not None:
            membership.publish(number, f"m{number}", [f"http://m{number}:2379"], kind)
    return membership


@pytest.mark.parametrize(
    ("kinds", "blockers"),
    [
        ((CURRENT, CURRENT, CURRENT), ()),
        ((CURRENT, CURRENT, None), ()),
        ((ETCD, CURRENT, CURRENT), ()),  # this member's record is from before its take-over
        ((CURRENT, RELEASED, ETCD), (3,)),  # a record from before a full stop
    ],
)
def test_only_started_members_that_lack_the_feature_close_the_gate(kinds, blockers):
    gate = Gate(cluster(*kinds), Lines())
    assert (gate.blockers, gate.is_open) == (blockers, not blockers)


def test_a_started_member_in_a_database_from_etcd_closes_the_gate():
    membership = cluster(CURRENT)
    membership.add(MemberInfo(2, ("http://m2:2380",), "m2", ("http://m2:2379",)))
    assert Gate(membership, Lines()).blockers == (2,)


def test_the_gate_logs_each_change_once():
    membership, lines = cluster(CURRENT, None), Lines()
    gate = Gate(membership, lines)
    for kind in (CURRENT, ETCD, RELEASED, CURRENT, CURRENT):
        membership.publish(2, "m2", ["http://m2:2379"], kind)
        gate.log_change()
        gate.log_change()
    assert lines == [(OFF, {"member_ids": ["2"]}), (ON, {})]


def test_an_action_is_logged_with_its_reason_and_counted_from_zero():
    lines = Lines()
    actions = Actions(lines)
    action = actions.declare("promote", "promoting a learner")
    assert actions.families()[0].samples == [(("promote",), 0)]
    action.record("the learner has caught up", member_id="2")
    fields = {"action": "promote", "reason": "the learner has caught up", "member_id": "2"}
    assert lines == [("promoting a learner", fields)]
    assert actions.families()[0].samples == [(("promote",), 1)]
