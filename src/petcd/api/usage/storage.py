"""petcd.Usage/Usage: the keys and bytes of this member's store, by prefix.

A call scans the store for up to `RESPONSE_S`, and then responds with an estimate. The scan
continues in the background, and later calls with the same question share it. A scan that was slow
is reused for a while, so that a console which polls cannot keep the member busy. A small store
is scanned completely on every call, because only a busy machine can make that scan slow.

The method reads only local state, so it also works without quorum.
"""

from collections import deque
from collections.abc import Generator
from typing import Final

from petcd.api.service_host import Host
from petcd.api.usage.requests import Handler
from petcd.api.usage.row_scan import RowScan
from petcd.api.usage.tally import LIMIT_DEFAULT, LIMIT_MAX, bounded
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import unary_handler
from petcd.base.buckets import Buckets
from petcd.core.auth import Identity
from petcd.wire.usage import UsageRequest, UsageResponse

RESPONSE_S: Final = 0.5
# A scan that took longer than `RESPONSE_S` is reused for this multiple of its duration.
REUSE_FACTOR: Final = 10
SCANS_MAX: Final = 4
RATE_WINDOW_S: Final = 60

# The prefix, separator and depth of a request, and the user whose view is restricted.
Question = tuple[bytes, bytes, int, Identity | None]


class _Measurement:
    """A scan, with the times that belong to it."""

    def __init__(self, scan: RowScan, *, started_s: float, window_s: float) -> None:
        self.scan = scan
        self.started_s = started_s
        self.window_s = window_s
        self.took_s = 0.0


class StorageUsage:
    """Serves the Usage method. Call `tick` once per second."""

    def __init__(self, host: Host, backend: Buckets) -> None:
        self._host = host
        self._store = host.member.store
        self._backend = backend
        self.handler = unary_handler(
            host.tasks, bytes, Handler(host, UsageRequest, self._steps).serve
        )
        self._slow: dict[Question, _Measurement] = {}  # oldest first
        self._background = host.scheduler.job("usage", self._continue)
        self._revisions: deque[tuple[float, int]] = deque(maxlen=RATE_WINDOW_S)

    def tick(self) -> None:
        """Record the current revision, and drop a scan that is too old to reuse."""
        self._revisions.append((self._host.monotonic_s(), self._store.revision))
        for question, measurement in self._slow.items():
            if not self._is_usable(measurement):
                del self._slow[question]
                return  # freeing a scan takes up to a millisecond

    def _is_usable(self, measurement: _Measurement) -> bool:
        if not measurement.scan.is_finished:
            return True
        age_s = self._host.monotonic_s() - measurement.started_s
        is_compacted = measurement.scan.compact_revision != self._store.compact_revision
        return age_s < REUSE_FACTOR * measurement.took_s and not is_compacted

    def _steps(
        self, request: UsageRequest, who: Identity | None
    ) -> Generator[None, None, UsageResponse]:
        host = self._host
        question = (request.prefix, request.separator, request.depth, who)
        measurement = None if request.exact else self._slow.get(question)
        if measurement is None or not self._is_usable(measurement):
            measurement = self._begin(request, who)
        scan, until_s = measurement.scan, host.monotonic_s() + RESPONSE_S
        while self._advance(measurement):
            if not (request.exact or scan.is_small or host.monotonic_s() < until_s):
                break
            yield
        if not scan.is_small and (measurement.took_s > RESPONSE_S or not scan.is_finished):
            self._keep(question, measurement)
        limit = bounded(request.limit, LIMIT_DEFAULT, LIMIT_MAX)
        response = yield from measurement.scan.response_steps(limit)
        response.header = header_message(host, measurement.scan.revision)
        response.db_bytes = host.maintenance.file_bytes()
        response.db_in_use_bytes = host.maintenance.in_use_bytes()
        response.quota_bytes = host.quota_bytes
        response.window_ms = round(1000 * measurement.window_s)
        response.age_ms = round(1000 * (host.monotonic_s() - measurement.started_s))
        response.is_restricted = who is not None
        return response

    def _begin(self, request: UsageRequest, who: Identity | None) -> _Measurement:
        store, now_s = self._store, self._host.monotonic_s()
        # Writes are counted from their rows, so the window must not reach into compacted history.
        marks = (mark for mark in self._revisions if mark[1] >= store.compact_revision)
        since_s, since = next(marks, (now_s, store.revision))
        users = self._host.member.applier.users
        may_read = None if who is None else users.permissions(*who).may_read
        scan = RowScan(store, self._backend, request, recent_after=since, may_read=may_read)
        return _Measurement(scan, started_s=now_s, window_s=now_s - since_s)

    def _advance(self, measurement: _Measurement) -> bool:
        if measurement.scan.is_finished:
            return False
        has_more = measurement.scan.step()
        measurement.took_s = self._host.monotonic_s() - measurement.started_s
        return has_more

    def _keep(self, question: Question, measurement: _Measurement) -> None:
        self._slow.pop(question, None)
        self._slow[question] = measurement
        if len(self._slow) > SCANS_MAX:
            del self._slow[next(iter(self._slow))]
        self._background.start()

    def _continue(self) -> bool:
        """Advance the unfinished scan that was requested last."""
        for question, measurement in reversed(self._slow.items()):
            if not measurement.scan.is_finished:
                try:
                    self._advance(measurement)
                except Exception:
                    del self._slow[question]  # the next request starts a new scan
                    raise
                return True
        return False
