"""When a whole member applies a membership change, and which kind of change stops it."""

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.raft.errors import JointConsensus
from petcd.core.raft.types import (
    ConfChange,
    ConfChangeType,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
)
from petcd.wire import raftpb

JOINT_CHANGE = raftpb.ConfChangeV2().encode()
LEARNER = MemberInfo(77, ("http://d:2380",), is_learner=True)


@pytest.fixture
def start(in_memory_cluster):
    def started(names="abc"):
        cluster = in_memory_cluster(*names)
        cluster.run_until(lambda: all(node.published for node in cluster.nodes.values()))
        cluster.run(1.0)
        return cluster

    return started


@pytest.mark.parametrize("names", ["ab", "abc"])
def test_a_committed_joint_change_stops_a_member(start, names):
    cluster = start(names)
    leader, follower = cluster[cluster.leader()], cluster[cluster.followers()[0]]
    last, term = follower.member.log.last, follower.member.term
    entries = [Entry(EntryType.CONF_CHANGE_V2, term, last + 1, JOINT_CHANGE)]
    append = Message(MessageType.APP, follower.id, leader.id, term, term, last, entries, last + 1)
    follower.engine.replication.mailbox.received(append)
    with pytest.raises(JointConsensus, match=f"^Raft entry {last + 1} uses joint consensus"):
        cluster.run(0.05)
    assert follower.member.applied_index == last
    follower.deaths.clear()


@pytest.mark.parametrize("is_at_leader", [True, False])
def test_a_forwarded_joint_change_is_only_dropped(start, is_at_leader):
    cluster = start()
    leader = cluster[cluster.leader()]
    sender, other = (cluster[name] for name in cluster.followers())
    receiver, last = leader if is_at_leader else other, leader.member.log.last
    entries = [Entry(EntryType.CONF_CHANGE_V2, data=JOINT_CHANGE)]
    proposal = Message(MessageType.PROP, receiver.id, sender.id, entries=entries)
    receiver.engine.replication.mailbox.received(proposal)
    cluster.run(1.0)
    assert leader.member.log.last == last
    outcome = cluster.put(sender.name, b"k", b"v")
    cluster.run_until(lambda: outcome)
    assert outcome == [2]


@pytest.mark.parametrize("is_written_early", [False, True])
def test_a_follower_applies_a_change_only_after_a_sync_of_its_commit_index(start, is_written_early):
    cluster = start()
    leader, follower = cluster[cluster.leader()], cluster[cluster.followers()[0]]
    member, writer = follower.member, follower.engine.replication.wal_writer
    index, step = member.log.last + 1, member.step

    def step_and_write(message):
        step(message)
        if is_written_early and member.committed_index == index and writer.is_free:
            writer.hard_state = HardState(member.term, member.node.state.vote, index)
            writer.write_commit_index()
        follower.slow_sync_s = 0.05 if member.committed_index == index else 0.0

    member.step = step_and_write
    change = ConfChange(ConfChangeType.ADD_LEARNER_NODE, LEARNER.id, LEARNER.to_json(), 5)
    leader.member.propose_conf_change(change)
    leader.engine.context.trigger.request()
    cluster.run_until(lambda: member.membership.get(LEARNER.id) is not None)
    cluster.crash(follower.name)
    assert follower.wal.replay().hard_state.commit == index
