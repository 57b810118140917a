"""Timers, votes, pre-votes, the leader lease, the quorum check and yielding."""

from itertools import product

import pytest

from petcd.core.raft.kinds import NONE
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.node import YIELDED_WINS
from petcd.core.raft.types import HardState, Message
from petcd.core.raft.voting import TRANSFER
from tests.unit.core.raft.harness import (
    TIMEOUT,
    Cluster,
    Member,
    idle_leader,
    running_cluster,
    select,
    snapshot,
)


def campaigning(**options):
    member = Member(**options)
    member.node.campaign()
    member.flush()
    return member


def is_granted(member, kind, sender, **fields):
    (response,) = member.receive(kind, sender, **fields)
    return not response.reject


@pytest.mark.parametrize("jitter", [0, 4, TIMEOUT - 1])
def test_a_follower_asks_the_other_voters_after_one_to_two_timeouts(jitter):
    member = Member(learners=[4], log=[1, 3], jitter=jitter)
    assert member.tick(TIMEOUT + jitter - 1) == []
    assert member.tick() == [Message(M.PRE_VOTE, to, 1, 4, log_term=3, index=2) for to in (2, 3)]
    assert (member.state.term, member.state.vote, member.node.leader_id) == (3, NONE, NONE)


def test_an_undecided_election_is_repeated_after_a_new_random_timeout():
    member = Member(pre_vote=False)
    member.jitter = 3
    member.tick(TIMEOUT)
    assert member.tick(TIMEOUT + 2) == []
    assert member.tick() == [Message(M.VOTE, to, 1, 3) for to in (2, 3)]


@pytest.mark.parametrize("kind", [M.APP, M.HEARTBEAT, M.SNAP, M.VOTE])
def test_a_message_from_the_leader_or_a_granted_vote_restarts_the_timer(kind):
    member = Member()
    member.tick(TIMEOUT - 1)
    member.receive(kind, 2, snapshot=snapshot(5, 1))
    assert member.tick(TIMEOUT - 1) == []
    assert select(member.tick(), M.PRE_VOTE)


@pytest.mark.parametrize(("kind", "term", "index"), [(M.PRE_VOTE, 2, 1), (M.VOTE, 1, 0)])
def test_a_granted_pre_vote_or_a_rejected_vote_does_not_restart_the_timer(kind, term, index):
    member = Member(log=[1])
    member.tick(TIMEOUT - 1)
    member.receive(kind, 2, term=term, index=index, log_term=index)
    assert member.disk_state == HardState(1, NONE, 0)
    assert select(member.tick(), M.PRE_VOTE)


@pytest.mark.parametrize(("voters", "learners"), [([2, 3], [1]), ([2, 3], []), ([], [])])
def test_only_a_voter_campaigns(voters, learners):
    member = Member(voters=voters, learners=learners)
    assert member.tick(3 * TIMEOUT) + member.receive(M.TIMEOUT_NOW, 2) == []
    assert member.role == "Follower"


def test_a_leader_neither_campaigns_nor_forgets_itself():
    leader = idle_leader()
    leader.node.campaign()
    leader.node.forget_leader()
    assert (leader.flush(), leader.node.leader_id, leader.state.term) == ([], 1, 2)


@pytest.mark.parametrize("size", [2, 3, 4, 5])
@pytest.mark.parametrize("pre_vote", [True, False])
def test_a_campaign_ends_as_soon_as_the_missing_responses_cannot_change_it(size, pre_vote):
    kind, winner = (M.PRE_VOTE_RESP, "Candidate") if pre_vote else (M.VOTE_RESP, "Leader")
    for rejections in product((False, True), repeat=size - 1):
        member = campaigning(voters=range(1, size + 1), pre_vote=pre_vote)
        expected = undecided = member.role
        for count, reject in enumerate(rejections, 1):
            member.receive(kind, count + 1, term=1 if pre_vote and reject else 2, reject=reject)
            rejected = sum(rejections[:count])
            if expected == undecided and 2 * (1 + count - rejected) > size:
                expected = winner
            elif expected == undecided and 2 * rejected >= size:
                expected = "Follower"
            assert member.role == expected, rejections


