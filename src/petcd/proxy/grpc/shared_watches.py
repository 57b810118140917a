"""Coalesces the watches of many clients into a few watches on a member.

```
  client A  watch 0 ---.
  client B  watch 0 ----+-- MemberWatch 1 --.
  client B  watch 1 ------- MemberWatch 2 ---+--> one stream to a member
```

Each client watch starts as a separate watch on the member, so the client's "created" response
carries the member's actual revision or error. Once that watch has caught up with another watch that
has the same key range and options, the two are merged into one watch on the member. A watch that
replays history therefore never delays watches that wait for new events.

Invariants:

* A client watch receives every event once and in order. Its `position` is the next revision to
  deliver, and older events are filtered out.
* The stream to the member may be lost at any time. After reconnecting, possibly to another member,
  the proxy recreates every watch from its position (see `SharedWatches.opened`).
* Members respond to create requests in the order in which they were sent.
* If a watch starts at a future revision, the member ignores progress requests for the whole stream.
  The proxy therefore recreates such a watch at the current revision, and discards the events before
  the client's `position`.

`reconnecting_stream` handles the connection to the member, and `watch_clients` handles the clients'
streams.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from petcd.proxy.grpc.rewriting import Rewriting
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event
from petcd.wire.varint import svarint
from petcd.wire.watch import (
    EncodedWatchResponse,
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
)

NO_WATCH_ID = -1
_WATCH_ID_TAG = b"\x10"


class Selection(NamedTuple):
    """The key range and options that determine which events a watch receives. Watches with equal
    selections can be merged."""

    key: bytes
    range_end: bytes
    filters: frozenset[int]
    prev_kv: bool


class ClientWatch(Protocol):
    """A client's watch. Only `SharedWatches` modifies `position` and `source`."""

    selection: Selection
    position: int
    """The next revision to deliver; 0 until the member has reported its current revision."""
    is_created: bool
    """Whether the client has received the "created" response."""
    wants_progress: bool
    source: MemberWatch | None

    def created(self, response: EncodedWatchResponse) -> bool:
        """Handle the member's confirmation that the watch was created.

        If this method returns False, the caller removes the watch.
        """
        ...

    def refused(self, response: EncodedWatchResponse) -> None:
        """Handle the member's rejection of a new watch."""
        ...

    def take(self, response: SharedResponse) -> None:
        """Deliver events or a progress notification. This call may remove watches."""
        ...

    def ended(self, response: EncodedWatchResponse) -> None:
        """Handle the member's cancellation of the watch, or its refusal to recreate the watch."""
        ...


class SharedResponse:
    """A watch response that is sent to several client watches. Everything except the watch ID is
    encoded only once."""

    __slots__ = ("_head", "_tail", "message")

    def __init__(self, message: EncodedWatchResponse) -> None:
        self.message = message
        header = EncodedWatchResponse(header=message.header).encode()
        message.watch_id = 0
        self._head, self._tail = header, message.encode()[len(header) :]

    def encoded(self, watch_id: int) -> bytes:
        """Return the encoded response with the given watch ID."""
        if not watch_id:
            return self._head + self._tail
        return b"".join((self._head, _WATCH_ID_TAG, svarint(watch_id), self._tail))

    def fragments(self, bytes_max: int) -> list[SharedResponse]:
        """Split the response into fragments below `bytes_max`. A single event is never split."""
        if len(self._tail) < bytes_max or len(self.message.events) < 2:
            return [self]
        pieces, size = [EncodedWatchResponse(header=self.message.header)], 0
        for event in self.message.events:
            event_bytes = len(event)
            if size and size + event_bytes >= bytes_max:
                pieces[-1].fragment = True
                pieces.append(EncodedWatchResponse(header=self.message.header))
                size = 0
            pieces[-1].events.append(event)
            size += event_bytes
        return [SharedResponse(piece) for piece in pieces]


class MemberWatch:
    """A watch that the proxy has created on a member, on behalf of one or more client watches.

    `position` is the next revision expected from the member, or 0 to start at the current revision.
    `is_caught_up` is True once the watch is known to have caught up with the current revision.
    """

    __slots__ = ("clients", "is_caught_up", "is_created", "position", "selection", "watch_id")

    def __init__(self, watch_id: int, selection: Selection, position: int) -> None:
        self.watch_id = watch_id
        self.selection = selection
        self.position = position
        self.is_created = False
        self.is_caught_up = False
        self.clients: dict[ClientWatch, None] = {}
        """The client watches that this watch serves, in the order in which they were attached."""


