"""Measures the current keys of any server with paginated Range requests.

This is the fallback for etcd and for older petcd members. The v3 API does not reveal history, so
the result has only live bytes. Sizes are computed as `row_scan` computes them.
"""

from typing import Final

from petcd.api.usage.tally import LIMIT_DEFAULT, LIMIT_MAX, Greatest, Tally, as_key, bounded
from petcd.wire.kv import RangeRequest, RangeResponse
from petcd.wire.maintenance import StatusResponse
from petcd.wire.range_pages import RangePages
from petcd.wire.ranges import FROM_KEY, prefix_end
from petcd.wire.usage import Stored, UsageRequest, UsageResponse

ROW_KEY_BYTES: Final = 17
# Each page is sized for about `PAGE_BYTES`, judging by the values of the previous page.
PAGE_BYTES: Final = 1 << 20
PAGE_KEYS_MIN: Final = 2
PAGE_KEYS_MAX: Final = 5_000


class RangeWalk:
    """Send `wanted` and pass its response to `received`, until `wanted` is None."""

    def __init__(self, request: UsageRequest) -> None:
        first = RangeRequest(
            key=request.prefix or FROM_KEY,
            range_end=prefix_end(request.prefix),
            limit=PAGE_KEYS_MIN,
            serializable=True,
        )
        self._pages = RangePages(first, pins_revision=False)
        self.keys_total = 0
        self._limit = bounded(request.limit, LIMIT_DEFAULT, LIMIT_MAX)
        self._tally = Tally(request)
        self._rewritten = Greatest()

    @property
    def wanted(self) -> RangeRequest | None:
        """The request for the next page, or None after the last page."""
        return None if self._pages.is_done else self._pages.request

    @property
    def keys_read(self) -> int:
        """The number of keys that have been counted."""
        return self._tally.total.keys

    def received(self, page: RangeResponse) -> None:
        """Count a page. Each page is read at the latest revision, so no compaction interferes."""
        wanted, page_bytes = self.wanted, 0
        assert wanted is not None
        self.keys_total = self.keys_read + page.count
        for kv in page.kvs:
            size_bytes = ROW_KEY_BYTES + len(kv.encode())
            page_bytes += size_bytes
            self._tally.add(kv.key, size_bytes, True, False)
            if kv.version - 1 > self._rewritten.floor:
                self._rewritten.offer(kv.version - 1, kv.key)
        self._pages.received(page)
        if self._pages.is_done:
            return
        fitting = PAGE_BYTES * len(page.kvs) // page_bytes
        wanted.limit = max(PAGE_KEYS_MIN, min(fitting, 8 * wanted.limit, PAGE_KEYS_MAX))

    def response(self, status: StatusResponse) -> UsageResponse:
        """Return the figures of the keys that have been read, with the sizes from `status`."""
        response = self._tally.response(self._limit, 1.0)
        response.rewritten_keys = [
            as_key(Stored(name=key, keys=1, old_revisions=count))
            for count, key in self._rewritten.first(self._limit)
        ]
        response.header, response.is_live_only = status.header, True
        response.db_bytes, response.db_in_use_bytes = status.dbSize, status.dbSizeInUse
        response.quota_bytes = status.dbSizeQuota
        percent = 100 * self.keys_read // max(self.keys_total, 1)
        response.scanned_percent = 100 if self.wanted is None else min(max(percent, 1), 99)
        return response
