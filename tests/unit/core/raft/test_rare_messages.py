"""Messages that arrive in a role or state in which they are rare."""

import pytest

from petcd.core.raft import (
    ConfState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    StateType,
)
from petcd.core.raft.membership import restore_snapshot
from petcd.core.raft.roles import leader as leader_role

SNAPSHOT = Snapshot(b"", SnapshotMetadata(ConfState([1, 2, 3]), 9, 1))


@pytest.fixture
def leader(make_group):
    return make_group().elect(1)


def test_a_rejection_without_a_term_continues_at_its_hint(leader):
    leader.raw.propose_batch([b"a", b"b", b"c"])
    leader.carry_out()
    progress = leader.raft.tracker.progress[2]
    progress.become_probe()
    progress.next = 7
    leader.raw.step(Message(MessageType.APP_RESP, 1, 2, 1, index=6, reject=True, reject_hint=5))
    assert [message.index for message in leader.carry_out()] == [5]


def test_a_leader_ignores_a_campaign_and_the_status_of_a_snapshot_that_it_did_not_send(leader):
    before = str(leader.raft.tracker.progress[2])
    leader.raw.campaign()
    leader.raw.report_snapshot(2, 1)
    assert leader.carry_out() == [] and str(leader.raft.tracker.progress[2]) == before


def test_the_timer_messages_send_heartbeats_and_check_the_quorum(leader):
    leader_role.step(leader.raft, Message(MessageType.BEAT))
    assert len(leader.carry_out()) == 2
    for state in (StateType.LEADER, StateType.FOLLOWER):
        leader_role.step(leader.raft, Message(MessageType.CHECK_QUORUM))
        assert leader.state == state


@pytest.mark.parametrize("kind", [MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP])
def test_a_candidate_follows_and_responds_to_the_leader_of_its_term(make_member, kind):
    member = make_member()
    member.raw.campaign()
    member.carry_out()
    member.raw.step(Message(kind, 1, 2, 1, snapshot=SNAPSHOT))
    assert (member.raft.lead, [message.to for message in member.carry_out()]) == (2, [2])


def test_a_leader_steps_down_instead_of_restoring_a_snapshot(leader):
    assert not restore_snapshot(leader.raft, SNAPSHOT)
    assert leader.state == StateType.FOLLOWER
