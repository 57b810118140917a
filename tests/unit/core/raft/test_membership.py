"""Membership changes (chapter 4), including the removal of one of two voters."""

import pytest

from petcd.core.raft.errors import ConfChangeCorrupt, JointConsensus, ProposalDropped
from petcd.core.raft.kinds import NONE, EntryType
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import ConfState, Entry
from tests.unit.core.raft.harness import (
    ADD,
    ADD_LEARNER,
    REMOVE,
    TIMEOUT,
    UPDATE,
    Cluster,
    Member,
    change_entry,
    idle_leader,
    running_cluster,
    select,
)


def test_a_change_takes_effect_when_it_is_applied():
    leader = idle_leader()
    leader.is_applying = False
    leader.propose_change(ADD, 4)
    leader.acknowledge(2)
    assert (leader.log.committed, list(leader.node.replicas)) == (2, [2, 3])
    leader.apply()
    assert [each.to for each in leader.flush()] == [4]
    leader.is_applying = True
    leader.propose(b"x")
    leader.acknowledge(2)
    assert leader.applied_data == []
    leader.acknowledge(4)
    assert leader.applied_data == [b"x"]


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("kind", [ADD, ADD_LEARNER])
def test_a_new_member_learns_the_log_and_the_configuration_from_the_leader(kind, is_compacted):
    cluster = Cluster(1, logs={1: [change_entry(ADD, 1, index=1, term=1)]})
    cluster.elect(1).propose_change(kind, 2)
    cluster.settle()
    if is_compacted:
        cluster[1].compact()
    cluster.members[2] = Member(2, voters=[], term=0)
    assert len(select(cluster.tick(), M.SNAP)) == is_compacted
    expected = ConfState([1, 2]) if kind == ADD else ConfState([1], [2])
    assert (cluster[2].state.config.to_state(), cluster[2].log.applied) == (expected, 3)


def test_a_new_voter_gets_until_the_second_quorum_check_to_respond():
    leader = idle_leader(voters=[1])
    leader.tick(TIMEOUT - 1)
    leader.propose_change(ADD, 2)
    leader.flush()
    leader.tick(TIMEOUT)
    assert leader.role == "Leader"
    leader.tick()
    assert leader.role == "Follower"


def test_a_second_change_is_dropped_without_an_entry_until_the_first_is_applied():
    leader = idle_leader()
    leader.is_applying = False
    leader.propose_change(ADD_LEARNER, 4)
    for _ in ("appended", "committed"):
        leader.propose_change(ADD_LEARNER, 5)
        leader.step(M.PROP, 2, term=0, entries=[change_entry(ADD_LEARNER, 5)])
        assert leader.log.last == 2 and not leader.node.leader.may_change
        leader.acknowledge(2)
    leader.apply()
    leader.propose_change(ADD_LEARNER, 5)
    assert leader.log.entry(3) == change_entry(ADD_LEARNER, 5, index=3, term=2)


def test_a_new_leader_accepts_a_change_once_it_has_applied_the_inherited_entries():
    leader = Member(log=[1], commit=1).win()
    leader.propose_change(ADD, 4)
    assert leader.log.last == 2
    leader.apply()
    leader.propose_change(ADD, 4)
    assert leader.log.last == 3


def test_a_proposal_with_two_changes_is_dropped_and_blocks_no_later_change():
    leader = idle_leader()
    leader.step(M.PROP, 2, term=0, entries=[change_entry(ADD, 4), change_entry(ADD, 5)])
    assert leader.log.last == 1 and leader.node.leader.may_change


@pytest.mark.parametrize(
    ("kind", "error"),
    [(EntryType.CONF_CHANGE, ConfChangeCorrupt), (EntryType.CONF_CHANGE_V2, JointConsensus)],
)
def test_a_forwarded_change_that_no_member_could_apply_does_not_enter_the_log(kind, error):
    leader = idle_leader()
    with pytest.raises(error):
        leader.step(M.PROP, 2, term=0, entries=[Entry(kind, data=b"\x08")])
    assert leader.log.last == 1


def test_a_member_does_not_campaign_while_a_committed_change_is_unapplied():
    member = Member(log=[change_entry(ADD, 4, index=1, term=1)])
    member.is_applying = False
    assert member.node.may_campaign
    member.receive(M.HEARTBEAT, 2, commit=1)
    assert member.tick(3 * TIMEOUT) + member.receive(M.TIMEOUT_NOW, 2) == []
    member.apply()
    assert [each.to for each in member.tick()] == [2, 3, 4]


@pytest.mark.parametrize("kind", [ADD, UPDATE])
def test_a_promotion_or_update_keeps_what_the_leader_knows_about_the_member(kind):
    leader = idle_leader(learners=[4])
    leader.propose_change(kind, 4)
    leader.acknowledge(4, 2)
    assert (leader.node.replicas[4].match, 4 in leader.state.config.voters) == (2, kind == ADD)


