"""A member whose commits find no space, even in the reserve."""

import pytest

from petcd.core.member.errors import NoSpace
from petcd.server.durability import committer
from petcd.storage.disk_space import NO_LIMIT
from petcd.storage.errors import DiskFull


def stall(cluster, *names):
    for name in names:
        cluster[name].engine.opened.backend.store.unused_bytes = 0
    cluster.put(names[0], b"key", b"value")
    committers = [cluster[name].engine.storage.committer for name in names]
    for each in committers:
        each.synced()
    cluster.run_until(lambda: all(each.stall for each in committers), 90)


def test_the_alarm_comes_and_goes_with_the_stall(in_memory_cluster):
    cluster = in_memory_cluster("a")
    cluster.run(2.0)
    stall(cluster, "a")
    cluster.run(1.0)
    engine, outcomes = cluster["a"].engine, []
    assert engine.runtime.headroom_bytes <= 0 and engine.member.store.get(b"key")
    engine.storage.maintenance.export(lambda _, outcome: outcomes.append(outcome), None)
    assert isinstance(outcomes[0], NoSpace)
    cluster.run(30.0)
    assert engine.member.alarms.nospace
    engine.opened.backend.store.unused_bytes = NO_LIMIT
    cluster.run_until(lambda: not engine.member.alarms.nospace, 15)
    assert engine.storage.committer.stall is None


def test_a_member_with_room_proposes_no_put_that_would_only_fill_the_wals(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(5.0)
    stall(cluster, "a", "b")
    cluster.run(2.0)
    assert cluster["c"].engine.runtime.headroom_bytes == 0


def test_a_member_of_the_minority_exits_before_its_memory_is_full(in_memory_cluster, monkeypatch):
    monkeypatch.setattr(committer, "STALLED_BYTES_MAX", 10_000)
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(5.0)
    stall(cluster, "a")
    cluster.put("b", b"key", bytes(9_000))
    cluster.run(2.0)
    assert not cluster["b"].member.alarms.nospace
    cluster.put("b", b"key", bytes(9_000))
    with pytest.raises(DiskFull):
        cluster.run(2.0)


def test_a_compaction_commits_only_as_many_rows_as_the_reserve_holds(in_memory_cluster):
    cluster = in_memory_cluster("a")
    cluster.run(2.0)
    for _ in range(1000):
        cluster.put("a", b"key", b"")
    cluster.run(1.0)
    engine = cluster["a"].engine
    store, disk = engine.member.store, engine.opened.backend.store
    disk.unused_bytes, commits = 100 * 32_768, disk.commits
    store.compact(store.revision)
    cluster.run_until(lambda: not store.compacting)
    assert disk.commits - commits >= 7


def test_the_reserve_is_looked_at_regularly_and_after_a_burst(in_memory_cluster, monkeypatch):
    cluster, kept = in_memory_cluster("a"), []
    cluster.run(2.0)
    backend, reserves = cluster["a"].engine.opened.backend, cluster["a"].engine.storage.reserves
    backend.reserve.size_bytes = backend.reserve.wanted_bytes = size_bytes = 1 << 20
    monkeypatch.setattr(type(backend), "keep_reserve", lambda _, size, margin: kept.append(size))
    monkeypatch.setattr(type(backend), "reserve_bytes", lambda *_, **__: size_bytes)
    cluster.run(11.0)
    assert kept == [1 << 20]
    cluster["a"].engine.timers.stop()
    size_bytes *= 2
    reserves.check_after_burst(backend.size_in_use())
    cluster.run(1.0)
    assert kept == [1 << 20]
    reserves.check_after_burst(backend.size_in_use() + backend.working_bytes())
    cluster.run(1.0)
    assert kept == [1 << 20, 2 << 20]