def test_a_repeated_vote_and_the_vote_of_a_learner_do_not_count():
    member = campaigning(voters=range(1, 6), learners=[6], pre_vote=False)
    for voter in (2, 2, 6):
        member.receive(M.VOTE_RESP, voter)
    assert member.role == "Candidate"


def test_a_late_pre_vote_counts_neither_as_a_vote_nor_in_the_next_pre_vote():
    member = campaigning()
    assert len(select(member.receive(M.PRE_VOTE_RESP, 2, term=2), M.VOTE)) == 2
    member.receive(M.PRE_VOTE_RESP, 3, term=2)
    assert member.role == "Candidate"
    member.tick(TIMEOUT)
    member.receive(M.PRE_VOTE_RESP, 3, term=2)
    member.receive(M.VOTE_RESP, 3, term=2)
    assert (member.role, member.state.term) == ("PreCandidate", 2)


def test_a_new_pre_vote_forgets_the_grants_of_the_previous_one():
    member = campaigning(voters=range(1, 6))
    member.receive(M.PRE_VOTE_RESP, 2, term=2)
    member.tick(TIMEOUT)
    member.receive(M.PRE_VOTE_RESP, 3, term=2)
    assert member.role == "PreCandidate"


@pytest.mark.parametrize("kind", [M.VOTE, M.PRE_VOTE])
def test_a_voter_compares_the_last_term_and_then_the_length(kind):
    """Section 3.6.1. A vote for an older log could elect a leader without a committed entry."""
    granted = [
        (log_term, index)
        for log_term, index in product((3, 4, 5), (2, 3, 4))
        if is_granted(Member(log=[1, 4, 4]), kind, 2, term=6, log_term=log_term, index=index)
    ]
    assert granted == [(4, 3), (4, 4), (5, 2), (5, 3), (5, 4)]


def test_a_term_has_one_vote_which_survives_a_restart_and_can_be_repeated():
    member = Member()
    assert is_granted(member, M.VOTE, 2, term=2)
    for _ in range(2):
        assert not is_granted(member, M.VOTE, 3)
        assert is_granted(member, M.VOTE, 2)
        member.restart()
    assert is_granted(member, M.VOTE, 3, term=3)


def test_a_rejected_candidate_does_not_use_up_the_vote():
    member = Member(log=[1])
    assert not is_granted(member, M.VOTE, 2, term=2)
    assert is_granted(member, M.VOTE, 3, log_term=1, index=1)


def test_a_pre_candidate_grants_pre_votes_to_any_number_of_others():
    member = campaigning()
    for sender in (2, 3):
        sent = member.receive(M.PRE_VOTE, sender, term=2)
        assert sent == [Message(M.PRE_VOTE_RESP, sender, 1, 2)]
    assert (member.role, member.disk_state) == ("PreCandidate", HardState(1, NONE, 0))


@pytest.mark.parametrize("kind", [M.VOTE, M.PRE_VOTE])
def test_a_term_with_a_known_leader_has_no_vote_to_give(kind):
    member = Member()
    member.receive(M.HEARTBEAT, 2)
    assert not is_granted(member, kind, 3)
    assert not is_granted(idle_leader(), kind, 3, log_term=2, index=1)


@pytest.mark.parametrize("kind", [M.VOTE, M.PRE_VOTE])
def test_the_leader_lease_lasts_for_the_minimum_timeout(kind):
    """Section 4.2.3."""
    member = Member(jitter=5)
    member.receive(M.HEARTBEAT, 2)
    member.tick(TIMEOUT - 1)
    assert (member.receive(kind, 3, term=2), member.state.term) == ([], 1)
    member.tick()
    assert is_granted(member, kind, 3, term=2)
    assert idle_leader().receive(kind, 3, term=3, log_term=2, index=1) == []


def test_forgetting_the_leader_ends_the_lease_until_the_leader_is_heard_again():
    member = Member(log=[1])
    member.receive(M.HEARTBEAT, 2)
    member.node.forget_leader()
    assert not is_granted(member, M.PRE_VOTE, 3, term=2)
    assert is_granted(member, M.PRE_VOTE, 3, term=2, log_term=1, index=1)
    member.receive(M.HEARTBEAT, 2)
    assert member.receive(M.PRE_VOTE, 3, term=2, log_term=1, index=1) == []


