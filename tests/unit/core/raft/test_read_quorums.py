"""Production's read mode, SAFE_LEAN, in which the follower that asks is part of the quorum."""

import pytest

from petcd.core.raft import Message, MessageType, ReadOnlyOption
from tests.support.in_memory_cluster import Cluster


def test_the_unit_tests_use_the_read_mode_of_production(make_member, tmp_path):
    production = Cluster(["a"], str(tmp_path))["a"].member.node.raft
    assert make_member().raft.read_only.option == production.read_only.option


@pytest.mark.parametrize(("size", "is_served"), [(2, True), (3, True), (4, False), (5, False)])
def test_the_leader_and_one_follower_confirm_a_read_only_as_a_quorum(make_group, size, is_served):
    group = make_group(range(1, size + 1))
    group.elect(1)
    group.split([1, 2], range(3, size + 1))
    group[2].raw.read_index(b"r")
    group.settle()
    assert bool(group[2].reads) == is_served
    assert bool(group.lost) != is_served  # only a larger quorum needs heartbeats


def test_a_learner_that_asks_is_no_part_of_the_quorum(make_group):
    group = make_group(learners=[4])
    group.elect(1)
    group.split([1, 4], [2, 3])
    group[4].raw.read_index(b"r")
    group.settle()
    assert not group[4].reads


def test_a_follower_in_a_later_term_ignores_the_read_index_of_the_old_leader(make_group):
    group = make_group()
    group.elect(1)
    group[2].raw.read_index(b"r")
    (request,) = group[2].carry_out()
    group.isolate(1)
    group.elect(3)
    group.heal()
    group.post.append(request)
    group.settle()
    assert not group[2].reads


@pytest.mark.parametrize(
    ("mode", "appends"), [(ReadOnlyOption.SAFE_LEAN, 1), (ReadOnlyOption.SAFE, 3)]
)
def test_reads_repeat_an_append_only_once_per_heartbeat_interval(
    make_group, of_kind, mode, appends
):
    leader = make_group(read_only_option=mode).elect(1)
    leader.raw.propose_batch([b"lost"])
    for _ in range(2):
        leader.raw.tick()
        leader.carry_out()
        for _ in range(3):
            leader.raw.step(Message(MessageType.HEARTBEAT_RESP, 1, 2, 1, context=bytes(8)))
        assert len(of_kind(leader.carry_out(), MessageType.APP)) == appends
