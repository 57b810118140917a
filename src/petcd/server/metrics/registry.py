"""The metrics registry. It uses etcd's names, so that etcd dashboards and alert rules work.

Hot paths update plain integers, and the metric families are built at scrape time. Metrics that do
not apply are omitted: the Go runtime, bbolt pages, and peer metrics if there are no peers.

Source: etcd 3.5's metric list, including names, help texts, labels and bucket bounds.
"""

from collections.abc import Callable, Iterator

from petcd.base.prometheus import Family, Histogram, text_of
from petcd.server.metrics.process_samples import process_families

Sample = tuple[str, str, Callable[[], float]]
Source = Callable[[], list[Family]]


def doubling(first: float, count: int) -> list[float]:
    """Return `count` exponential bucket bounds, starting at `first` and doubling."""
    return [first * 2**n for n in range(count)]


_SYNCS_S = doubling(0.001, 14)


class Durations:
    """A histogram without labels; `observe` costs less than a microsecond."""

    def __init__(self, *, name: str, text: str, bounds: list[float]) -> None:
        self._name = name
        self._text = text
        self.histogram = Histogram(bounds)
        self.observe = self.histogram.observe

    def family(self) -> Family:
        """Return the histogram as a metric family."""
        return Family(self._name, self._text, "histogram", (), [((), self.histogram)])


class Metrics:
    """The registry of one member."""

    def __init__(self, *, gauges: list[Sample], counters: list[Sample]) -> None:
        """Each item of `gauges` and `counters` is (name, help text, value function)."""
        self._gauges = gauges
        self._counters = counters
        self._sources: list[Source] = []
        self._scrapes = 0
        self.wal_fsync = Durations(
            name="etcd_disk_wal_fsync_duration_seconds",
            text="The latency distributions of fsync called by WAL.",
            bounds=_SYNCS_S,
        )
        self.wal_write = Durations(
            name="etcd_disk_wal_write_duration_seconds",
            text="The latency distributions of write called by WAL.",
            bounds=_SYNCS_S,
        )
        self.backend_commit = Durations(
            name="etcd_disk_backend_commit_duration_seconds",
            text="The latency distributions of commit called by backend.",
            bounds=_SYNCS_S,
        )
        self.defrag = Durations(
            name="etcd_disk_backend_defrag_duration_seconds",
            text="The latency distribution of backend defragmentation.",
            bounds=doubling(0.1, 13),
        )
        self.export = Durations(
            name="etcd_disk_backend_snapshot_duration_seconds",
            text="The latency distribution of backend snapshots.",
            bounds=doubling(0.01, 17),
        )
        self.hash = Durations(
            name="etcd_mvcc_hash_duration_seconds",
            text="The latency distribution of storage hash operation.",
            bounds=doubling(0.01, 15),
        )
        self.hash_kv = Durations(
            name="etcd_mvcc_hash_rev_duration_seconds",
            text="The latency distribution of storage hash by revision operation.",
            bounds=doubling(0.01, 15),
        )
        self.compaction_pause_ms = Durations(
            name="etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
            text="Bucketed histogram of db compaction pause duration.",
            bounds=doubling(1, 13),
        )
        self.compaction_ms = Durations(
            name="etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
            text="Bucketed histogram of db compaction total duration.",
            bounds=doubling(100, 14),
        )
        self.snap_save = Durations(
            name="etcd_debugging_snap_save_total_duration_seconds",
            text="The total latency distributions of save called by snapshot.",
            bounds=_SYNCS_S,
        )
        self.snap_fsync = Durations(
            name="etcd_snap_fsync_duration_seconds",
            text="The latency distributions of fsync called by snap.",
            bounds=_SYNCS_S,
        )
        self.loop_delay = Durations(
            name="petcd_loop_delay_seconds",
            text="The distribution of event loop delay, sampled once per heartbeat interval.",
            bounds=_SYNCS_S,
        )

    def add(self, source: Source) -> None:
        """Register a function that returns more metric families at each scrape."""
        self._sources.append(source)

    def render(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        self._scrapes += 1
        return text_of(self._families())

    def _families(self) -> Iterator[Family]:
        for kind, samples in (("gauge", self._gauges), ("counter", self._counters)):
            for name, text, value in samples:
                yield Family(name, text, kind, (), [((), value())])
        for durations in vars(self).values():
            if isinstance(durations, Durations):
                yield durations.family()
        for source in self._sources:
            yield from source()
        yield from process_families()
        yield Family(
            "promhttp_metric_handler_requests_total",
            "Total number of scrapes by HTTP status code.",
            "counter",
            ("code",),
            [(("200",), self._scrapes)],
        )
