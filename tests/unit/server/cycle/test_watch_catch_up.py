"""Lagging watchers catch up while writes saturate a member, and delay the writes only that long."""

import pytest

from petcd.server.cycle.applying import PAUSED_MAX
from petcd.wire.watch import WatchCreateRequest

WRITE_S = EVENT_S = 20e-6
WRITERS = 150
STREAMS = 2
HISTORY = 6_000


class Sink:
    """A client that reads everything, or nothing."""

    def __init__(self, reads: bool) -> None:
        self._reads = reads

    def ready(self) -> bool:
        return self._reads

    def send_many(self, responses: list[bytes]) -> None:
        pass


class Load:
    """A member whose stopwatch advances with each write and each delivered event."""

    def __init__(self, cluster, name: str) -> None:
        self._cluster, self._node = cluster, cluster[name]
        cluster.run_until(lambda: self._node.published)
        self.hub, self.store = self._node.engine.watches.hub, self._node.member.store
        self._node.work_s = lambda: self.store.revision * WRITE_S + self.hub.events_total * EVENT_S
        self.write(HISTORY)

    def watch_history(self, reads: bool = True) -> None:
        for number in range(STREAMS):
            start = 1 + number * HISTORY // STREAMS
            self.hub.open(Sink(reads)).create(WatchCreateRequest(key=b"k", start_revision=start))

    def write(self, count: int) -> None:
        """Write in batches, each as soon as the previous batch has been applied."""
        leader = self._cluster.leader()
        for _ in range(count // WRITERS):
            last = [self._cluster.put(leader, b"k", b"v") for _ in range(WRITERS)][-1]
            self._cluster.run_until(last.__len__)


@pytest.fixture
def load(in_memory_cluster) -> Load:
    return Load(in_memory_cluster("a"), "a")


def test_watchers_catch_up_while_writes_saturate_the_member(load: Load) -> None:
    load.watch_history()
    load.write(2 * HISTORY)
    assert load.hub.slow_watcher_count == 0


def test_writes_continue_while_watchers_catch_up(load: Load) -> None:
    load.watch_history()
    load.write(4 * WRITERS)
    assert 0 < load.hub.events_total < HISTORY


def test_a_client_that_does_not_read_does_not_stop_writes(load: Load) -> None:
    load.watch_history(reads=False)
    load.write(HISTORY)
    assert load.hub.slow_watcher_count == STREAMS and load.hub.events_total == 0


def test_a_follower_with_a_long_apply_queue_does_not_pause_for_watchers(in_memory_cluster) -> None:
    cluster = in_memory_cluster("a", "b", "c", snapshot_count=10 * HISTORY)
    cluster.run_until(cluster.leader)
    name = cluster.followers()[0]
    load, member = Load(cluster, name), cluster[name].member
    cluster.net.cut(name)
    load.write(HISTORY)
    cluster.net.heal()
    cluster.run_until(lambda: member.committed_index - member.applied_index > 3 * PAUSED_MAX)
    load.watch_history()
    revision = load.store.revision
    cluster.run_until(lambda: member.committed_index - member.applied_index <= PAUSED_MAX)
    assert 0 < load.hub.events_total < 2 * (load.store.revision - revision)
