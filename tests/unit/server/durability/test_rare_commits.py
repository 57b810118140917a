"""What a member shows after a restart without a quorum, although it commits rarely."""

import pytest

from petcd.core.member.meta import load_applied
from petcd.server.durability.committer import QUIET_S
from petcd.storage.memory import MemoryBackend


@pytest.fixture
def cluster(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(3.0 + QUIET_S)
    return cluster


def write_lightly(cluster):
    for number in range(8):
        cluster.put(cluster.leader(), b"key%d" % number, b"value")
        cluster.run(0.25)


def restart_alone(cluster, name):
    cluster.start(name)
    cluster.run(1.0)
    store = cluster[name].member.store
    cluster.stop(name)
    return [number for number in range(8) if store.get(b"key%d" % number)]


def test_a_killed_member_shows_every_write_that_its_database_lacks(cluster):
    write_lightly(cluster)
    for name in "abc":
        stored, _ = load_applied(MemoryBackend(cluster[name].store))
        assert stored <= cluster[name].member.applied_index - 8
        cluster.stop(name)
    assert [restart_alone(cluster, name) for name in "abc"] == [list(range(8))] * 3


@pytest.mark.parametrize(("pause_s", "shown"), [(0.0, 7), (QUIET_S, 8)])
def test_a_power_loss_hides_only_a_recent_last_write(cluster, pause_s, shown):
    write_lightly(cluster)
    cluster.run(pause_s)
    for name in "abc":
        cluster.crash(name)
    assert [restart_alone(cluster, name) for name in "abc"] == [list(range(shown))] * 3
