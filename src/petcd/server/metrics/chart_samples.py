"""Samples a member's counters at a fixed interval, for the charts of the web console.

A sample describes the interval since the previous sample. `console.samples` stores and serves the
samples.
"""

from collections.abc import Iterable
from typing import NamedTuple

from petcd.api.console.samples import INTERVAL_S, Samples
from petcd.base.prometheus import Histogram
from petcd.server.engine import Engine
from petcd.server.metrics.store_samples import range_count
from petcd.server.peers.rafthttp.counters import NetworkCounters
from petcd.server.process.loop_and_clocks import Loop
from petcd.transport.router import Router
from petcd.wire.console import Sample


class _Durations(NamedTuple):
    """How many durations were observed since the member started, and their sum."""

    number: int
    sum_s: float

    @classmethod
    def of(cls, histograms: Iterable[Histogram]) -> _Durations:
        parts = [(sum(one.counts), one.sum) for one in histograms]
        return cls(sum(number for number, _ in parts), sum(sum_s for _, sum_s in parts))

    def mean_us(self, before: _Durations) -> int:
        """Return the mean of the durations observed since `before`, or 0 if there were none."""
        number = self.number - before.number
        return max(1, round((self.sum_s - before.sum_s) / number * 1e6)) if number else 0


class _Totals(NamedTuple):
    time_ms: int
    writes: int
    reads: int
    wal_syncs: _Durations
    round_trips: _Durations


def start_sampling(
    samples: Samples, engine: Engine, peers: NetworkCounters, router: Router, loop: Loop
) -> None:
    """Add a sample to `samples` every `INTERVAL_S`, until the loop ends."""

    def totals() -> _Totals:
        counts = engine.member.store.counts
        return _Totals(
            time_ms=round(loop.time() * 1000),
            writes=counts.puts + counts.deletes,
            reads=range_count(engine, router),
            wal_syncs=_Durations.of([engine.replication.wal_writer.sync_durations_s]),
            round_trips=_Durations.of(peers.round_trips()),
        )

    def take_sample(before: _Totals) -> None:
        now = totals()
        sample = Sample(
            time_ms=now.time_ms,
            span_ms=now.time_ms - before.time_ms,
            writes=max(0, now.writes - before.writes),
            reads=max(0, now.reads - before.reads),
            wal_sync_us=now.wal_syncs.mean_us(before.wal_syncs),
            round_trip_us=now.round_trips.mean_us(before.round_trips),
            db_bytes=engine.storage.maintenance.in_use_bytes(),
            watchers=engine.watches.hub.watcher_count,
        )
        samples.add(sample)
        loop.call_later(INTERVAL_S, take_sample, now)

    loop.call_later(INTERVAL_S, take_sample, totals())
