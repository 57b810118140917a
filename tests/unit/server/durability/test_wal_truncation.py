"""Large entries trigger log truncation by size, both in memory and in the WAL."""

from collections.abc import Callable
from typing import Any

import pytest

from petcd.server.durability import wal_truncation

VALUE = bytes(100_000)


@pytest.fixture(autouse=True)
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wal_truncation, "SPAN_BYTES", 10 * len(VALUE))
    monkeypatch.setattr(wal_truncation, "KEPT_BYTES", 20 * len(VALUE))


def put(cluster: Any, name: str, value: bytes = VALUE) -> None:
    done = cluster.put(name, b"key", value)
    cluster.run_until(lambda: done)
    assert not isinstance(done[0], Exception)


def entries_held(cluster: Any, name: str) -> int:
    log = cluster[name].member.log
    return int(log.last - log.compacted)


def test_a_sole_member_retains_only_entries_since_the_last_truncation(
    in_memory_cluster: Callable[..., Any],
) -> None:
    cluster = in_memory_cluster("a")
    cluster.run_until(cluster.leader)
    for _ in range(100):
        put(cluster, "a")
    cluster.run(1.0)
    put(cluster, "a")
    cluster.run(1.0)
    assert entries_held(cluster, "a") < 15


def test_entries_replayed_at_startup_count_toward_truncation(
    in_memory_cluster: Callable[..., Any],
) -> None:
    """Otherwise a member that restarts often would never truncate its log."""
    cluster = in_memory_cluster("a")
    for _ in range(6):
        cluster.run_until(cluster.leader)
        for _ in range(6):
            put(cluster, "a")
        cluster.run(1.0)
        assert entries_held(cluster, "a") < 25
        cluster.stop("a")
        cluster.start("a")


def test_some_entries_are_retained_for_followers(in_memory_cluster: Callable[..., Any]) -> None:
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run_until(cluster.leader)
    leader = cluster.leader()
    for _ in range(100):
        put(cluster, leader)
    cluster.run(1.0)
    put(cluster, leader)
    cluster.run(1.0)
    assert 15 <= entries_held(cluster, leader) < 35


@pytest.mark.parametrize(("free_values", "held_min", "held_max"), [(40, 5, 13), (-1, 0, 5)])
def test_members_with_little_free_memory_hold_fewer_entries(
    in_memory_cluster: Callable[..., Any],
    monkeypatch: pytest.MonkeyPatch,
    free_values: int,
    held_min: int,
    held_max: int,
) -> None:
    monkeypatch.setattr(wal_truncation, "SPAN_BYTES", 1_000 * len(VALUE))
    monkeypatch.setattr(wal_truncation, "SPAN_BYTES_MIN", 2 * len(VALUE))
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run_until(cluster.leader)
    for name in "abc":
        cluster[name].engine.memory.free_bytes = free_values * len(VALUE)
    for _ in range(40):
        put(cluster, cluster.leader())
        cluster.run(0.05)
    cluster.run(1.0)
    for name in "abc":
        assert held_min <= entries_held(cluster, name) <= held_max
