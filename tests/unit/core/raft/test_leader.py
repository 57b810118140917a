"""Proposals, the commit rule, and messages that are derived when they are taken."""

from itertools import combinations_with_replacement

import pytest

from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import Entry, Message
from tests.unit.core.raft.harness import (
    ADD,
    TIMEOUT,
    Cluster,
    Member,
    change_entry,
    entries,
    idle_leader,
    running_cluster,
    select,
    terms_of,
)


def test_a_new_leader_probes_every_member_with_an_empty_entry_of_its_term():
    leader = Member(learners=[4], log=[1, 2], commit=1).win()
    probes = [Message(M.APP, to, 1, 3, 2, 2, entries(3, after=2), 1, False, 1) for to in (2, 3, 4)]
    assert leader.flush() == probes


def test_an_idle_leader_sends_only_one_heartbeat_per_member_and_tick():
    leader = idle_leader(learners=[4])
    assert not leader.node.has_output and not leader.node.has_write
    assert leader.node.take_messages() == []
    for _ in range(2):
        assert leader.tick() == [
            Message(M.HEARTBEAT, to, 1, 2, commit=1, reject_hint=1) for to in (2, 3, 4)
        ]
        assert leader.receive(M.HEARTBEAT_RESP, 2) == []


def test_a_heartbeat_announces_no_more_than_its_receiver_has_acknowledged():
    leader = idle_leader()
    leader.propose(b"x")
    leader.acknowledge(2)
    assert [(each.to, each.commit) for each in leader.tick()] == [(2, 2), (3, 1)]


def test_all_events_since_the_last_output_share_one_append_and_one_heartbeat():
    leader = idle_leader()
    leader.propose(b"a")
    leader.flush()
    leader.step(M.APP_RESP, 2, index=2)
    for data in (b"b", b"c"):
        leader.propose(data)
        leader.node.read_index(data)
        leader.node.tick()
    leader.step(M.PROP, 3, term=0, entries=[Entry(data=b"d"), Entry(data=b"e")])
    sent = leader.node.take_messages()
    for to in (2, 3):
        append, heartbeat = [each for each in sent if each.to == to]
        assert [entry.data for entry in append.entries] == [b"b", b"c", b"d", b"e"]
        assert (append.commit, heartbeat.type) == (2, M.HEARTBEAT)


def test_a_leader_that_is_deposed_before_its_output_is_taken_sends_no_append():
    leader = idle_leader()
    leader.propose(b"x")
    assert leader.receive(M.APP_RESP, 2, term=3) == []


@pytest.mark.parametrize("size", range(1, 6))
def test_an_entry_is_committed_once_a_majority_of_the_voters_has_it(size):
    leader = idle_leader(voters=range(1, size + 1), learners=[9])
    leader.propose(b"a", b"b")
    leader.acknowledge(9)
    for copies in range(1, size + 1):
        leader.acknowledge(*range(2, copies + 1))
        assert leader.applied_data == ([b"a", b"b"] if 2 * copies > size else [])


def test_a_commit_is_announced_once_even_to_a_follower_that_has_not_acknowledged_it():
    leader = idle_leader()
    leader.propose(b"x")
    leader.flush()
    announcements = [(each.to, each.index, each.commit) for each in leader.acknowledge(2)]
    assert announcements == [(2, 2, 2), (3, 2, 2)]
    assert leader.acknowledge(3) == []


def test_an_inherited_entry_is_committed_only_with_an_entry_of_the_own_term():
    """Section 3.6.2. Not even a copy on every voter suffices."""
    leader = Member(log=[1, 1]).win()
    leader.flush()
    for follower in (2, 3):
        leader.receive(M.APP_RESP, follower, index=2)
    assert leader.log.committed == 0
    leader.acknowledge(2)
    assert leader.log.committed == 3


def test_a_reelected_leader_has_forgotten_the_acknowledgements_of_its_earlier_term():
    leader = idle_leader()
    leader.tick(2 * TIMEOUT)
    leader.win().flush()
    leader.receive(M.APP_RESP, 2, term=2, index=2)
    assert [replica.match for replica in leader.node.replicas.values()] == [0, 0]
    assert (leader.state.term, leader.log.committed) == (3, 1)


