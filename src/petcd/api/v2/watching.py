"""Long-poll and streaming watches of /v2/keys.

The server sends the response headers immediately, with the index at which the watch began. In a
long poll, the first event completes the response. With stream=true, the server sends one event per
line until either side closes the connection. The server ends a slow client's stream once more than
QUEUED_BYTES_MAX bytes are queued for it (etcd's limit is 100 events). The client can then resume
with waitIndex. When the member stops, the response ends without an event and the client retries.

A v3 transaction can produce several events with the same index N, but a long poll returns only one
event. If the client then polls with waitIndex=N+1 on the same connection, the server first returns
the remaining events of index N, one per poll. If that poll arrives on a new connection, the server
cannot tell which events of index N the client has seen, so it skips the remaining ones.

Many watchers may wait for one event with a large value, so the server encodes an event once for all
of them.

While authentication is enabled, the server closes a waiting watch if its user loses permission or
gets a new password.
"""

from collections.abc import Callable, Generator, Sequence

from petcd.api.v2.errors import keys_error
from petcd.api.v2.go_json import event_json
from petcd.api.v2.keys_request import KeysRequest
from petcd.api.v2.responses import Responses
from petcd.base import steps
from petcd.core.auth import Identity
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.errors import HistoryCleared
from petcd.core.member.v2.nodes import Event
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.mvcc.store import Store
from petcd.transport.http import Header, HttpResponder

QUEUED_BYTES_MAX = 1024 * 1024
# After a long poll returns one of several events with the same index, the server remembers how many
# of them that connection has received. This is the maximum number of such records. The oldest is
# dropped first, which rarely matters because most clients poll again promptly.
LEFT_MAX = 1_000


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
        watch.who, watch.password_hash = who, self._access.password_hash(who)
        respond.on_close = lambda: self._watchers.remove(watch)
        respond.start(200, self._responses.headers(self._store.revision, more))

    def recheck_permissions(self) -> Generator[None]:
        """Close each watch whose user has a new password, or may no longer watch its path.

        A watch that started before authentication was enabled is checked as a request without
        credentials.
        """
        access = self._access
        for count, watch in enumerate(self._watchers.open(), 1):
            is_current = watch.password_hash == access.password_hash(watch.who)
            if not (is_current and access.may_watch_now(watch.who, watch.path, watch.recursive)):
                self._watchers.end(watch)
            if count % steps.STEP_ROWS == 0:
                yield

    def _begin(self, parsed: KeysRequest) -> tuple[int, int]:
        """Return the index at which a watch starts, and the number of events to skip at that index.

        The events to skip are those that earlier long polls on the same connection have already
        returned.
        """
        index, told = self._left.pop((parsed.peer, parsed.path, parsed.recursive), (0, 0))
        if told and parsed.wait_index == index + 1 and index > self._store.compact_revision:
            return index, told
        return parsed.wait_index, 0

    def _leave(self, parsed: KeysRequest, index: int, told: int) -> None:
        """Remember how many events at `index` were sent, so that the next poll gets the rest."""
        # The record is keyed by the client's address. Clients on a Unix socket have no address, so
        # nothing is recorded for them.
        if parsed.peer:
            self._left[parsed.peer, parsed.path, parsed.recursive] = index, told
            if len(self._left) > LEFT_MAX:
                del self._left[next(iter(self._left))]

    def _json(self, event: Event) -> bytes:
        """Return an event's JSON.

        The JSON of the most recent event is cached, so all its watchers get the same bytes,
        including the same remaining TTL.
        """
        if event is not self._encoded:
            self._encoded_json = event_json(event, self._clock_ns())
            self._encoded = event
        return self._encoded_json
