"""The metrics registry. It uses etcd's names, so that etcd dashboards and alert rules work.

Hot paths update plain integers, and the metric families are built at scrape time. Metrics that do
not apply are omitted: the Go runtime, bbolt pages, and peer metrics if there are no peers.

Source: etcd 3.5's metric list, including names, help texts, labels and bucket bounds.
"""

from collections.abc import Callable, Iterator

from petcd.base.prometheus import Family, text_of
from petcd.server.metrics.process_samples import process_families

Sample = tuple[str, str, Callable[[], float]]
Source = Callable[[], list[Family]]


class Metrics:
    """The registry of one member."""

    def __init__(self, *, gauges: list[Sample], counters: list[Sample]) -> None:
        """Each item of `gauges` and `counters` is (name, help text, value function)."""
        self._gauges = gauges
        self._counters = counters
        self._sources: list[Source] = []
        self._scrapes = 0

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
