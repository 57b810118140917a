"""What a message's term and sender do to a node in each role (section 3.3)."""

import pytest

from petcd.core.raft.errors import StepPeerNotFound
from petcd.core.raft.kinds import MESSAGE_TYPE_NAMES, NONE
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import Entry, HardState, Message
from petcd.core.raft.voting import TRANSFER
from tests.unit.core.raft.harness import Member, entries, idle_leader, snapshot

ROLES = ["Follower", "PreCandidate", "Candidate", "Leader"]
FROM_LEADER = [M.APP, M.HEARTBEAT, M.SNAP]
RESPONSES = [M.APP_RESP, M.HEARTBEAT_RESP, M.VOTE_RESP, M.PRE_VOTE_RESP, M.READ_INDEX_RESP]


def in_term_5(role):
    if role == "Leader":
        return idle_leader(term=4)
    member = Member(term=4, pre_vote=False) if role == "Candidate" else Member(term=5)
    if role != "Follower":
        member.node.campaign()
    member.flush()
    assert (member.role, member.state.term) == (role, 5)
    return member


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("kind", [*FROM_LEADER, *RESPONSES], ids=MESSAGE_TYPE_NAMES.get)
def test_a_later_term_makes_a_follower_without_a_vote(role, kind):
    member = in_term_5(role)
    member.receive(kind, 2, term=7, reject=True)
    assert (member.role, member.disk_state.term, member.disk_state.vote) == ("Follower", 7, NONE)
    assert member.node.leader_id == (2 if kind in FROM_LEADER else NONE)
    assert (member.node.leader, member.node.replicas, member.node.successor_id) == (None, {}, NONE)


@pytest.mark.parametrize("role", ROLES)
def test_the_candidate_of_a_transfer_gets_the_vote_of_any_role(role):
    member = in_term_5(role)
    sent = member.receive(M.VOTE, 2, term=6, index=1, log_term=5, context=TRANSFER)
    assert (member.role, sent) == ("Follower", [Message(M.VOTE_RESP, 2, 1, 6)])


@pytest.mark.parametrize("role", ROLES)
def test_an_earlier_term_changes_nothing_and_only_some_senders_are_told(role):
    told = {
        M.APP: [Message(M.APP_RESP, 2, 1, 5)],
        M.HEARTBEAT: [Message(M.APP_RESP, 2, 1, 5)],
        M.PRE_VOTE: [Message(M.PRE_VOTE_RESP, 2, 1, 5, reject=True)],
    }
    member = in_term_5(role)
    before = (role, member.node.leader_id, member.node.stored, member.log.last)
    for kind in MESSAGE_TYPE_NAMES:
        fields = {"index": 9, "log_term": 4, "entries": [Entry()], "snapshot": snapshot(9, 4)}
        assert member.receive(kind, 2, term=4, **fields) == told.get(kind, [])
        assert (member.role, member.node.leader_id, member.node.stored, member.log.last) == before
    assert member.reads == {}


@pytest.mark.parametrize("role", ["PreCandidate", "Candidate"])
@pytest.mark.parametrize("kind", FROM_LEADER)
def test_a_candidate_follows_the_leader_of_its_term_and_keeps_its_vote(role, kind):
    member = in_term_5(role)
    vote = member.state.vote
    (response,) = member.receive(kind, 2, snapshot=snapshot(9, 4))
    assert (member.role, member.node.leader_id, response.to) == ("Follower", 2, 2)
    assert (member.state.term, member.state.vote) == (5, vote)


@pytest.mark.parametrize("kind", [*FROM_LEADER, M.TIMEOUT_NOW, M.VOTE_RESP, M.READ_INDEX_RESP])
def test_a_leader_ignores_messages_of_its_term_that_are_meant_for_other_roles(kind):
    leader = in_term_5("Leader")
    assert leader.receive(kind, 2, entries=[Entry()], snapshot=snapshot(9, 5)) == []
    assert (leader.role, leader.log.last, leader.reads) == ("Leader", 1, {})


@pytest.mark.parametrize("role", ROLES)
def test_types_that_no_member_sends_have_no_effect(role):
    member = in_term_5(role)
    for kind in set(range(25)) - MESSAGE_TYPE_NAMES.keys():
        assert (member.receive(kind, 2), member.role) == ([], role)


@pytest.mark.parametrize("kind", RESPONSES)
def test_a_response_from_outside_the_configuration_is_rejected_before_its_term_counts(kind):
    leader = in_term_5("Leader")
    with pytest.raises(StepPeerNotFound):
        leader.step(kind, 9, term=8)
    assert (leader.role, leader.state.term) == ("Leader", 5)


def test_only_proposals_and_reads_may_have_no_term():
    member = in_term_5("Follower")
    for kind in (M.TIMEOUT_NOW, M.VOTE, M.SNAP, M.READ_INDEX_RESP):
        assert member.receive(kind, 2, term=0, entries=[Entry()], snapshot=snapshot(9, 4)) == []
    assert (member.node.leader_id, member.reads) == (NONE, {})


def test_a_candidate_drops_requests_that_need_a_leader():
    member = in_term_5("Candidate")
    member.node.read_index(b"r")
    member.node.transfer_leader(2)
    assert member.flush() == []


def test_a_response_with_the_own_id_is_no_acknowledgement():
    leader = idle_leader(voters=[1])
    leader.propose(b"x")
    leader.step(M.APP_RESP, 1, index=2)
    assert leader.log.committed == 1


def test_a_term_change_drops_an_acknowledgement_of_entries_that_no_write_has_stored():
    member = Member()
    member.step(M.APP, 2, term=2, entries=entries(2, 2))
    sent = member.receive(M.APP, 3, term=3, entries=entries(3))
    assert sent == [Message(M.APP_RESP, 3, 1, 3, index=1)]
    assert member.disk_entries == entries(3)


def test_a_term_change_drops_a_vote_that_no_write_has_stored():
    member = Member()
    member.step(M.VOTE, 2, term=2)
    assert member.receive(M.VOTE, 3, term=3) == [Message(M.VOTE_RESP, 3, 1, 3)]
    assert member.disk_state == HardState(3, 3, 0)


def test_a_term_change_drops_vote_requests_that_no_write_has_stored():
    member = Member(pre_vote=False)
    member.node.campaign()
    assert member.receive(M.APP_RESP, 2, term=3) == []
