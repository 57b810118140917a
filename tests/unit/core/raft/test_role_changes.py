"""What a node forgets when its role changes, and which events restart its timers."""

import pytest

from petcd.core.raft import ConfChange, ConfChangeType, Message, MessageType, StateType
from petcd.core.raft.errors import InvariantBroken, ProposalDropped


def test_a_deposed_leader_forgets_what_its_followers_had_and_all_work_in_progress(make_group):
    leader = make_group(heartbeat_tick=3, max_uncommitted_size=99).elect(1)
    leader.raw.propose(b"x")
    leader.raw.transfer_leader(2)
    leader.raw.tick()
    r = leader.raft
    r.become_follower(2, 0)
    assert (r.election_elapsed, r.heartbeat_elapsed, r.lead_transferee) == (0, 0, 0)
    assert (r.pending_conf_index, r.uncommitted_size, r.tracker.progress[2].sent_commit) == (
        0,
        0,
        0,
    )
    assert str(r.tracker.progress[2]) == "StateProbe match=0 next=5 inactive"


def test_a_new_leader_counts_itself_as_active_and_gets_a_whole_election_timeout(make_member):
    r = (member := make_member()).raft
    r.become_candidate()
    member.raw.tick()
    r.become_leader()
    assert (r.election_elapsed, str(r.tracker.progress[1])) == (0, "StateReplicate match=2 next=3")


def test_an_impossible_role_change_is_an_error(make_group):
    group = make_group()
    r = group.elect(1).raft
    for change in (r.become_candidate, r.become_pre_candidate, group[2].raft.become_leader):
        with pytest.raises(InvariantBroken):
            change()


def test_the_pre_votes_of_an_earlier_round_do_not_count(make_member):
    member = make_member(voters=range(1, 6), pre_vote=True)
    for voter in (2, 3):
        for _ in range(10):
            member.raw.tick()
        assert len(member.carry_out()) == 4
        member.raw.step(Message(MessageType.PRE_VOTE_RESP, 1, voter, 1))
    assert member.state == StateType.PRE_CANDIDATE


@pytest.mark.parametrize("kind", ["VOTE", "APP", "HEARTBEAT", "SNAP"])
def test_a_granted_vote_and_any_message_of_the_leader_restart_the_election_timer(make_member, kind):
    member = make_member()
    member.raft.become_follower(1, 0)
    member.raw.tick()
    member.raw.step(Message(getattr(MessageType, kind), 1, 2, 1, 1, 2))
    assert member.raft.election_elapsed == 0


def test_a_leader_keeps_its_intervals_and_gives_a_transfer_a_whole_timeout(make_group):
    group = make_group(heartbeat_tick=3)
    leader = group.elect(1)
    group.tick(1, 12)
    assert (len(leader.carry_out()), leader.raft.election_elapsed) == (2 * 4, 2)
    leader.raw.transfer_leader(2)
    group.tick(1, 9)
    with pytest.raises(ProposalDropped):
        leader.raw.propose_conf_change(ConfChange(ConfChangeType.REMOVE_NODE, 3))


@pytest.mark.parametrize(
    ("ticks", "term", "grants"), [(9, 2, []), (10, 2, [True]), (10, 1, [False])]
)
def test_a_pre_vote_needs_a_later_term_and_a_silent_leader(make_group, ticks, term, grants):
    group = make_group(check_quorum=True, random=lambda count: count - 1)
    group.elect(1)
    group.tick(2, ticks)
    group[2].raw.step(Message(MessageType.PRE_VOTE, 2, 3, term, 1, 3))
    assert [not message.reject for message in group[2].carry_out()] == grants


def test_a_read_that_waited_for_the_first_commit_is_served_once(make_group):
    group = make_group()
    group.elect(2)
    group[1].raft.become_candidate()
    group[1].raft.become_leader()
    group[1].raw.read_index(b"r")
    for _ in range(2):
        group.propose(1, b"x")
        group.settle()
    assert sum(len(ready.read_states) for ready in group[1].history) == 1
