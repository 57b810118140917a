"""The metrics registry. It uses etcd's names, so that etcd dashboards and alert rules work.

Hot paths update plain integers, and the metric families are built at scrape time. Metrics that do
not apply are omitted: the Go runtime, bbolt pages, and peer metrics if there are no peers.

Source: etcd 3.5's metric list, including names, labels and bucket bounds.
"""

from collections.abc import Callable

from petcd.base.prometheus import Family, counter, text_of
from petcd.server.metrics.process_samples import process_families

Source = Callable[[], list[Family]]


class Metrics:
    """The registry of one member."""

    def __init__(self) -> None:
        self._sources: list[Source] = []
        self._scrapes = 0

    def add(self, source: Source) -> None:
        """Register a function that returns more metric families at each scrape."""
        self._sources.append(source)

    def render(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        self._scrapes += 1
        families = [family for source in (*self._sources, process_families) for family in source()]
        scrapes = counter(
            "promhttp_metric_handler_requests_total",
            "Total number of scrapes by HTTP status code.",
            [(("200",), self._scrapes)],
            by=("code",),
        )
        return text_of([*families, scrapes])
