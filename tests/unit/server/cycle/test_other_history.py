"""A majority returns from older disks, and then meets the member that has every write."""

import copy

import pytest

from petcd.core.raft.errors import OtherHistory
from petcd.storage.backend import KEY

pytestmark = pytest.mark.slow


def write(cluster, label, count, padding=b""):
    for number in range(count):
        outcome = cluster.put(cluster.leader(), b"key", b"%s-%d" % (label, number) + padding)
        cluster.run_until(lambda: outcome)  # noqa: B023
    cluster.run(0.5)


def restart(cluster, names):
    for name in names:
        cluster.stop(name)
    for name in names:
        cluster.start(name)
    cluster.run_until(lambda: all(cluster[name].published for name in names), 30)


def rows(node):
    return list(node.engine.opened.backend.scan(KEY, b"", None))


def image_of(node):
    """Copies a member's WAL and database. The WAL's reserve has a lock, and no data."""
    return copy.deepcopy((node.wal, node.store), {id(node.wal.reserve): node.wal.reserve})


# The writes in each term after the image. Both histories use the same terms.
HISTORIES = ((3,), (0, 3), (0, 20), (0, 3, 20), (3, 0, 0, 0))


@pytest.mark.parametrize("snapshot_count", [10_000, 10])
@pytest.mark.parametrize("second", [(3,), (45,), (45, 3)], ids=str)
@pytest.mark.parametrize("first", HISTORIES, ids=str)
def test_only_the_minority_stops_and_no_member_changes_its_data(
    in_memory_cluster, first, second, snapshot_count
):
    cluster = in_memory_cluster(*"abc", snapshot_count=snapshot_count, snapshot_catchup_entries=2)
    cluster.run_until(cluster.leader)
    write(cluster, b"shared", 3)
    images = {name: image_of(cluster[name]) for name in "bc"}
    for term, count in enumerate(first):
        restart(cluster, "abc" if term else "")
        write(cluster, b"first", count)
    for name in "abc":
        cluster.stop(name)
    for name in "bc":
        cluster[name].wal, cluster[name].store = images[name]
    for count in second:
        restart(cluster, "bc")
        write(cluster, b"second", count)
    before = {name: rows(cluster[name]) for name in "abc"}

    cluster.start("a")
    with pytest.raises(OtherHistory, match="has another history"):
        cluster.run(30)
    assert [name for name in "abc" if cluster[name].deaths] == ["a"]
    assert {name: rows(cluster[name]) for name in "abc"} == before
    cluster["a"].deaths.clear()
    cluster.stop("a")
    write(cluster, b"afterwards", 1)
    assert rows(cluster["b"]) == rows(cluster["c"]) != before["b"]


def test_the_minority_stops_without_pre_vote_and_does_not_depose_the_leader(in_memory_cluster):
    cluster = in_memory_cluster(*"abc", pre_vote=False)
    cluster.run_until(cluster.leader)
    write(cluster, b"shared", 1)
    images = {name: image_of(cluster[name]) for name in "bc"}
    write(cluster, b"first", 3)
    for name in "abc":
        cluster.stop(name)
    for name in "bc":
        cluster[name].wal, cluster[name].store = images[name]
    restart(cluster, "bc")
    term = cluster["b"].engine.member.term
    cluster.start("a")
    with pytest.raises(OtherHistory):
        cluster.run(30)
    assert cluster["a"].deaths and cluster["b"].engine.member.term == term


def test_a_follower_that_acknowledges_more_than_the_probe_covered_is_compared(in_memory_cluster):
    cluster = in_memory_cluster(*"abc", snapshot_count=10)
    cluster.run_until(cluster.leader)
    write(cluster, b"shared", 3)
    images = {name: image_of(cluster[name]) for name in "bc"}
    restart(cluster, "abc")
    write(cluster, b"first", 30)
    for name in "abc":
        cluster.stop(name)
    for name in "bc":
        cluster[name].wal, cluster[name].store = images[name]
    restart(cluster, "bc")
    write(cluster, b"second", 45, bytes(200_000))  # A probe ends before the log of `a` begins.
    before = rows(cluster["a"])
    cluster.start("a")
    with pytest.raises(OtherHistory):
        cluster.run(20)
    assert rows(cluster["a"]) == before
