"""The remaining one of two voters keeps its quorum, however early the removed voter exits."""

import pytest

from petcd.core.raft.types import ConfChange, ConfChangeType


@pytest.mark.parametrize("sync_s", [0.0, 0.15])
@pytest.mark.parametrize("is_loaded", [False, True])
@pytest.mark.parametrize("removed_role", ["leader", "follower", "next leader"])
def test_a_power_loss_as_the_removed_voter_exits_leaves_a_quorum(
    in_memory_cluster, removed_role, is_loaded, sync_s
):
    cluster = in_memory_cluster("a", "b")
    cluster.run(3.0)
    leader, follower = cluster[cluster.leader()], cluster[cluster.followers()[0]]
    removed, remaining = (leader, follower) if removed_role == "leader" else (follower, leader)
    remaining.slow_sync_s = sync_s
    leader.member.propose_conf_change(ConfChange(ConfChangeType.REMOVE_NODE, removed.id, b"", 1))
    if removed_role == "next leader":
        leader.member.node.transfer_leader(removed.id)
    leader.engine.context.trigger.request()
    for step in range(100 if is_loaded else 0):
        cluster.loop.call_later(step * 0.01, cluster.put, remaining.name, b"load", b"")

    cluster.run_until(lambda: removed.member.is_removed)
    cluster.stop(removed.name)
    cluster.crash(remaining.name)
    cluster.run(0.1)
    cluster.start(remaining.name)

    cluster.run_until(lambda: remaining.member.is_primary)
    assert remaining.member.is_sole_voter
