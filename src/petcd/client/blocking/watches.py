# Generated from petcd/client/aio/watches.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Watches as iterators of events, with no gaps and no duplicates.

```
watches = Watches(channel)
with watches.open(WatchCreateRequest(key=b"a"), read) as events:
    for event in events: ...
watches.close()
```

The `read` argument of `open` is a function that converts the server's protobuf events to the events
that the application sees. A watch resumes after its last delivered event when a connection breaks,
a member fails or an auth token expires. A watch raises an exception if the history it needs is
compacted or the user cannot read its keys. Closing the client ends all watches.

In the asyncio client, all watches share one gRPC stream, and one of the tasks waiting for events
reads the stream on behalf of all. In the blocking client, each watch has its own stream and
connection. If more than `KEPT_EVENTS_MAX` events of a watch are waiting to be consumed, the client
stops the server from sending more. Once the application catches up, the watch resumes after the
last event received.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Event as Signal
from petcd.client.blocking.watcher import Watcher
from petcd.client.watch_session import Watch as WatchState
from petcd.client.watch_session import WatchUpdate
from petcd.wire.kv import Event, KeyValue, RangeRequest, RangeResponse
from petcd.wire.watch import FilterType, WatchCreateRequest

T = TypeVar("T")
Read = Callable[[Sequence[Event]], Sequence[T]]

KEPT_EVENTS_MAX = 10_000
"""The maximum number of events that a watch buffers for the application. Beyond this number, the
client pauses the watch until the application catches up."""
PAGE_KEYS = 1000
"""Keys per page when a watch reads all its keys again because the history that it needs was
compacted."""


