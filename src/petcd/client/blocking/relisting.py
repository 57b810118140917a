# Generated from petcd/client/aio/relisting.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Reads all keys of a watch whose history is gone."""

from collections.abc import Callable
from math import inf

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.backoff import Backoff
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.watcher import OPEN_MIN_S, OPEN_S
from petcd.wire.kv import KeyValue, RangeRequest, RangeResponse
from petcd.wire.range_pages import RangePages
from petcd.wire.watch import WatchCreateRequest

PAGE_KEYS = 1000
"""Keys per page when a watch reads all its keys again because the history that it needs was
compacted."""
PAGE_MAX_S = 300.0


class Listing:
    """Reads all watched keys at one revision. After a timeout, `read` continues where it was."""

    def __init__(self, channel: Channel, watched: WatchCreateRequest) -> None:
        self.pairs: list[KeyValue] = []
        self._channel = channel
        self._watched = watched
        self._pages = self._first_page()
        self._backoff = Backoff(channel.io)
        self._page_s = OPEN_S
        """The time limit for a page, which doubles after each timeout."""

    @property
    def revision(self) -> int:
        """The revision of `pairs`, or 0 before the first page."""
        return self._pages.request.revision

    def _first_page(self) -> RangePages:
        key, end = self._watched.key, self._watched.range_end
        return RangePages(RangeRequest(key=key, range_end=end, limit=PAGE_KEYS), pins_revision=True)

    def read(self, until: float, wanted: Callable[[], bool]) -> bool:
        """Read the remaining pages. Return False at the deadline, or once `wanted()` is false."""
        io = self._channel.io
        while wanted():
            try:
                if self._read_page(max(until, io.now() + OPEN_MIN_S), wanted):
                    return True
            except e.Compacted:  # A compaction removed the revision being listed: start over.
                self.pairs, self._pages = [], self._first_page()
            except e.DeadlineExceeded:
                self._page_s = min(2 * self._page_s, PAGE_MAX_S)
            except e.Unavailable, e.Cancelled, e.Overloaded:
                resume_at = io.now() + self._backoff.pause_s()
                self._channel.sleep_until(min(resume_at, until), wanted)
            if io.now() >= until:
                break
        return False

    def _read_page(self, until: float, wanted: Callable[[], bool]) -> bool:
        """Read the next page, and return whether it was the last."""
        self._channel.connect(None if until == inf else until, wanted)
        page = self._pages.request
        timeout_s = min(self._page_s, until - self._channel.io.now())
        body = self._channel.unary(
            methods.RANGE, page.encode(), timeout_s, methods.REQUIRE_LEADER, repeatable=True
        )
        response = RangeResponse.decode(body)
        self.pairs += response.kvs
        self._pages.received(response)
        return self._pages.is_done
