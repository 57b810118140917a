"""Linearizable reads (section 6.4)."""

import pytest

from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import Entry, Message
from tests.unit.core.raft.harness import (
    REMOVE,
    TIMEOUT,
    Member,
    idle_leader,
    running_cluster,
    select,
)

REQUEST = [Entry(data=b"r")]


def start_round(leader, *contexts):
    """Request reads, and return the context of the heartbeats that confirm them."""
    for context in contexts:
        leader.node.read_index(context)
    (heartbeat,) = select(leader.flush(), M.HEARTBEAT, to=2)
    return heartbeat.context


def test_a_sole_voter_reads_immediately_once_it_has_committed_in_its_term():
    leader = Member(voters=[1], log=[1, 1]).win()
    leader.node.read_index(b"early")
    assert (leader.node.take_messages(), leader.reads) == ([], {})
    leader.node.read_index(b"second")
    leader.flush()
    assert leader.reads == {b"early": 3, b"second": 3}
    leader.node.read_index(b"late")
    assert leader.node.has_output and leader.reads == {b"late": 3}


def test_a_read_needs_an_echo_from_a_majority_of_distinct_voters():
    leader = idle_leader(voters=range(1, 6), learners=[6])
    context = start_round(leader, b"r")
    for sender in (2, 2, 6):
        leader.receive(M.HEARTBEAT_RESP, sender, context=context)
    leader.receive(M.HEARTBEAT_RESP, 2)  # A late response must not undo the echo.
    assert leader.reads == {}
    for sender, expected in ((3, {b"r": 1}), (4, {})):
        leader.receive(M.HEARTBEAT_RESP, sender, context=context)
        assert leader.reads == expected


def test_a_confirmed_read_waits_for_the_first_commit_of_the_term():
    leader = Member(log=[1, 1]).win()
    leader.step(M.READ_INDEX, 3, term=0, entries=REQUEST)
    sent = leader.receive(M.HEARTBEAT_RESP, 2, context=start_round(leader, b"own"))
    assert (leader.reads, select(sent, M.READ_INDEX_RESP)) == ({}, [])
    (response,) = select(leader.acknowledge(2, 3), M.READ_INDEX_RESP)
    assert (leader.reads, response.index) == ({b"own": 3}, 3)


def test_the_read_index_is_the_commit_index_at_the_arrival_of_the_read():
    leader = idle_leader()
    context = start_round(leader, b"r")
    leader.propose(b"x")
    leader.acknowledge(2)
    assert leader.reads == {}
    leader.receive(M.HEARTBEAT_RESP, 2, context=context)
    assert leader.reads == {b"r": 1}


def test_reads_share_a_round_even_if_their_contexts_are_equal():
    leader = idle_leader()
    leader.receive(M.HEARTBEAT_RESP, 2, context=start_round(leader, b"a", b"b", b"a"))
    assert [read.context for read in leader.node.take_reads()] == [b"a", b"b", b"a"]


def test_a_round_confirms_earlier_reads_but_no_later_ones():
    leader = idle_leader()
    rounds = [start_round(leader, context) for context in (b"a", b"b", b"c")]
    assert rounds == [number.to_bytes(8, "little") for number in (1, 2, 3)]
    leader.receive(M.HEARTBEAT_RESP, 2, context=rounds[1])
    assert leader.reads.keys() == {b"a", b"b"}
    leader.node.read_index(b"d")
    leader.receive(M.HEARTBEAT_RESP, 3, context=rounds[2])
    assert leader.reads.keys() == {b"c"}


@pytest.mark.parametrize("context", [b"", b"\x01", b"\x01" + bytes(8), b"\x02" + bytes(7)])
def test_an_echo_of_no_round_confirms_nothing(context):
    leader = idle_leader()
    start_round(leader, b"r")
    leader.receive(M.HEARTBEAT_RESP, 2, context=context)
    assert leader.reads == {}


def test_periodic_heartbeats_repeat_a_round_until_it_is_confirmed():
    leader = idle_leader()
    context = start_round(leader, b"r")
    assert [each.context for each in leader.tick()] == [context, context]
    leader.receive(M.HEARTBEAT_RESP, 3, context=context)
    assert [each.context for each in leader.tick()] == [b"", b""]