class SharedWatches:
    """The watches on one stream to a member. `send` writes a request to that stream."""

    def __init__(self, send: Callable[[bytes], None], rewriting: Rewriting | None) -> None:
        self.header: ResponseHeader | None = None
        """The header of the member's latest response."""
        self.joined_events = 0
        """The number of responses that the member did not have to send because watches were
        coalesced."""
        self._send = send
        self._rewriting = rewriting
        self._last_id = 0
        self._watches: dict[int, MemberWatch] = {}
        self._by_selection: dict[Selection, list[MemberWatch]] = {}
        self._creating: deque[tuple[MemberWatch, int]] = deque()
        """The watches whose create requests the member has not answered yet, each with the
        requested start revision."""
        self._progress_callbacks: dict[Callable[[ResponseHeader], None], None] = {}
        self._is_open = False

    def __len__(self) -> int:
        """Return the number of watches on the member."""
        return len(self._watches)

    def joined(self) -> int:
        """Return how many additional watches the member would currently have without coalescing."""
        return sum([len(watch.clients) - 1 for watch in self._watches.values()])

    # -- requests from clients ---------------------------------------------------------------------

    def add(self, client: ClientWatch) -> None:
        """Start delivering events to a client watch, from the revision `client.position`."""
        watch = self._new(client.selection, client.position)
        self._attach(client, watch)
        if self._is_open:
            self._create(watch, watch.position)

    def _new(self, selection: Selection, position: int) -> MemberWatch:
        self._last_id += 1
        watch = self._watches[self._last_id] = MemberWatch(self._last_id, selection, position)
        self._by_selection.setdefault(selection, []).append(watch)
        return watch

    def remove(self, client: ClientWatch) -> None:
        """Stop delivering events to a client watch."""
        watch, client.source = client.source, None
        if watch is not None:
            client.position = max(client.position, watch.position)
            del watch.clients[client]
            if not watch.clients:
                self._cancel(watch)

    def request_progress(self, callback: Callable[[ResponseHeader], None]) -> None:
        """Request a progress notification, and pass its header to `callback`.

        The member ignores the request while it still has events to send. `callback` then stays
        registered until the member answers a later request. `callback` is called once, even if it
        was registered several times.
        """
        self._progress_callbacks[callback] = None
        self._request(WatchRequest(progress_request=WatchProgressRequest()))

    def cancel_progress(self, callback: Callable[[ResponseHeader], None]) -> None:
        """Unregister a callback that was passed to `request_progress`."""
        self._progress_callbacks.pop(callback, None)

    # -- events from the member's stream -----------------------------------------------------------

    def opened(self) -> None:
        """Recreate every watch on a newly opened stream."""
        self._is_open = True
        self._creating.clear()
        for watch in self._watches.values():
            # Skip ahead to the lowest revision that any of this watch's clients still needs,
            # because older revisions may have been compacted.
            first = min([client.position for client in watch.clients])
            watch.position = max(watch.position, first)
            self._create(watch, watch.position)

    def lost(self) -> None:
        """Stop sending requests until the stream is reopened."""
        self._is_open = False

    def received(self, message: bytes) -> None:
        """Handle a response from the member. Raises DecodeError."""
        if self._rewriting is not None:
            message = self._rewriting.response(message)
        response = EncodedWatchResponse.decode(message)
        self.header = response.header
        if response.created:
            self._created(*self._creating.popleft(), response)
            return
        if response.watch_id == NO_WATCH_ID:
            callbacks, self._progress_callbacks = self._progress_callbacks, {}
            for callback in callbacks:
                callback(response.header or ResponseHeader())
            return
        watch = self._watches.get(response.watch_id)
        if watch is None:
            return  # The watch has been cancelled in the meantime.
        if response.canceled:
            self._ended(watch, response)
        else:
            self._deliver(watch, response)
            self._join(watch.selection)

    def _created(self, watch: MemberWatch, start: int, response: EncodedWatchResponse) -> None:
        if not watch.clients:
            return  # The watch has been cancelled in the meantime.
        if response.canceled:
            self._forget(watch)
            for client in list(watch.clients):
                client.source = None
                (client.ended if client.is_created else client.refused)(response)
            return
        now = revision_of(response)
        watch.is_created = True
        watch.is_caught_up = not watch.position or watch.position > now
        watch.position = watch.position or now + 1
        for client in list(watch.clients):
            client.position = max(client.position, watch.position)
            if not client.is_created and not client.created(response):
                self.remove(client)
        self._join(watch.selection)
        if watch.clients and start > now:
            self._recreate(watch, 0)
        # The client asked for a future start revision, so the proxy created the member's watch at
        # the current revision instead. Meanwhile the cluster has reached the requested revision,
        # `watch.position`. Recreate the watch from that revision, so that no event is missed.
        elif watch.clients and not start and watch.position <= now:
            self._recreate(watch, watch.position)

    def _recreate(self, watch: MemberWatch, start: int) -> None:
        """Replace a watch on the member with a new watch that starts at revision `start`, or at the
        current revision if `start` is 0."""
        again = self._new(watch.selection, watch.position)
        self._move(watch, again)
        self._create(again, start)

    def _move(self, watch: MemberWatch, target: MemberWatch) -> None:
        for client in watch.clients:
            client.position = max(client.position, watch.position)
            self._attach(client, target)
        watch.clients.clear()
        self._cancel(watch)

    def _deliver(self, watch: MemberWatch, response: EncodedWatchResponse) -> None:
        """Deliver events or a progress notification to the client watches that need them."""
        events = response.events
        now = revision_of(response)
        first, last = now + 1, now
        if events:
            first = revision_of_event(events[0])
            last = revision_of_event(events[-1]) if len(events) > 1 else first
        watch.position = max(watch.position, last + 1)
        watch.is_caught_up = watch.is_caught_up or last >= now
        # Select all recipients first: a delivery can fill a client's send buffer, which removes all
        # of that client's watches.
        level = [client for client in watch.clients if client.position <= first]
        ahead = [client for client in watch.clients if first < client.position <= last]
        if not events:
            level = [client for client in level if client.wants_progress]
        later = [(client, later_events(response, client.position)) for client in ahead]
        self.joined_events += max(len(level) + len(ahead) - 1, 0)
        shared = SharedResponse(response)
        for client in level:
            client.take(shared)
        for client, rest in later:
            client.take(SharedResponse(rest))

    def _ended(self, watch: MemberWatch, response: EncodedWatchResponse) -> None:
        self._forget(watch)
        for client in list(watch.clients):
            client.source = None
            client.ended(response)

    # -- merging -----------------------------------------------------------------------------------

    def _join(self, selection: Selection) -> None:
        """Among the watches on the member that have the key range and options of `selection`, merge
        those that have caught up with the current revision into one watch."""
        alike = self._by_selection.get(selection, ())
        if len(alike) < 2:
            return
        level = [watch for watch in alike if watch.is_created and watch.is_caught_up]
        if not level:
            return
        target = min(level, key=lambda watch: watch.position)
        for watch in list(alike):
            if watch is not target and watch.is_created and watch.position >= target.position:
                self._move(watch, target)

    @staticmethod
    def _attach(client: ClientWatch, watch: MemberWatch) -> None:
        client.source = watch
        watch.clients[client] = None

    # -- requests --------------------------------------------------------------------------------

    def _create(self, watch: MemberWatch, start: int) -> None:
        watch.is_created = watch.is_caught_up = False
        self._creating.append((watch, start))
        selection = watch.selection
        create = WatchCreateRequest(
            key=selection.key,
            range_end=selection.range_end,
            start_revision=start,
            progress_notify=True,
            filters=sorted(selection.filters),
            prev_kv=selection.prev_kv,
            watch_id=watch.watch_id,
        )
        self._request(WatchRequest(create_request=create))

    def _cancel(self, watch: MemberWatch) -> None:
        self._forget(watch)
        self._request(WatchRequest(cancel_request=WatchCancelRequest(watch_id=watch.watch_id)))

    def _forget(self, watch: MemberWatch) -> None:
        del self._watches[watch.watch_id]
        alike = self._by_selection[watch.selection]
        alike.remove(watch)
        if not alike:
            del self._by_selection[watch.selection]

    def _request(self, request: WatchRequest) -> None:
        if self._is_open:
            message = request.encode()
            self._send(message if self._rewriting is None else self._rewriting.request(message))


def revision_of(response: EncodedWatchResponse) -> int:
    """Return the store revision in a response's header, or 0 if there is no header."""
    return 0 if response.header is None else response.header.revision


def revision_of_event(event: bytes) -> int:
    """Return the revision at which an encoded event happened."""
    kv = Event.decode(event).kv
    assert kv is not None, event
    return kv.mod_revision


def later_events(response: EncodedWatchResponse, position: int) -> EncodedWatchResponse:
    """Return a copy of the response without the events before revision `position`."""
    first = bisect_left(response.events, position, key=revision_of_event)
    return EncodedWatchResponse(header=response.header, events=response.events[first:])
