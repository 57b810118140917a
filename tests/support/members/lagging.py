"""Members that fall so far behind that they need a snapshot."""

from tests.support.members.in_memory_cluster import Cluster


def put_many(cluster: Cluster, count: int, value: bytes = b"v") -> None:
    """Send the given number of puts to the leader, in sequence."""
    for number in range(count):
        done = cluster.put(cluster.leader(), b"key%d" % (number % 17), value)
        cluster.run_until(lambda done=done: done)
        assert not isinstance(done[0], Exception), done


def lose_one(cluster: Cluster, count: int = 60) -> str:
    """Partition a follower until the entries that it lacks are truncated."""
    name: str = cluster.followers()[0]
    cluster.net.cut(name)
    put_many(cluster, count)
    leader = cluster[cluster.leader()].member
    assert leader.log.compacted > cluster[name].member.applied_index
    return name


def is_retained(leader, index: int) -> bool:
    """Return whether the leader keeps an entry in its log for a follower that gets a snapshot."""
    last_cut = leader.wal.start[0]
    return leader.engine.snapshots.sender.wants(index, last_cut)
