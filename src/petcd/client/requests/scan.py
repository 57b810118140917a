"""Reads a range of any size in pages, all at the same revision."""

from functools import partial

from petcd.client import methods
from petcd.client.requests.call import Call
from petcd.client.requests.kv import range_message, read_page, shown
from petcd.client.requests.view import View
from petcd.client.results import Page
from petcd.client.transactions import Get
from petcd.wire.range_pages import RangePages

PAGE_BYTES = 1 << 20
"""Target size of a page. A larger page works too, but uses more memory."""
FIRST_KEYS = 50
"""The number of keys to request in the first page. It is small because the client does not yet know
how large the values are."""
KEYS_MAX = 10_000


class Scan[V]:
    """The state of one scan.

    The caller sends the request in `call` and passes the result to `received`, until `call` is
    None.
    """

    def __init__(self, view: View[V], wanted: Get) -> None:
        self._view = view
        self._pages = RangePages(range_message(view, wanted), pins_revision=True)
        self._pages.request.limit = FIRST_KEYS
        self._what = f"scan {shown(wanted)}"
        self.call: Call[Page[V]] | None = self._next()

    def _next(self) -> Call[Page[V]]:
        request = self._pages.request.encode()
        decode, leaderless = partial(read_page, self._view), self._pages.request.serializable
        return Call(methods.RANGE, request, decode, True, self._what, leaderless)

    def received(self, page: Page[V]) -> None:
        """Prepare the request for the next page, sizing it from this page."""
        last_key = self._view.namespace + page[-1].raw_key if len(page) else None
        self._pages.advance(last_key, page.revision, has_more=page.more)
        if self._pages.is_done:
            self.call = None
            return
        page_bytes = sum(len(kv.raw_key) + len(kv.raw_value) for kv in page)
        fitting = len(page) * PAGE_BYTES // (page_bytes or 1)
        self._pages.request.limit = min(max(fitting, 1), KEYS_MAX)
        self.call = self._next()
