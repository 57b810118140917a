"""Members that get SIGTERM stop as soon as the quorum allows, on a simulated network and clock."""

import random

import pytest

from petcd.server.autopilot.stop_delay import STOPPING_PATH


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster(*"abc")
    cluster.run(3.0)
    return cluster


def terminate(cluster, *names):
    """The process outlives its decision, as it does during a leadership transfer."""

    def stop(name, outcome):
        assert outcome is None
        cluster.loop.call_later(0.5, cluster.stop, name)

    for name in names:
        engine = cluster[name].engine
        engine.tasks.serve(engine.autopilot.stop_delay.wait(), stop, name)


def running(cluster):
    return {name for name, node in cluster.nodes.items() if node.running}


def replace_responses(cluster, name, status, body=b""):
    ask = cluster.net.ask

    def replaced(sender, to, target, request, done):
        if target == STOPPING_PATH and to == cluster[name].id:
            cluster.loop.call_soon(done, status, body)
        else:
            ask(sender, to, target, request, done)

    cluster.net.ask = replaced


@pytest.mark.parametrize("seed", range(6))
def test_members_that_decide_at_once_use_exactly_the_spare_voters(in_memory_cluster, seed):
    chance, names = random.Random(seed), "abcde"[: 3 + seed % 3]
    cluster = in_memory_cluster(*names)
    cluster.run(3.0)
    delays = {(x, y): chance.uniform(0, 0.1) * (seed > 2) for x in names for y in names}
    cluster.net.extra_delay_s = lambda *link: delays[link]
    terminate(cluster, *chance.sample(names, len(names) - 1))
    cluster.run(12.0)
    assert len(running(cluster)) == len(names) // 2 + 1


def test_a_member_waits_until_a_stopped_member_has_returned(trio):
    trio.stop("a")
    terminate(trio, "c")
    trio.run(15.0)
    assert running(trio) == {"b", "c"}
    trio.start("a")
    trio.run_until(lambda: running(trio) == {"a", "b"})


def test_a_paused_member_counts_again_before_it_stops(trio):
    paused, other = trio.followers()
    trio.stop(other)
    terminate(trio, paused)
    trio.run(2.0)
    trio[paused].pause()
    trio.run(20.0)
    trio[paused].resume()
    trio.run(10.0)
    assert paused in running(trio)


@pytest.mark.parametrize(("names", "gap_s"), [("a", 0), ("abc", 0), ("abc", 1), ("abcde", 1)])
def test_all_members_stop_if_all_are_terminated(in_memory_cluster, names, gap_s):
    cluster = in_memory_cluster(*names)
    cluster.run(3.0)
    for name in names:
        terminate(cluster, name)
        cluster.run(gap_s)
    cluster.run_until(lambda: not running(cluster), limit_s=10.0)


@pytest.mark.parametrize(
    ("response", "is_leader"), [((0, b""), False), ((403, b""), True), ((200, b"1 serving"), False)]
)
def test_a_failed_request_is_not_taken_for_a_stopped_cluster(trio, response, is_leader):
    unreachable = trio.leader() if is_leader else trio.followers()[0]
    replace_responses(trio, unreachable, *response)
    terminate(trio, *sorted(running(trio) - {unreachable}))
    trio.run(10.0)
    assert len(running(trio)) == 3


def test_a_member_without_a_quorum_stops(trio):
    trio.net.cut("c")
    terminate(trio, "c")
    trio.run_until(lambda: running(trio) == {"a", "b"}, limit_s=30.0)


def test_a_scale_down_continues_as_the_leader_removes_the_stopped_members(in_memory_cluster):
    cluster = in_memory_cluster(*"abcdef")
    cluster.run(3.0)
    dropped, leader = cluster.followers()[:3], cluster[cluster.leader()]
    leader.engine.management.cluster_view.retired = [cluster[name].id for name in dropped]
    terminate(cluster, *dropped)
    cluster.run_until(lambda: len(running(cluster)) == 3, limit_s=20.0)
    assert len(leader.member.membership.members()) < 6
