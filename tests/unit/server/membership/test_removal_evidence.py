"""An automatic removal needs the current leader's observation of an uninterrupted silence."""

import pytest

from petcd.core.member.errors import NotLeader
from petcd.core.raft.types import Message, MessageType


@pytest.fixture
def cluster(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c", remove_dead_members_after_s=6.0, min_cluster_size=2)
    cluster.run(8.0)
    return cluster


def test_a_response_just_before_the_quorum_check_ends_the_silence(cluster):
    leader, quiet = cluster[cluster.leader()], cluster[cluster.followers()[0]]
    raft = leader.member.node
    cluster.stop(quiet.name)
    cluster.run(4.0)
    cluster.run_until(lambda: raft.leader._ticks_since_check == raft.state.election_ticks - 1)
    response = Message(MessageType.HEARTBEAT_RESP, leader.id, quiet.id, raft.term)
    leader.engine.replication.mailbox.received(response)
    cluster.run(5.0)
    assert not leader.member.membership.is_removed(quiet.id)
    cluster.run_until(lambda: leader.member.membership.is_removed(quiet.id))


@pytest.mark.parametrize("has_etcd", [False, True])
def test_a_deposed_leader_does_not_forward_its_queued_removal(cluster, monkeypatch, has_etcd):
    leader = cluster[cluster.leader()]
    monkeypatch.setattr(leader.member.membership, "has_started_etcd", has_etcd)
    target, other = (cluster[name] for name in cluster.followers())
    outcomes = []
    removal = leader.engine.management.conf_changes.remove_checked(target.id, lambda: None)
    leader.engine.tasks.serve(removal, list.append, outcomes)
    later_term = Message(MessageType.APP_RESP, leader.id, other.id, leader.member.term + 1)
    leader.engine.replication.mailbox.received(later_term)
    cluster.run(8.0)
    assert not other.member.membership.is_removed(target.id)
    assert [type(outcome) for outcome in outcomes] == [NotLeader]