def test_neither_reads_nor_echoes_carry_over_to_a_later_term():
    leader = idle_leader()
    old_round = start_round(leader, b"old")
    leader.tick(2 * TIMEOUT)
    leader.win().acknowledge(2)
    new_round = start_round(leader, b"new")
    leader.receive(M.HEARTBEAT_RESP, 2, term=2, context=old_round)
    assert leader.reads == {}
    leader.receive(M.HEARTBEAT_RESP, 2, context=new_round)
    assert leader.reads == {b"new": 2}


def test_a_replaced_leader_serves_no_read():
    cluster = running_cluster()
    cluster.isolate(1)
    cluster.elect(2)
    cluster[1].node.read_index(b"r")
    cluster.heal()
    cluster.settle()
    assert (cluster[1].role, cluster[1].reads) == ("Follower", {})


def test_a_smaller_quorum_confirms_the_reads_that_waited_for_the_larger_one():
    leader = idle_leader(voters=range(1, 5))
    leader.receive(M.HEARTBEAT_RESP, 2, context=start_round(leader, b"r"))
    leader.propose_change(REMOVE, 4)
    leader.acknowledge(2, 3)
    assert leader.reads == {b"r": 1}


@pytest.mark.parametrize(
    ("size", "requester", "needs_round"),
    [(2, 2, False), (3, 2, False), (4, 2, True), (5, 2, True), (3, 9, True), (1, 9, False)],
)
def test_a_read_needs_no_round_if_the_leader_and_the_requester_are_a_quorum(
    size, requester, needs_round
):
    cluster = running_cluster(size, learners=[9])
    cluster[requester].node.read_index(b"r")
    assert bool(select(cluster.settle(), M.HEARTBEAT)) == needs_round
    assert (cluster[requester].reads, cluster[1].reads) == ({b"r": 1}, {})


def test_a_requester_in_a_later_term_ignores_the_read_index_of_the_old_leader():
    cluster = running_cluster()
    cluster.isolate(1)
    cluster.elect(3)
    (response,) = cluster[1].receive(M.READ_INDEX, 2, term=0, entries=REQUEST)
    cluster[2].node.step(response)
    assert (response.type, cluster[2].reads) == (M.READ_INDEX_RESP, {})


def test_a_removed_leader_is_no_part_of_a_read_quorum():
    leader = idle_leader()
    leader.propose_change(REMOVE, 1)
    leader.acknowledge(2, 3)
    heartbeat, _ = leader.receive(M.READ_INDEX, 2, term=0, entries=REQUEST)
    assert leader.receive(M.HEARTBEAT_RESP, 2, context=heartbeat.context) == []
    (response,) = leader.receive(M.HEARTBEAT_RESP, 3, context=heartbeat.context)
    assert (response.type, response.to, response.entries) == (M.READ_INDEX_RESP, 2, REQUEST)


def test_a_read_index_alone_is_an_output():
    member = Member()
    member.step(M.READ_INDEX_RESP, 2, index=7, entries=REQUEST)
    assert member.node.has_output and member.reads == {b"r": 7}
    assert not member.node.has_output


def test_a_follower_forwards_a_read_with_its_requester_only_if_it_knows_a_leader():
    member = Member()
    assert member.receive(M.READ_INDEX, 3, term=0, entries=REQUEST) == []
    member.receive(M.HEARTBEAT, 2)
    sent = member.receive(M.READ_INDEX, 3, term=0, entries=REQUEST)
    assert sent == [Message(M.READ_INDEX, 2, 3, entries=REQUEST)]


@pytest.mark.parametrize("count", [0, 2])
def test_a_read_message_needs_exactly_one_entry(count):
    assert idle_leader().receive(M.READ_INDEX, 2, term=0, entries=REQUEST * count) == []
    member = Member()
    member.receive(M.READ_INDEX_RESP, 2, index=1, entries=REQUEST * count)
    assert member.reads == {}
