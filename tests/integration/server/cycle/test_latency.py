"""Requests wait only for the round trips and syncs that Raft requires. Time is simulated."""

from random import Random
from statistics import median

import pytest

from petcd.core.raft.kinds import MessageType
from petcd.server.cycle.linear_reads import SPACING_S
from tests.support.raft.nodes import follow_in_next_term


@pytest.fixture
def start(in_memory_cluster):
    def started(names="abc", *, round_trip_s=0.04, sync_s=0.003, **settings):
        cluster = in_memory_cluster(*names, **settings)
        cluster.run_until(lambda: all(node.published for node in cluster.nodes.values()))
        cluster.net.delay_s = round_trip_s / 2
        for node in cluster.nodes.values():
            node.slow_sync_s = sync_s
        cluster.run(0.5)
        return cluster

    return started


def add_load(cluster, *, seconds, per_s=100):
    """Schedule puts and gets at random times on all members."""
    random = Random(1)
    for _ in range(int(seconds * per_s)):
        name = random.choice(list(cluster.nodes))
        cluster.loop.call_later(random.uniform(0, seconds), cluster.read, name, b"k")
        cluster.loop.call_later(random.uniform(0, seconds), cluster.put, name, b"k", b"v")


def latency_s(cluster, outcome):
    began_s = cluster.loop.now_s
    cluster.run_until(lambda: outcome)
    assert not isinstance(outcome[0], Exception)
    return cluster.loop.now_s - began_s


@pytest.mark.parametrize(("names", "follower_read_trips"), [("abc", 1), ("abcde", 2)])
@pytest.mark.parametrize(("round_trip_s", "sync_s"), [(0.04, 0.003), (0.15, 0.01)])
def test_median_latency_is_near_its_floor(start, names, follower_read_trips, round_trip_s, sync_s):
    cluster = start(names, round_trip_s=round_trip_s, sync_s=sync_s)
    leader, follower = cluster.leader(), cluster.followers()[0]
    add_load(cluster, seconds=70 * round_trip_s, per_s=4 / round_trip_s)
    for send, floor_s in [
        (lambda: cluster.read(leader, b"k"), round_trip_s),
        (lambda: cluster.read(follower, b"k"), follower_read_trips * round_trip_s),
        (lambda: cluster.put(leader, b"k", b"v"), round_trip_s + sync_s),
        (lambda: cluster.put(follower, b"k", b"v"), 2 * round_trip_s + sync_s),
    ]:
        assert 0.999 <= median(latency_s(cluster, send()) for _ in range(9)) / floor_s <= 1.15


def test_a_read_does_not_wait_for_the_previous_round(start):
    cluster = start()
    cluster.read(cluster.leader(), b"k")
    cluster.run(0.001)
    assert latency_s(cluster, cluster.read(cluster.leader(), b"k")) <= 0.04 + SPACING_S + 0.001


def test_reads_and_durable_writes_do_not_wait_for_the_sync_of_a_later_write(start):
    cluster = start()
    leader = cluster.leader()
    first = cluster.put(leader, b"k", b"1")
    cluster.run(0.03)
    for node in cluster.nodes.values():
        node.slow_sync_s = 0.5
    second = cluster.put(leader, b"k", b"2")
    assert latency_s(cluster, first) < 0.02
    for name in cluster.nodes:
        assert latency_s(cluster, cluster.read(name, b"k")) < 0.05
    assert not second


def test_a_committed_entry_is_not_applied_before_it_is_durable(start):
    cluster = start()
    slow = cluster[cluster.followers()[0]]
    slow.slow_sync_s = 0.5
    latency_s(cluster, cluster.put(cluster.leader(), b"k", b"v"))
    cluster.run(0.2)
    assert slow.member.committed_index > slow.member.applied_index


def test_the_wal_has_the_commit_index_before_it_is_truncated(start):
    """WAL readers ignore a snapshot record above the stored commit index."""
    cluster = start(round_trip_s=0.01, sync_s=0.15, snapshot_count=3)
    margins = []
    for node in cluster.nodes.values():

        def save_snapshot(index, *rest, wal=node.wal, save=node.wal.save_snapshot):
            save(index, *rest)
            margins.append(wal.replay().hard_state.commit - index)

        node.wal.save_snapshot = save_snapshot
    add_load(cluster, seconds=5, per_s=30)
    cluster.run(6)
    assert len(margins) > 10 and min(margins) >= 0


def test_a_follower_in_a_later_term_does_not_accept_the_old_leaders_read_index(start):
    cluster = start()
    follower = cluster[cluster.followers()[0]]
    outcome = cluster.read(follower.name, b"k")
    cluster.run(0.03)
    follow_in_next_term(follower.member.node)
    cluster.run(0.05)
    assert not outcome


def test_a_lost_acknowledgement_is_repeated(start):
    cluster = start()
    cluster.net.dropped_kinds = {MessageType.APP_RESP}
    outcome = cluster.put(cluster.leader(), b"k", b"v")
    cluster.run(0.3)
    cluster.net.dropped_kinds = set()
    assert not outcome and latency_s(cluster, outcome) < 0.3


def test_reads_do_not_multiply_the_appends_to_a_lagging_follower(start):
    cluster = start()
    leader, kinds, post = cluster.leader(), [], cluster.net.post
    cluster.net.post = lambda sender, message: (kinds.append(message.type), post(sender, message))
    cluster.net.dropped_kinds = {MessageType.APP}
    cluster.put(leader, b"k", b"v")
    for number in range(200):
        cluster.loop.call_later(number / 200, cluster.read, leader, b"k")
    cluster.run(1)
    assert kinds.count(MessageType.HEARTBEAT) > 300
    assert 2 * 9 <= kinds.count(MessageType.APP) <= 2 * 12


@pytest.mark.parametrize("names", ["ab", "abc", "abcd", "abcde"])
def test_the_leader_and_one_follower_confirm_a_read_only_if_they_are_a_quorum(start, names):
    cluster = start(names)
    follower, *others = cluster.followers()
    for name in others:
        cluster.net.cut(name)
    outcome = cluster.read(follower, b"k")
    cluster.run(0.5)
    assert outcome == ([None] if len(names) <= 3 else [])
