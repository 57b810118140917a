"""Metrics about keys, watches, leases and the v2 API.

As in etcd, the counters cover the operations that this member has applied or served since it
started. In petcd both APIs share one store, so the mvcc counters include v2 operations.
"""

from collections.abc import Sequence

from petcd.base.prometheus import Family, Histogram, counter, doubling, gauge, histogram
from petcd.core.member.v2.stats import OPERATIONS
from petcd.server.engine import Engine
from petcd.transport.router import Router

_RANGE = b"/etcdserverpb.KV/Range"
_TTL_BOUNDS_S = doubling(1.0, 24)
# Maps v2 operation names to etcd's `action` labels, where the two differ. Recursive reads count as
# `get`; petcd has no separate `getRecursive` series.
_ACTIONS = {"gets": "get", "sets": "set"}
_READS = "Reads of the v2 API that this member has served, by action."
_READS_FAILED = "Reads of the v2 API that returned an error, by action."
_WRITES = "Writes of the v2 API that this member has applied, by action."
_WRITES_FAILED = "Writes of the v2 API that returned an error, by action."


def store_gauges(engine: Engine) -> list[Family]:
    """Return the gauges for keys, revisions and watchers."""
    store, hub = engine.member.store, engine.watches.hub
    v2_numbers = engine.member.applier.v2.stats.numbers()
    return [
        gauge("etcd_debugging_mvcc_keys_total", "Keys in the store.", len(store)),
        gauge(
            "etcd_debugging_mvcc_current_revision", "The store's newest revision.", store.revision
        ),
        gauge(
            "etcd_debugging_mvcc_compact_revision",
            "The revision up to which history is compacted.",
            store.compact_revision,
        ),
        gauge(
            "etcd_debugging_mvcc_db_compaction_last",
            "When this process last compacted history, in Unix seconds, or 0 if it has not.",
            engine.storage.maintenance.compacted_unix_s,
        ),
        gauge(
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            "Bytes of keys and values in the applied puts.",
            store.counts.put_bytes,
        ),
        gauge(
            "etcd_debugging_mvcc_watch_stream_total",
            "Open watch streams.",
            hub.stream_count,
        ),
        gauge("etcd_debugging_mvcc_watcher_total", "Open watches.", hub.watcher_count),
        gauge(
            "etcd_debugging_mvcc_slow_watcher_total",
            "Watches that lag behind the store.",
            hub.slow_watcher_count,
        ),
        gauge(
            "etcd_debugging_auth_revision",
            "The revision of the users, roles and permissions.",
            engine.member.applier.users.revision,
        ),
        gauge(
            "etcd_debugging_store_watchers",
            "Open watches of the v2 API.",
            v2_numbers["watchers"],
        ),
    ]


def store_counters(engine: Engine) -> list[Family]:
    """Return the counters for key and lease operations."""
    store, lessor = engine.member.store, engine.member.lessor
    return [
        counter("etcd_mvcc_put_total", "Puts that this member has applied.", store.counts.puts),
        counter(
            "etcd_mvcc_delete_total",
            "Deletes that this member has applied.",
            store.counts.deletes,
        ),
        counter("etcd_mvcc_txn_total", "Transactions that this member has run.", store.counts.txns),
        counter(
            "etcd_debugging_mvcc_events_total",
            "Events delivered to watches.",
            engine.watches.hub.events_total,
        ),
        counter(
            "etcd_debugging_mvcc_db_compaction_keys_total",
            "Key revisions that compactions have removed.",
            store.compacted_rows,
        ),
        counter(
            "etcd_debugging_server_lease_expired_total",
            "Leases that this member has found expired.",
            engine.timers.leases_expired,
        ),
        counter(
            "etcd_debugging_lease_granted_total",
            "Lease grants that this member has applied.",
            lessor.granted_total,
        ),
        counter(
            "etcd_debugging_lease_revoked_total",
            "Lease revocations that this member has applied.",
            lessor.revoked_total,
        ),
        counter(
            "etcd_debugging_lease_renewed_total",
            "Lease renewals that this member has served as the leader.",
            lessor.renewed_total,
        ),
        counter(
            "etcd_debugging_store_expires_total",
            "Keys of the v2 API whose TTL has run out.",
            engine.member.applier.v2.stats.numbers()["expireCount"],
        ),
    ]


def range_count(engine: Engine, router: Router) -> int:
    """Count the successful Range calls plus the ranges inside transactions."""
    method = router.find(_RANGE)
    assert method is not None
    return method.handled[0] + engine.member.store.counts.ranges


def range_families(engine: Engine, router: Router) -> list[Family]:
    """Return the range counters."""
    count = range_count(engine, router)
    text = "Range reads that this member has served, including those in transactions."
    return [
        counter(f"etcd{debugging}_mvcc_range_total", text, count)
        for debugging in ("", "_debugging")
    ]


def lease_times(engine: Engine) -> Family:
    """Return the histogram of granted lease TTLs."""
    lessor = engine.member.lessor
    times = Histogram(_TTL_BOUNDS_S)
    bounded = len(_TTL_BOUNDS_S)
    times.counts = [*lessor.ttl_counts[:bounded], sum(lessor.ttl_counts[bounded:])]
    times.sum = lessor.ttl_sum_s
    return histogram("etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds.", times)


def v2_families(engine: Engine) -> list[Family]:
    """Return the counters of total and failed v2 API operations, by action."""
    numbers = engine.member.applier.v2.stats.numbers()
    reads, writes = OPERATIONS[:1], OPERATIONS[1:]

    def actions(name: str, text: str, operations: Sequence[str], outcomes: Sequence[str]) -> Family:
        samples = [
            ((_ACTIONS.get(each, each),), sum(numbers[each + outcome] for outcome in outcomes))
            for each in operations
        ]
        return counter(f"etcd_debugging_store_{name}", text, samples, by=("action",))

    return [
        actions("reads_total", _READS, reads, ("Success", "Fail")),
        actions("reads_failed_total", _READS_FAILED, reads, ("Fail",)),
        actions("writes_total", _WRITES, writes, ("Success", "Fail")),
        actions("writes_failed_total", _WRITES_FAILED, writes, ("Fail",)),
    ]
