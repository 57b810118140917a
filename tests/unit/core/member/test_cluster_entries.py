"""Entries that change the cluster: the checks on apply, the timeline and the migration record."""

import pytest

from petcd.core.cluster import MemberInfo, promotion
from petcd.core.cluster.lineage import Basis, Lineage
from petcd.core.cluster.membership import MemberExists, NotALearner, PeerUrlExists
from petcd.core.cluster.quorum_check import checked_with
from petcd.core.member import apply
from petcd.core.member.bare_requests import bare_publication
from petcd.core.member.meta import load_applied
from petcd.core.member.publishing import PublishRequest
from petcd.core.member.timeline import PENDING
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType
from petcd.wire.kv import PutRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from petcd.wire.membership import Attributes

OWN_ID, LEARNER = 7, MemberInfo(8, ("u8",), is_learner=True)


def change(rig, kind, member_id=LEARNER.id, context=b"", request_id=100):
    rig.member.propose_conf_change(ConfChange(kind, member_id, context, request_id))
    rig.settle()
    return rig.outcomes.pop(request_id, None)


def add_learner(rig):
    return change(rig, ConfChangeType.ADD_LEARNER_NODE, context=LEARNER.to_json())


def publish(rig, kind, member_id=OWN_ID, is_bare=False):
    attributes = Attributes(name="name", client_urls=["url"])
    request = PublishRequest(member_ID=member_id, member_attributes=attributes, petcd_version=kind)
    if is_bare:
        rig.member.applier.apply(bare_publication(1, request))
    else:
        rig.request(apply.CLUSTER_MEMBER_ATTR_SET, request)


def test_every_membership_change_is_checked_when_it_is_applied(rig):
    add_learner(rig)
    assert isinstance(add_learner(rig), MemberExists)
    moved = MemberInfo(OWN_ID, LEARNER.peer_urls).to_json()
    assert isinstance(change(rig, ConfChangeType.UPDATE_NODE, OWN_ID, moved), PeerUrlExists)
    assert isinstance(change(rig, ConfChangeType.ADD_NODE, OWN_ID, promotion(OWN_ID)), NotALearner)
    assert load_applied(rig.backend) == (rig.member.committed_index, rig.member.term)


def test_the_leader_drops_a_local_or_forwarded_change_that_was_checked_with_other_voters(rig):
    outdated = checked_with(LEARNER.to_json(), [MemberInfo(1, ())])
    assert change(rig, ConfChangeType.ADD_LEARNER_NODE, context=outdated) is None
    data = encode_conf_change(ConfChange(ConfChangeType.ADD_LEARNER_NODE, 8, outdated, 1))
    entry = Entry(EntryType.CONF_CHANGE, data=data)
    with pytest.raises(ProposalDropped):
        rig.member.step(Message(MessageType.PROP, OWN_ID, 2, entries=[entry]))


def test_a_deposed_leader_stops_expiring_leases_and_sends_nothing_before_its_sync(rig):
    member = rig.member
    assert member.lessor.primary and member.leader_since_s == rig.now_s
    assert not member.is_ahead_of(OWN_ID, member.committed_index)
    add_learner(rig)
    member.tick()
    member.step(Message(MessageType.APP_RESP, OWN_ID, LEARNER.id, member.term + 1))
    assert member.node.take_messages() == []
    rig.settle()
    assert not member.lessor.primary


@pytest.mark.parametrize(
    ("kind", "is_bare", "is_new"), [("1+4", False, True), ("1+3", False, False), ("", True, False)]
)
def test_a_forced_removal_ends_the_timeline_and_a_publication_starts_one(
    rig, kind, is_bare, is_new
):
    timeline = rig.member.applier.timeline
    publish(rig, "1+5")
    old_id = timeline.id
    add_learner(rig)
    change(rig, ConfChangeType.REMOVE_NODE, request_id=LEARNER.id | 1)
    assert timeline.id == PENDING
    publish(rig, kind, is_bare=is_bare)
    assert timeline.id not in (PENDING, old_id)
    assert (timeline.id != rig.member.membership.cluster_id) == is_new


def test_a_member_that_was_forced_out_is_heard_but_one_of_another_history_is_not(rig):
    timeline = rig.member.applier.timeline
    publish(rig, "1+5")
    old_claim, other = timeline.lineage(), Lineage(Basis.SHARED, 1234)
    add_learner(rig)
    change(rig, ConfChangeType.REMOVE_NODE, request_id=LEARNER.id | 1)
    publish(rig, "1+5")
    assert not timeline.rejects(LEARNER.id, old_claim) and timeline.rejects(LEARNER.id, other)


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_timeline_in_which_etcd_has_run_is_never_claimed_again(rig, is_upgraded):
    publish(rig, "1+5")
    add_learner(rig)
    publish(rig, "", LEARNER.id)
    if is_upgraded:
        publish(rig, "1+5", LEARNER.id)
    else:
        change(rig, ConfChangeType.REMOVE_NODE)
    assert rig.member.applier.timeline.lineage().basis is Basis.UNKNOWN


@pytest.mark.parametrize("is_bare", [False, True])
@pytest.mark.parametrize("has_data", [False, True])
def test_data_from_before_the_first_publication_marks_a_migration(rig, has_data, is_bare):
    if has_data:
        rig.request(apply.PUT, PutRequest(key=b"k"))
    publish(rig, "1+5", is_bare=is_bare)
    assert rig.member.applier.migration.keeps_etcd_defaults == has_data


def test_disarming_returns_only_an_alarm_that_was_active(rig):
    alarm = rig.member.alarms.activate(1, AlarmType.NOSPACE)
    disarm = AlarmRequest(action=AlarmAction.DEACTIVATE, memberID=1, alarm=AlarmType.NOSPACE)
    assert [rig.request(apply.ALARM, disarm) for _ in range(2)] == [[alarm], []]