def test_a_learner_that_has_missed_its_promotion_votes():
    cluster = running_cluster(2, learners=[3])
    cluster.isolate(3)
    cluster[1].propose_change(ADD, 3)
    cluster.settle()
    cluster.isolate(1)
    assert 3 in cluster[3].state.config.learners
    assert cluster.elect(2).role == "Leader" and 3 in cluster[3].state.config.voters


def test_a_removal_commits_the_entries_that_the_smaller_quorum_has():
    leader = idle_leader(voters=range(1, 5))
    leader.propose_change(REMOVE, 4)
    leader.propose(b"x")
    leader.acknowledge(2)
    leader.receive(M.APP_RESP, 3, index=2)
    assert (leader.applied_data, list(leader.node.replicas)) == ([b"x"], [2, 3])


def test_a_removed_leader_finishes_its_entries_without_counting_itself_and_never_returns():
    leader = idle_leader()
    leader.propose_change(REMOVE, 1)
    leader.propose(b"x")
    leader.flush()
    leader.receive(M.APP_RESP, 2, index=2)
    with pytest.raises(ProposalDropped):
        leader.propose(b"y")
    leader.acknowledge(2)
    assert (leader.role, leader.applied_data) == ("Leader", [])
    leader.acknowledge(3)
    assert leader.applied_data == [b"x"]
    leader.tick(2 * TIMEOUT)
    assert (leader.tick(3 * TIMEOUT), leader.role) == ([], "Follower")


@pytest.mark.parametrize("pre_vote", [True, False])
def test_a_member_that_has_missed_its_removal_does_not_disturb_the_others(pre_vote):
    cluster = running_cluster(pre_vote=pre_vote)
    cluster.isolate(3)
    cluster[1].propose_change(REMOVE, 3)
    cluster.settle()
    cluster.heal()
    cluster.tick(5 * TIMEOUT)
    assert cluster[3].role != "Follower"
    assert (cluster.leaders, cluster[2].state.term) == ([1], 2)


# -- two voters ------------------------------------------------------------------------------------


def leader_with_its_own_removal():
    leader = idle_leader(voters=[1, 2])
    leader.propose_change(REMOVE, 1)
    assert select(leader.acknowledge(2), M.TIMEOUT_NOW, to=2)
    return leader


def test_the_remaining_voter_commits_the_removal_of_the_leader():
    cluster = running_cluster(2)
    cluster[1].propose_change(REMOVE, 1)
    announcers = {each.from_ for each in cluster.settle() if each.commit >= 2}
    assert (cluster.leaders, announcers, cluster[2].state.config.voters) == ([2], {2}, {2})


def test_a_leader_keeps_offering_the_leadership_instead_of_committing_its_removal():
    leader = leader_with_its_own_removal()
    for _ in range(3 * TIMEOUT):
        leader.receive(M.HEARTBEAT_RESP, 2)
        assert select(leader.tick(), M.TIMEOUT_NOW, to=2)
    assert leader.log.committed == 1


def test_a_cancelled_transfer_starts_over_while_the_leaders_removal_waits():
    leader, sent = leader_with_its_own_removal(), []
    leader.node.transfer_leader(1)
    for _ in range(3 * TIMEOUT):
        sent += leader.receive(M.HEARTBEAT_RESP, 2) + leader.tick()
    assert select(sent, M.TIMEOUT_NOW, to=2)


def test_a_leader_does_not_commit_its_inherited_removal_either():
    leader = Member(voters=[1, 2], log=[change_entry(REMOVE, 1, index=1, term=1)]).win()
    leader.acknowledge(2)
    assert (leader.log.committed, leader.node.successor_id) == (0, 2)


def test_a_remaining_leader_is_silent_until_it_has_synced_the_commit_of_the_removal():
    leader = idle_leader(voters=[1, 2])
    leader.propose_change(REMOVE, 2)
    leader.flush()
    leader.step(M.APP_RESP, 2, index=2)
    leader.node.tick()
    write = leader.node.begin_write()
    assert not leader.node.has_output and leader.node.take_messages() == []
    leader.finish(write)
    assert leader.node.has_output
    assert {each.commit for each in leader.node.take_messages()} == {2}
    leader.restart()
    leader.tick(TIMEOUT)
    assert leader.role == "Leader"


@pytest.mark.parametrize(
    ("voters", "kind", "member_id", "is_silent"),
    [
        ([1, 2], REMOVE, 2, True),
        ([1, 2], REMOVE, 1, False),
        ([1, 2], REMOVE, 4, False),
        ([1, 2], UPDATE, 2, False),
        ([1, 2, 3], REMOVE, 2, False),
    ],
)
def test_only_the_removal_of_the_other_voter_silences_a_follower(
    voters, kind, member_id, is_silent
):
    member = Member(1, voters, [4], log=[change_entry(kind, member_id, index=1, term=1)])
    member.step(M.HEARTBEAT, 2, commit=1)
    assert (member.node.take_messages() == []) == is_silent
    assert len(member.flush()) == is_silent


def test_a_leader_of_two_voters_commits_other_changes_itself():
    leader = idle_leader(voters=[1, 2])
    leader.propose_change(UPDATE, 1)
    leader.acknowledge(2)
    assert (leader.log.applied, leader.node.successor_id) == (2, NONE)
