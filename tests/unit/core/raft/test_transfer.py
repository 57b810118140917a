"""Leadership transfer (section 3.10)."""

import pytest

from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.kinds import NONE
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import Message
from petcd.core.raft.voting import TRANSFER
from tests.unit.core.raft.harness import (
    ADD_LEARNER,
    REMOVE,
    TIMEOUT,
    Member,
    idle_leader,
    running_cluster,
    select,
)


@pytest.mark.parametrize("asked", [1, 2, 3])
def test_any_member_can_request_a_transfer_which_needs_no_pre_vote(asked):
    cluster = running_cluster()
    cluster[asked].node.transfer_leader(3)
    delivered = cluster.settle()
    assert (cluster.leaders, cluster[3].state.term) == ([3], 3)
    assert select(delivered, M.PRE_VOTE) == []
    assert {each.context for each in select(delivered, M.VOTE)} == {TRANSFER}


def test_a_follower_forwards_a_request_in_the_name_of_the_target_if_it_knows_a_leader():
    member = Member()
    assert member.receive(M.TRANSFER_LEADER, 3) == []
    member.receive(M.HEARTBEAT, 2)
    assert member.receive(M.TRANSFER_LEADER, 3) == [Message(M.TRANSFER_LEADER, 2, 3, 1)]


def test_the_target_is_told_once_it_has_the_whole_log():
    leader = idle_leader()
    leader.propose(b"x")
    leader.node.transfer_leader(3)
    assert select(leader.acknowledge(2) + leader.tick(), M.TIMEOUT_NOW) == []
    assert leader.acknowledge(3) == [Message(M.TIMEOUT_NOW, 3, 1, 2)]


def test_the_target_is_told_once_per_tick_until_the_transfer_times_out():
    leader = idle_leader()
    leader.tick(3)
    leader.node.transfer_leader(3)
    for _ in range(TIMEOUT):
        sent = leader.flush() + leader.receive(M.HEARTBEAT_RESP, 3)
        assert len(select(sent, M.TIMEOUT_NOW, to=3)) == 1
        with pytest.raises(ProposalDropped):
            leader.propose(b"x")
        leader.node.transfer_leader(3)  # A repeated request does not extend the transfer.
        leader.node.tick()
    leader.propose(b"x")
    assert (select(leader.flush(), M.TIMEOUT_NOW), leader.log.last) == ([], 2)


def test_a_target_that_first_has_to_apply_a_change_takes_over_at_the_next_tick():
    cluster = running_cluster()
    cluster[3].is_applying = False
    cluster[1].propose_change(ADD_LEARNER, 4)
    cluster.settle()
    cluster[1].node.transfer_leader(3)
    cluster.settle()
    assert cluster.leaders == [1]
    cluster[3].is_applying = True
    cluster.tick()
    assert cluster.leaders == [3]


@pytest.mark.parametrize(
    ("target", "successor", "told"),
    [(2, 2, [2]), (1, NONE, []), (4, 3, []), (9, 3, [])],
    ids=["voter", "leader", "learner", "unknown"],
)
def test_only_a_request_for_another_voter_replaces_a_running_transfer(target, successor, told):
    leader = idle_leader(learners=[4])
    leader.node.transfer_leader(3)
    leader.flush()
    leader.node.transfer_leader(target)
    assert (leader.node.successor_id, [each.to for each in leader.flush()]) == (successor, told)


@pytest.mark.parametrize(
    ("kind", "member_id", "successor"), [(REMOVE, 3, NONE), (ADD_LEARNER, 3, NONE), (REMOVE, 2, 3)]
)
def test_a_transfer_ends_if_its_target_stops_being_a_voter(kind, member_id, successor):
    leader = idle_leader()
    leader.propose_change(kind, member_id)
    leader.node.transfer_leader(3)
    leader.acknowledge(2)
    assert leader.node.successor_id == successor


@pytest.mark.parametrize("pre_vote", [True, False])
def test_a_candidate_ignores_the_request_to_campaign(pre_vote):
    member = Member(pre_vote=pre_vote)
    member.tick(TIMEOUT)
    assert member.receive(M.TIMEOUT_NOW, 2) == []
