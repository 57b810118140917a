"""A member whose database commits fall behind its writes."""

from types import SimpleNamespace

import pytest

from petcd.server.durability.committer import BACKLOG_BYTES

VALUE = bytes(1 << 20)
WRITES = 20
COMMIT_S = 3.0


@pytest.fixture
def cluster(in_memory_cluster):
    cluster = in_memory_cluster("a")
    cluster.run(2.0)
    return cluster


def start_slow_commit(cluster, commit_s=COMMIT_S):
    engine = cluster["a"].engine
    delays_s = [commit_s]
    worker = engine.context.environment.backend_worker
    worker._duration_s = lambda: delays_s.pop() if delays_s else 0
    cluster.put("a", b"first", b"")
    cluster.run_until(lambda: engine.storage.committer.is_running)
    return engine


def connection(cluster, name="a"):
    return SimpleNamespace(share=cluster[name].engine.scheduler.new_share())


def write(cluster, name="a"):
    outcomes, caller = [], connection(cluster, name)
    for number in range(WRITES):
        outcomes.append(cluster.put(name, b"%d" % number, VALUE, caller))
        cluster.run(0.02)
    return outcomes


def applied(outcomes):
    return sum(not isinstance(outcome[0], Exception) for outcome in outcomes if outcome)


def test_only_the_large_writes_of_clients_wait_for_a_slow_commit(cluster):
    start_slow_commit(cluster)
    outcomes = write(cluster)
    read, own = cluster.read("a", b"7"), cluster.put("a", b"own", VALUE)
    caller = connection(cluster)
    small = [cluster.put("a", b"small", bytes(900), caller) for _ in range(3)]
    assert cluster["a"].engine.requests.proposals.ready_count == 2
    cluster.run(1.0)  # Time would not advance if Raft cycles ran continuously.
    assert applied(outcomes) == BACKLOG_BYTES // len(VALUE)
    assert VALUE in read[0] and applied([own, *small]) == 4
    cluster.run(COMMIT_S)
    assert applied(outcomes) == WRITES


def test_writes_continue_as_soon_as_a_long_commit_makes_progress(cluster):
    engine = start_slow_commit(cluster)
    outcomes = write(cluster)
    before = applied(outcomes)
    engine.opened.backend._batch.progress_bytes += 4 * len(VALUE)
    cluster.run(0.01)
    assert applied(outcomes) > before


def test_writes_that_time_out_during_a_hung_commit_are_dropped(cluster):
    engine = start_slow_commit(cluster, commit_s=10.0)
    outcomes = write(cluster)
    revision = engine.member.store.revision
    cluster.run(12.0)
    assert all(outcomes) and applied(outcomes) < WRITES
    assert engine.member.store.revision == revision
    assert applied(write(cluster)) == WRITES


def test_a_member_with_a_hung_commit_still_applies_the_writes_of_others(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(5.0)
    engine = start_slow_commit(cluster, commit_s=60.0)
    assert applied(write(cluster, "b")) == WRITES
    assert engine.storage.committer.is_behind
    assert engine.member.store.revision == cluster["b"].member.store.revision


def test_suspended_commits_delay_no_write(cluster):
    cluster["a"].engine.storage.committer.hold()
    assert applied(write(cluster)) == WRITES


def test_a_compaction_waits_for_a_slow_commit(cluster):
    cluster["a"].engine.opened.backend.store.unused_bytes = 4 << 20
    for _ in range(3000):
        cluster.put("a", b"key", b"")
    cluster.run(1.0)
    engine = start_slow_commit(cluster)
    store = engine.member.store
    store.compact(store.revision)
    cluster.run(1.0)
    assert store.compacting and engine.opened.backend.pending < 1500
    cluster.run(COMMIT_S)
    assert not store.compacting