def test_a_follower_forwards_proposals_without_a_term_and_keeps_their_proposer():
    member = Member()
    member.receive(M.HEARTBEAT, 2)
    member.propose(b"own")
    assert member.receive(M.PROP, 3, term=0, entries=[Entry(data=b"other")]) == [
        Message(M.PROP, 2, 1, entries=[Entry(data=b"own")]),
        Message(M.PROP, 2, 3, entries=[Entry(data=b"other")]),
    ]
    assert member.log.last == 0


def test_a_proposal_without_a_leader_is_dropped():
    member = Member()
    for _ in ("as a follower", "as a candidate"):
        with pytest.raises(ProposalDropped):
            member.propose(b"x")
        member.node.campaign()


def test_the_leader_assigns_the_term_and_index_of_a_forwarded_entry():
    leader = idle_leader()
    leader.step(M.PROP, 2, term=0, entries=[Entry(EntryType.NORMAL, 9, 9, b"x")])
    assert leader.log.entry(2) == Entry(EntryType.NORMAL, 2, 2, b"x")


@pytest.mark.parametrize("proposed", [[], [Entry(), change_entry(ADD, 4)]], ids=["none", "mixed"])
def test_a_malformed_proposal_is_dropped(proposed):
    leader = idle_leader()
    with pytest.raises(ProposalDropped):
        leader.step(M.PROP, 2, term=0, entries=proposed)
    assert leader.log.last == 1


def test_a_leader_repairs_any_log_with_at_most_one_rejection_per_term():
    own = [1, 3, 3, 5, 5]
    for common in range(len(own) + 1):
        other_terms = [term for term in (2, 4, 6) if term > max(own[:common], default=0)]
        for length in range(5):
            for tail in combinations_with_replacement(other_terms, length):
                cluster = Cluster(logs={1: own, 2: own, 3: [*own[:common], *tail]}, term=6)
                cluster[1].node.campaign()
                responses = select(cluster.settle(), M.APP_RESP)
                assert [terms_of(member.log) for member in cluster] == [[*own, 7]] * 3
                assert cluster[3].disk_entries == entries(*own, 7)
                assert sum(each.reject for each in responses) <= len(set(tail)) + 1


def test_a_new_leader_keeps_replicated_entries_once_and_replaces_the_others():
    cluster = running_cluster()
    cluster.cut = {(1, 3), (2, 1)}
    cluster[1].propose(b"replicated")
    cluster.settle()
    cluster.isolate(1)
    cluster[1].propose(b"lost", b"also lost")
    cluster.elect(2).propose(b"new")
    cluster.heal()
    cluster.tick()
    assert [member.applied_data for member in cluster] == [[b"replicated", b"new"]] * 3


@pytest.mark.parametrize("lost", [(1, 3), (3, 1)], ids=["appends", "responses"])
def test_one_heartbeat_recovers_from_lost_messages(lost):
    cluster = running_cluster()
    cluster.cut = {lost}
    for data in (b"a", b"b"):
        cluster[1].propose(data)
        cluster.tick()
    cluster.heal()
    cluster.tick()
    assert (cluster[3].applied_data, cluster[1].node.replicas[3].match) == ([b"a", b"b"], 3)


def test_a_follower_that_needs_compacted_entries_gets_a_snapshot_and_then_appends():
    cluster = running_cluster()
    cluster.isolate(3)
    cluster[1].propose(b"compacted")
    cluster.settle()
    cluster[1].compact()
    cluster[1].propose(b"kept")
    cluster.tick()
    cluster.heal()
    assert len(select(cluster.tick(3), M.SNAP)) == 1
    assert (cluster[3].log.compacted, cluster[3].log.applied) == (3, 3)
    cluster[1].propose(b"later")
    cluster.settle()
    assert cluster[3].applied_data == [b"later"]


def test_committed_entries_survive_a_power_loss_of_all_members():
    cluster = running_cluster()
    cluster[2].propose(b"x")
    cluster.settle()
    for member in cluster:
        member.restart()
    assert cluster[3].log.committed < 2
    cluster.elect(3)
    assert [member.applied_data for member in cluster] == [[b"x"]] * 3