class Watches:
    """Creates and tracks the watches of one client."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._feeds: set[Feed] = set()
        """The feeds (watch streams) that have at least one active watch."""
        self._shared = Feed(channel, self._feeds) if channel.io.shares_connections else None

    def open(
        self,
        request: WatchCreateRequest,
        read: Read[T],
        reset: Callable[[int], T] | None = None,
        what: str = "",
    ) -> Watch[T]:
        """Create a watch, which starts when it is entered or first iterated.

        If a `reset` function is given, the watch does not fail when the history it needs is
        compacted. Instead it delivers the event `reset(revision)`, which tells the consumer to
        discard its state. It then delivers a put for every watched key that exists at `revision`,
        and continues with later events. `what` describes the watch in error messages.
        """
        watch = Watch(self._shared or Feed(self._channel, self._feeds), request, read, reset)
        watch.what = what
        return watch

    def close(self) -> None:
        """Cancel all watches, which stops their iterators."""
        for feed in list(self._feeds):
            for watch in list(feed.watches.values()):
                watch.cancel()


class Feed:
    """One watch stream and the watches on it.

    One waiting task or thread at a time reads the stream on behalf of all these watches.
    """

    def __init__(self, channel: Channel, feeds: set[Feed]) -> None:
        self.channel = channel
        self.watcher = Watcher(channel, persistent=True)
        self.watches: dict[WatchState, Watch[Any]] = {}
        self._feeds = feeds
        self._reader: Watch[Any] | None = None
        self._waiting: dict[Watch[Any], Signal] = {}

    def begin(self, watch: Watch[Any], request: WatchCreateRequest) -> WatchState:
        """Request a new watch from the server."""
        self._feeds.add(self)
        state = self.watcher.create(request)
        self.watches[state] = watch
        self.watcher.send()
        return state

    def read_for(self, watch: Watch[Any]) -> None:
        """Wait until `watch` has an update. Raises ClientError.

        While waiting, read the shared stream on behalf of all its watches. If another task or
        thread is already reading the stream, sleep until that reader wakes this one.
        """
        try:
            while not watch.has_update():
                if self._reader is None:
                    self._reader = watch
                    try:
                        self._dispatch(self.watcher.wait())
                    finally:
                        self._reader = None
                else:
                    self._wait(watch)
        finally:
            self._hand_over()

    def _wait(self, watch: Watch[Any]) -> None:
        signal = self._waiting[watch] = self.channel.io.event()
        try:
            signal.wait()
        finally:
            self._waiting.pop(watch, None)

    def _dispatch(self, updates: list[WatchUpdate]) -> None:
        for update in updates:
            watch = self.watches.get(update.watch)
            if watch is not None:
                watch.take(update)
                self._wake(watch)
            if update.watch.ended:
                self.watches.pop(update.watch, None)

    def _wake(self, watch: Watch[Any]) -> None:
        signal = self._waiting.pop(watch, None)
        if signal is not None:
            signal.set()

    def _hand_over(self) -> None:
        """Wake the next waiting consumer so that it takes over reading the stream.

        Close the stream instead if no watch is left. Do nothing while a consumer is still reading.
        """
        if self._reader is not None:
            return
        if not self.watches:
            self._end()
        elif self._waiting:
            self._wake(next(iter(self._waiting)))

    def pause(self, state: WatchState) -> None:
        """Stop the server from sending events for a watch until it is resumed."""
        self.watcher.session.pause(state)

    def resume(self, state: WatchState) -> None:
        """Resume a paused watch."""
        self.watcher.session.resume(state)
        self.watcher.send()

    def drop(self, watch: Watch[Any], state: WatchState) -> None:
        """Remove a watch. Another task or thread may be reading from the stream at this moment."""
        is_open = self.watches.pop(state, None) is not None
        if is_open and self.watches:
            self.watcher.session.cancel(state)
            self.watcher.send()
        if self._reader is watch:
            self.watcher.interrupt()
        elif not self.watches:
            self._end()
        self._wake(watch)

    def _end(self) -> None:
        self._feeds.discard(self)
        self.watcher.close()


class Watch(Generic[T]):
    """An iterator over the events of a watch, returned by `client.watch`.

    Entering the watch as a context manager waits until the server has created it, so no later
    change is missed. Leaving the block cancels the watch. Only one task or thread may iterate at a
    time, but any may call `cancel`.
    """

    def __init__(
        self,
        feed: Feed,
        request: WatchCreateRequest,
        read: Read[T],
        reset: Callable[[int], T] | None,
    ) -> None:
        self.what = ""
        self._feed = feed
        self._request = request
        self._read = read
        self._reset = reset
        self._state: WatchState | None = None
        self._events: list[Event] = []
        """Protobuf events received from the server that have not yet been converted to the events
        that the application sees."""
        self._ready: deque[T] = deque()
        self._before: list[int] = []
        """The values that the `revision` property returns while the events in `_ready` are
        delivered, one value per event. Each value is the latest revision that has been delivered
        completely at the moment just before that event is delivered."""
        self._end: WatchUpdate | None = None
        self._is_paused = False
        self._is_entering = False
        self._is_cancelled = False

    @property
    def revision(self) -> int:
        """The revision up to which all events have been delivered, or 0 before the watch starts.

        To continue in a new watch, start it at `revision + 1`.
        """
        if self._ready:
            return self._before[-len(self._ready)]
        if self._events:
            return _before(self._events[0])
        return max(self._state.next_revision - 1, 0) if self._state is not None else 0

    def __enter__(self) -> Self:
        """Wait until the server has created the watch, so that every later change is delivered."""
        self._is_entering = True
        try:
            self._wait_for_update()
            if self._end is not None and not self._events:
                self._ended(self._end)
        except BaseException as error:
            self.cancel()
            if isinstance(error, e.ClientError):
                error.during(self.what)
            raise
        finally:
            self._is_entering = False
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.cancel()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        while not self._is_cancelled:
            if self._ready:
                return self._ready.popleft()
            try:
                self._refill()
            except e.ClientError as error:
                if self._is_cancelled:  # Closing the client also cancels its watches.
                    break
                error.during(self.what)
                raise
        raise StopIteration

    def _refill(self) -> None:
        self._wait_for_update()
        events, self._events = self._events, []
        self._before = [_before(event) for event in events]
        self._ready.extend(self._read(events))
        if self._is_paused and self._state is not None:
            self._is_paused = False
            self._feed.resume(self._state)
        if self._end is not None and not self._ready:
            self._ended(self._end)

    def cancel(self) -> None:
        """Cancel the watch and stop its iterator. Other tasks or threads may call this method."""
        if not self._is_cancelled:
            self._is_cancelled = True
            if self._state is not None:
                self._feed.drop(self, self._state)

    # -- called by the feed ------------------------------------------------------------------------

    def has_update(self) -> bool:
        """Return whether this watch's consumer can continue without another read from the stream.

        This is the case if events are buffered, if the watch has ended or was cancelled, or if the
        consumer is waiting for the server to create the watch and the server has done so.
        """
        if self._events or self._end is not None or self._is_cancelled:
            return True
        return self._is_entering and self._state is not None and self._state.id is not None

    def take(self, update: WatchUpdate) -> None:
        """Buffer an update from the server, and pause the watch if the buffer is full."""
        self._events += update.events or ()
        if update.canceled:
            self._end = update
        elif len(self._events) > KEPT_EVENTS_MAX and not self._is_paused:
            self._is_paused = True
            self._feed.pause(update.watch)

    # -- starting and ending -----------------------------------------------------------------------

    def _wait_for_update(self) -> None:
        if self._state is None and not self._is_cancelled:
            self._state = self._feed.begin(self, self._request)
        self._feed.read_for(self)

    def _ended(self, end: WatchUpdate) -> None:
        """Handle `end`, the update with which the server cancelled the watch.

        If the cause was a compaction and the watch has a `reset` function, read all watched keys
        and restart the watch after that read. Otherwise raise the cause as an error.
        """
        if not end.compact_revision:
            raise self._feed.watcher.fault or _error_of(end.message)
        if self._reset is None:
            compacted = e.Compacted(e.COMPACTED)
            compacted.revision = end.compact_revision
            raise compacted
        pairs, revision = self._relist()
        if self._is_cancelled:  # Cancelled while reading the keys: do not start a new watch.
            return
        self._before = [self.revision] * (1 + len(pairs))
        self._ready.append(self._reset(revision))
        if FilterType.NOPUT not in self._request.filters:
            self._ready.extend(self._read([Event(kv=pair) for pair in pairs]))
        self._request.start_revision = revision + 1
        self._end = None
        self._state = self._feed.begin(self, self._request)

    def _relist(self) -> tuple[list[KeyValue], int]:
        """Read all watched keys. Return them with the revision at which they were read."""
        pairs: list[KeyValue] = []
        page = RangeRequest(
            key=self._request.key, range_end=self._request.range_end, limit=PAGE_KEYS
        )
        while True:
            try:
                body = self._feed.channel.unary(
                    methods.RANGE, page.encode(), None, methods.REQUIRE_LEADER, repeatable=True
                )
            except e.Compacted:  # A compaction removed the revision being listed: start over.
                pairs, page.key, page.revision = [], self._request.key, 0
                continue
            response = RangeResponse.decode(body)
            pairs += response.kvs
            if not page.revision and response.header is not None:
                page.revision = response.header.revision
            if not response.more or not response.kvs:
                return pairs, page.revision
            page.key = response.kvs[-1].key + b"\0"


def _before(event: Event) -> int:
    return event.kv.mod_revision - 1 if event.kv is not None else 0


def _error_of(reason: str) -> e.ClientError:
    """Convert the server's cancel reason to an exception."""
    if reason == e.PERMISSION_DENIED:
        return e.PermissionDenied(reason)
    if reason in (e.INVALID_AUTH_TOKEN, e.AUTH_OLD_REVISION, e.USER_EMPTY):
        return e.Unauthenticated(reason)
    return e.Cancelled(reason or "the server ended the watch")
