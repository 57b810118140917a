"""Long-poll and streaming watches of /v2/keys.

The server sends the response headers before the first event, with the index at which the watch
began. In a long poll, the first event completes the response. With stream=true, the server sends
one event per line until either side closes the connection. The server ends a slow client's stream
once more than QUEUED_BYTES_MAX bytes are queued for it (etcd's limit is 100 events). The client can
then resume with waitIndex. When the member stops, the response ends without an event and the client
retries.

A v3 write can produce several events with the same index N. etcd's clients continue at N+1 after
one event, and so do clients that have just read the directory, so no server can tell which events
such a poll still needs. The server therefore never hands out a part of a revision silently:

* A long poll whose next index has several events fails with error 401, after which etcd's clients
  read the directory again. A poll that has history to read gets its headers only after that read.
* If the headers are already sent, the poll gets an `update` of its directory at the index N-1. That
  wakes the client, and its next poll gets the error. An empty response would not do, because a
  client without waitIndex would wait again from the current index.
* A client that sends `X-Petcd-Events-Seen: K` has K events of the index before its waitIndex, and
  gets the next event. petcd's own client thus receives every event, from any member.
* A stream that the server ends within a revision has error 401 as its last line.

Many watchers may wait for one event with a large value, so the server encodes an event once for all
of them.

While authentication is enabled, the server closes a waiting watch if its user loses permission or
gets a new password.
"""

from collections.abc import Callable, Generator, Sequence

from petcd.api.v2.errors import EVENT_INDEX_CLEARED, KeysError, keys_error
from petcd.api.v2.go_json import event_json
from petcd.api.v2.keys_request import KeysRequest
from petcd.api.v2.responses import Responses
from petcd.base import steps
from petcd.core.auth import Identity
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.errors import HistoryCleared
from petcd.core.member.v2.nodes import UPDATE, Event, Node
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.mvcc.store import Store
from petcd.transport.http import Header, HttpResponder

QUEUED_BYTES_MAX = 1024 * 1024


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

    def watch(
        self, parsed: KeysRequest, respond: HttpResponder, more: Sequence[Header], who: Identity
    ) -> None:
        """Start a watch for the user `who`, whose permission has already been checked."""
        headers = self._responses.headers(self._store.revision, more)
        is_started, last_index = False, 0

        def start() -> None:
            nonlocal is_started
            if not is_started:
                is_started = True
                respond.start(200, headers)

        def deliver(event: Event | None) -> None:
            nonlocal last_index
            if watch.split_revision and not is_started:
                self._responses.fail(respond, self._several(watch.split_revision), more)
                return
            start()
            if event is not None and not (
                parsed.stream and respond.queued_bytes > QUEUED_BYTES_MAX
            ):
                last_index = event.index
                respond.write(self._json(self._access.as_watcher(watch.who, event)))
                if parsed.stream:
                    return
            elif watch.split_revision:
                before = watch.split_revision - 1
                directory = Node(parsed.path, None, True, before, 0)
                respond.write(self._json(Event(UPDATE, directory, None, before)))
            elif last_index and (event.index == last_index if event else watch.told):
                respond.write(self._several(last_index).body())
            self._watchers.remove(watch)
            respond.end()

        told = (parsed.events_seen or 0) if parsed.wait_index > 1 else 0
        since = parsed.wait_index - 1 if told else parsed.wait_index
        try:
            watch = self._watchers.add(
                parsed.path, parsed.recursive, parsed.stream, since, deliver, told
            )
        except HistoryCleared as rejection:
            self._responses.fail(respond, keys_error(rejection), more)
            return
        watch.who, watch.password_hash = who, self._access.password_hash(who)
        watch.takes_one = parsed.recursive and not parsed.stream and parsed.events_seen is None
        respond.on_close = lambda: self._watchers.remove(watch)
        if watch.takes_one and self._watchers.is_behind(watch):
            watch.on_live = start
        else:
            start()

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

    def _several(self, index: int) -> KeysError:
        cause = f"index {index} has several events; read the directory again, or use stream=true"
        return KeysError(EVENT_INDEX_CLEARED, cause, self._store.revision)

    def _json(self, event: Event) -> bytes:
        """Return an event's JSON.

        The JSON of the most recent event is cached, so all its watchers get the same bytes,
        including the same remaining TTL.
        """
        if event is not self._encoded:
            self._encoded_json = event_json(event, self._clock_ns())
            self._encoded = event
        return self._encoded_json
