"""Groups a member's sampled requests for `petcd top`, and merges the reports of all members.

Rows are ranked by their load: the number of requests plus the number of KiB transferred. A client
that lists large ranges therefore ranks as high as a client that sends many small requests.
"""

from collections.abc import Generator, Iterable
from typing import Final

from petcd.api.usage.tally import DEPTH_MAX, LIMIT_MAX, bounded, prefix_of
from petcd.base import steps
from petcd.transport.call_meter import Sample
from petcd.wire.usage import SlowRequest, TopRequest, TopResponse, Traffic

WINDOW_S: Final = 5
SLOW_WINDOW_S: Final = 60
DEPTH_DEFAULT: Final = 2
# The lists of a TopResponse, each with the field of `Traffic` that the list is grouped by.
LISTS: Final = {
    "clients": "client",
    "connections": "client",
    "users": "user",
    "prefixes": "prefix",
    "methods": "method",
}
_NAMES: Final = ("client", "user", "prefix", "method")
_COUNTS: Final = ("requests", "writes", "received_bytes", "sent_bytes")

Name = str | bytes


def load_of(row: Traffic) -> float:
    """Return the number by which rows are ranked."""
    return row.requests + (row.received_bytes + row.sent_bytes) / 1024


def group_of(key: bytes, request: TopRequest) -> bytes:
    """Return the prefix that `key` is counted under. A key without a prefix stands for itself."""
    depth = bounded(request.depth, DEPTH_DEFAULT, DEPTH_MAX)
    return prefix_of(key, len(request.prefix), request.separator or b"/", depth)[0] or key


class _Row:
    """The weighted sums of one row, and the load of each of its values in the other columns."""

    def __init__(self) -> None:
        self.counts = [0.0] * len(_COUNTS)
        self.load = 0.0
        self._loads: dict[tuple[Name, ...], float] = {}

    def add(self, names: tuple[Name, ...], counts: list[float]) -> None:
        load = counts[0] + (counts[2] + counts[3]) / 1024
        self.counts = [old + new for old, new in zip(self.counts, counts, strict=True)]
        self.load += load
        self._loads[names] = self._loads.get(names, 0.0) + load

    def message_steps(self) -> Generator[None, None, Traffic]:
        row = Traffic()
        for name, value in zip(_COUNTS, self.counts, strict=True):
            setattr(row, name, round(value))
        for column, field in enumerate(_NAMES):
            loads: dict[Name, float] = {}
            for count, (names, load) in enumerate(self._loads.items(), 1):
                loads[names[column]] = loads.get(names[column], 0.0) + load
                if count % (10 * steps.STEP_REQUESTS) == 0:
                    yield
            if loads:
                setattr(row, field, max(loads, key=loads.__getitem__))
        yield
        return row


def traffic_steps(
    samples: Iterable[Sample], request: TopRequest, now_s: float
) -> Generator[None, None, TopResponse]:
    """Return the lists of a member's last `WINDOW_S`, with up to `LIMIT_MAX` rows each."""
    response, total = TopResponse(window_ms=1000 * WINDOW_S), _Row()
    tables: dict[str, dict[Name, _Row]] = {name: {} for name in LISTS}
    for count, sample in enumerate(_visible(samples, request, now_s - WINDOW_S), 1):
        weight, prefix = sample.weight, group_of(sample.key, request)
        requests = weight * sample.requests
        sizes = [weight * sample.received_bytes, weight * sample.sent_bytes]
        counts = [requests, requests if sample.is_write else 0.0, *sizes]
        response.is_sampled |= weight != 1.0
        total.add(("", "", b"", ""), counts)
        host = sample.client.rpartition(":")[0]
        groups: tuple[Name, ...] = (host, sample.client, sample.user, prefix, sample.method)
        for (name, table), group in zip(tables.items(), groups, strict=True):
            if group or name != "prefixes":
                client = sample.client if name == "connections" else host
                row = table.get(group) or table.setdefault(group, _Row())
                row.add((client, sample.user, prefix, sample.method), counts)
        if count % steps.STEP_REQUESTS == 0:
            yield
    response.total = yield from total.message_steps()
    for name, table in tables.items():
        response.is_truncated |= len(table) > LIMIT_MAX
        for row in sorted(table.values(), key=lambda row: -row.load)[:LIMIT_MAX]:
            getattr(response, name).append((yield from row.message_steps()))
    return response


def slow_requests(slow: Iterable[Sample], request: TopRequest, now_s: float) -> list[SlowRequest]:
    """Return the slow requests of a member's last `SLOW_WINDOW_S`."""
    return [
        SlowRequest(
            client=sample.client,
            user=sample.user,
            key=sample.key,
            method=sample.method,
            took_ms=round(1000 * sample.took_s),
            age_ms=round(1000 * (now_s - sample.at_s)),
        )
        for sample in _visible(slow, request, now_s - SLOW_WINDOW_S)
    ]


def _visible(samples: Iterable[Sample], request: TopRequest, since_s: float) -> list[Sample]:
    user, prefix = request.only_user, request.prefix
    return [
        each
        for each in samples
        if each.at_s > since_s and (not user or each.user == user) and each.key.startswith(prefix)
    ]


def merge_steps(reports: list[TopResponse], limit: int) -> Generator[None, None, TopResponse]:
    """Add up the reports of several members, and keep the first `limit` rows of each list."""
    merged = TopResponse(window_ms=1000 * WINDOW_S, total=Traffic())
    for report in reports:
        assert merged.total is not None
        _add(merged.total, report.total or Traffic())
        merged.slow_requests += report.slow_requests
        merged.lagging_watchers += report.lagging_watchers
        merged.is_sampled |= report.is_sampled
        merged.is_truncated |= report.is_truncated
    for name, field in LISTS.items():
        rows: dict[Name, Traffic] = {}
        # The busiest member's row comes first, and supplies the values of the other columns.
        parts = [row for report in reports for row in getattr(report, name)]
        for row in sorted(parts, key=load_of, reverse=True):
            first = rows.setdefault(getattr(row, field), row)
            if first is not row:
                _add(first, row)
        setattr(merged, name, sorted(rows.values(), key=load_of, reverse=True))
        yield
    merged.slow_requests.sort(key=lambda each: -each.took_ms)
    merged.lagging_watchers.sort(key=lambda each: (-each.revisions_behind, -each.unsent_bytes))
    for name in (*LISTS, "slow_requests", "lagging_watchers"):
        merged.is_truncated |= len(getattr(merged, name)) > limit
        del getattr(merged, name)[limit:]
    return merged


def _add(row: Traffic, more: Traffic) -> None:
    for name in _COUNTS:
        setattr(row, name, getattr(row, name) + getattr(more, name))