def test_a_transfer_overrides_the_lease_but_not_the_comparison_of_logs():
    member = Member(log=[1])
    member.receive(M.HEARTBEAT, 2)
    assert not is_granted(member, M.VOTE, 3, term=2, context=TRANSFER)


@pytest.mark.parametrize("kind", [M.APP_RESP, M.HEARTBEAT_RESP])
def test_a_leader_needs_a_response_from_a_quorum_in_every_timeout(kind):
    """Section 6.2. The response of a learner does not count."""
    leader = Member(learners=[4]).win()
    for sender in (2, 3, 4):
        leader.tick(TIMEOUT - 1)
        leader.receive(kind, sender)
        assert leader.role == "Leader"
        leader.tick()
    assert (leader.role, leader.state.term, leader.node.leader_id) == ("Follower", 2, NONE)


def test_a_sole_voter_elects_itself_and_stays():
    member = Member(voters=[1])
    assert member.tick(5 * TIMEOUT) == []
    assert (member.role, member.state.term, member.log.applied) == ("Leader", 2, 1)


@pytest.mark.parametrize(
    "cut",
    [{(1, 3), (3, 1)}, {(1, 3), (2, 3)}, {(1, 3), (2, 3), (3, 1), (3, 2)}],
    ids=["only reaches a follower", "receives nothing", "isolated"],
)
def test_a_member_that_does_not_hear_the_leader_never_deposes_it(cut):
    cluster = running_cluster()
    cluster.cut = cut
    cluster.tick(5 * TIMEOUT)
    cluster.heal()
    cluster.tick()
    assert {(member.state.term, member.node.leader_id) for member in cluster} == {(2, 1)}


def test_an_isolated_leader_is_replaced_and_rejoins_as_a_follower():
    cluster = running_cluster()
    cluster.isolate(1)
    cluster.tick(3 * TIMEOUT)
    assert cluster.leaders == [2]
    cluster.heal()
    cluster.tick()
    assert (cluster[1].node.leader_id, cluster[1].log.applied) == (2, 2)


def test_a_member_whose_term_ran_ahead_rejoins_but_cannot_win_without_a_committed_entry():
    cluster = running_cluster(pre_vote=False)
    cluster.isolate(3)
    cluster[1].propose(b"x")
    cluster.tick(5 * TIMEOUT)
    assert cluster[3].state.term > 3
    cluster.heal()
    cluster.tick(5 * TIMEOUT)
    assert cluster.leaders in ([1], [2]) and cluster[3].applied_data == [b"x"]


def test_a_rejected_pre_vote_brings_the_member_with_the_best_log_into_the_current_term():
    cluster = Cluster(2, logs={1: [1]})
    cluster[2].receive(M.APP_RESP, 1, term=8)
    cluster.tick(3 * TIMEOUT)
    assert (cluster.leaders, cluster[1].state.term) == ([1], 9)


@pytest.mark.parametrize("pre_vote", [True, False])
def test_a_candidate_without_a_reported_entry_yields_a_limited_number_of_wins(pre_vote):
    cluster = Cluster(pre_vote=pre_vote)
    for _ in range(YIELDED_WINS):
        cluster[1].node.report_commit(4)  # A repeated report does not renew the number.
        assert cluster.elect(1).role == "Follower"
    assert cluster.elect(1).role == "Leader"


def test_rising_reports_do_not_make_a_candidate_yield_forever():
    cluster, roles = Cluster(), []
    for index in range(1, YIELDED_WINS + 2):
        cluster[1].node.report_commit(index)
        roles.append(cluster.elect(1).role)
    assert roles == ["Follower"] * YIELDED_WINS + ["Leader"]


def test_a_candidate_with_the_reported_entry_does_not_yield():
    cluster = Cluster(logs={1: [1, 1]})
    cluster[1].node.report_commit(2)
    assert cluster.elect(1).role == "Leader"


def test_a_rolled_back_majority_yields_to_the_voter_with_the_committed_entries():
    cluster = Cluster(logs={1: [1], 2: [1], 3: [1, 1, 1]})
    for id in (1, 2):
        cluster[id].node.report_commit(3)
    cluster.tick(2 * TIMEOUT)
    assert cluster.leaders == [3]
    assert [member.log.applied for member in cluster] == [4, 4, 4]
