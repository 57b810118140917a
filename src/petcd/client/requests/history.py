"""Reads the past changes of keys in pages, and converts them to the public `Change` type."""

from datetime import UTC, datetime, timedelta

from petcd.client.errors import invalid
from petcd.client.requests.call import Call
from petcd.client.requests.kv import shown
from petcd.client.requests.view import Text, View
from petcd.client.results import Change
from petcd.client.transactions import Get
from petcd.wire.fast.hot_client import pair_of
from petcd.wire.history import CHANGES, ChangesRequest, ChangesResponse, KeyChange
from petcd.wire.kv import KeyValue

_EPOCH = datetime.fromtimestamp(0, UTC)


class HistoryPages[V]:
    """The state of one listing.

    The caller sends the request in `call` and passes the result to `received`, until `call` is
    None. `compact_revision` and `compact_time_ms` are those of the last page. Raises TypeError or
    InvalidArgument.
    """

    def __init__(
        self, view: View[V], key: Text | None, prefix: Text | None, limit: int | None
    ) -> None:
        if (key is None) == (prefix is None):
            raise TypeError("pass either a key or prefix=...")
        if limit is not None and limit < 1:
            raise invalid(f"limit={limit!r}: must be at least 1, or None for all revisions")
        first, end = view.keys(key, prefix=prefix)
        self._view = view
        self._limit = limit
        self._request = ChangesRequest(key=first, range_end=end, limit=limit or 0)
        self._what = f"history of {shown(Get(key, prefix=prefix))}"
        self._changes: list[Change[V]] = []
        self._revisions: set[int] = set()
        self.compact_revision = self.compact_time_ms = 0
        self.call: Call[ChangesResponse] | None = self._next()

    def _next(self) -> Call[ChangesResponse]:
        return Call(CHANGES, self._request.encode(), ChangesResponse.decode, True, self._what)

    def received(self, page: ChangesResponse) -> None:
        """Keep the changes of a page, and prepare the request for the next page."""
        changes = [self._change(each) for each in page.changes]
        self._changes += changes
        self._revisions.update(each.revision for each in changes)
        self.compact_revision, self.compact_time_ms = page.compact_revision, page.compact_time_ms
        request = self._request
        request.revision, request.sub_end = page.next_revision, page.next_sub_end
        if self._limit is not None:  # The next page may continue the last revision.
            is_continued = page.next_revision in self._revisions
            request.limit = self._limit - len(self._revisions) + is_continued
        has_more = page.next_revision and (self._limit is None or request.limit > 0)
        self.call = self._next() if has_more else None

    def changes(self) -> list[Change[V]]:
        """Return the changes, newest revision first, and in key order within a revision."""
        return sorted(self._changes, key=lambda each: (-each.revision, each.kv.raw_key))

    def _change(self, change: KeyChange) -> Change[V]:
        return Change(
            self._view.kv(pair_of(change.kv or KeyValue())),
            None if change.prev_kv is None else self._view.kv(pair_of(change.prev_kv)),
            time=_EPOCH + timedelta(milliseconds=change.time_ms) if change.time_ms else None,
            user=change.user if change.is_user_known else None,
        )
