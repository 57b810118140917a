"""Long-poll and streaming watches of /v2/keys.

The response headers are sent immediately, with the index at which the watch began. The first event
completes the response. With stream=true, events are sent one per line until either side closes the
connection. A slow client's stream is closed once QUEUED_BYTES_MAX are queued (etcd's limit is 100
events), and the client resumes with waitIndex. When the member stops, the response ends without an
event and the client retries.

A v3 transaction can produce several events with the same index, but a long poll returns only one
event. If the client requests the next index on the same connection, it first receives the remaining
events. On a new connection, the server cannot tell whether the client has seen them all, so the
remaining events are skipped.

Many watchers may wait for one event with a large value, so they share its encoded bytes.

While authentication is enabled, a waiting watch is closed if its user loses permission.
"""

from collections.abc import Callable, Generator, Sequence

from petcd.api.v2.errors import keys_error
from petcd.api.v2.go_json import event_json
from petcd.api.v2.keys_request import KeysRequest
from petcd.api.v2.responses import Responses
from petcd.auth import Identity
from petcd.member.v2.access import V2Access
from petcd.member.v2.errors import HistoryCleared
from petcd.member.v2.nodes import Event
from petcd.member.v2.watch import V2Watchers
from petcd.mvcc.store import Store
from petcd.transport.http import Header, HttpResponder

QUEUED_BYTES_MAX = 1024 * 1024
# The maximum number of connections for which the server remembers that an index has undelivered
# events. Most clients poll again promptly.
LEFT_MAX = 1_000
# Watches checked per time slice after users or roles have changed.
WATCHES_PER_SLICE = 250


class Watching:
    """Handles requests with wait=true."""

    def __init__(
        self,
        *,
        watchers: V2Watchers,
        store: Store,
        responses: Responses,
        clock_ns: Callable[[], int],
        access: V2Access,
    ) -> None:
        self._access = access
        self._watchers = watchers
        self._store = store
        self._responses = responses
        self._clock_ns = clock_ns
        self._encoded: Event | None = None  # the most recently encoded event
        self._encoded_json = b""
        # (connection, path, recursive) -> (index, number of its events already delivered)
        self._left: dict[tuple[str, bytes, bool], tuple[int, int]] = {}

    def watch(
        self, parsed: KeysRequest, respond: HttpResponder, more: Sequence[Header], who: Identity
    ) -> None:
        """Start a watch for the user `who`, whose permission has already been checked."""

        def deliver(event: Event | None) -> None:
            if event is None:
                respond.end()
                return
            respond.write(self._json(self._access.as_watcher(watch.who, event)))
            if not parsed.stream:
                if watch.told:
                    self._leave(parsed, event.index, watch.told)
                respond.end()
            elif respond.queued_bytes > QUEUED_BYTES_MAX:
                self._watchers.remove(watch)
                respond.end()

        since, told = self._begin(parsed)
        try:
            watch = self._watchers.add(
                parsed.path, parsed.recursive, parsed.stream, since, deliver, told
            )
        except HistoryCleared as rejection:
            self._responses.fail(respond, keys_error(rejection), more)
            return
        watch.who = who
        respond.on_close = lambda: self._watchers.remove(watch)
        respond.start(200, self._responses.headers(self._store.revision, more))

    def recheck_permissions(self) -> Generator[None, None, None]:
        """Close the watches that are no longer permitted.

        A watch that started before authentication was enabled is treated as anonymous.
        """
        for count, watch in enumerate(self._watchers.open(), 1):
            if not self._access.may_watch_now(watch.who, watch.path, watch.recursive):
                self._watchers.end(watch)
            if count % WATCHES_PER_SLICE == 0:
                yield

    def _begin(self, parsed: KeysRequest) -> tuple[int, int]:
        """Return the start index, and how many events at that index the client already has."""
        index, told = self._left.pop((parsed.peer, parsed.path, parsed.recursive), (0, 0))
        if told and parsed.wait_index == index + 1 and index > self._store.compact_revision:
            return index, told
        return parsed.wait_index, 0

    def _leave(self, parsed: KeysRequest, index: int, told: int) -> None:
        """Remember how many events at `index` were sent, so that the next poll gets the rest."""
        if parsed.peer:  # Unix socket clients have no address to identify them
            self._left[parsed.peer, parsed.path, parsed.recursive] = index, told
            if len(self._left) > LEFT_MAX:
                del self._left[next(iter(self._left))]

    def _json(self, event: Event) -> bytes:
        """Return an event's JSON. It is encoded once, TTLs included, and shared by all watchers."""
        if event is not self._encoded:
            self._encoded_json = event_json(event, self._clock_ns())
            self._encoded = event
        return self._encoded_json
