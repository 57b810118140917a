# Generated from petcd/client/aio/watches.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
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
compacted or was replaced. Other errors follow the rules of `lifecycle`. Closing the client ends
all watches.

In the asyncio client, all watches share one gRPC stream, and one of the tasks waiting for events
reads the stream on behalf of all. In the blocking client, each watch has its own stream and
connection. If more than `KEPT_EVENTS_MAX` events of a watch are waiting to be consumed, the client
stops the server from sending more. Once the application catches up, the watch resumes after the
last event received.

A watch that a forked child inherits continues there on a new connection. A blocking watch whose
read was interrupted, by a signal handler or by a fork in another thread, starts again after the
last event that it had completely processed.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Event as Signal
from petcd.client.blocking.items import Moment, guard_block, guarded_exit, run_now
from petcd.client.blocking.lifecycle import Lifecycle, Stateful
from petcd.client.blocking.relisting import Listing
from petcd.client.blocking.watcher import Watcher
from petcd.client.durations import Duration, to_seconds
from petcd.client.history import History
from petcd.client.watch_session import Replaced, WatchUpdate
from petcd.client.watch_session import Watch as WatchState
from petcd.wire.kv import Event
from petcd.wire.watch import FilterType, WatchCreateRequest
lazy from petcd.client.blocking.lifecycle import Status

type Read[T] = Callable[[Sequence[Event]], Sequence[T]]

KEPT_EVENTS_MAX = 10_000
"""The maximum number of events that a watch buffers for the application. Beyond this number, the
client pauses the watch until the application catches up."""


class Watches:
    """Creates and tracks the watches of one client.

    Without `recovers`, a running watch raises the errors that are not transient.
    """

    def __init__(self, channel: Channel, *, recovers: bool = True) -> None:
        self._recovers = recovers
        self._channel = channel
        self._feeds: set[Feed] = set()
        """The feeds (watch streams) that have at least one active watch."""
        self._shared = Feed(channel, self._feeds) if channel.io.shares_connections else None

    def open[T](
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
        watch.what = watch._lifecycle.what = what
        watch._recovers = self._recovers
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
        self.watcher = Watcher(channel, persistent=True, on_break=self._broke)
        self.watches: dict[WatchState, Watch[Any]] = {}
        self._feeds = feeds
        self._reader: Watch[Any] | None = None
        self._waiting: dict[Watch[Any], Signal] = {}
        self._home: object = None

    def _forget_inherited_readers(self) -> None:
        """Forget the tasks and threads that were waiting in another process or event loop."""
        home = self.channel.io.home()
        if home != self._home:
            self._home, self._reader, self._waiting = home, None, {}

    def discard(self) -> None:
        """Forget the stream and its watches, whose state an interrupted read has left unknown."""
        self.watcher.close(is_damaged=True)
        self.watcher, self.watches = (
            Watcher(self.channel, persistent=True, on_break=self._broke),
            {},
        )
        self._reader = None

    def begin(self, watch: Watch[Any], request: WatchCreateRequest) -> WatchState:
        """Request a new watch from the server."""
        self._feeds.add(self)
        state = self.watcher.create(request, watch._history)
        state.on_created = partial(self._created, watch)
        self.watches[state] = watch
        self.watcher.send()
        return state

    def read_for(self, watch: Watch[Any], until: float) -> None:
        """Wait until `watch` has an update or the deadline has passed. Raises ClientError.

        While waiting, read the shared stream on behalf of all its watches. If another task or
        thread is already reading the stream, sleep until that reader wakes this one.
        """
        self._forget_inherited_readers()
        try:
            while not watch.has_update():
                if self._reader is None:
                    self._read(watch, until)
                else:
                    self._wait(watch, until)
                if self.channel.io.now() >= until:
                    return
        finally:
            self._hand_over()

    def _read(self, watch: Watch[Any], until: float) -> None:
        try:
            self._reader = watch
            if not watch.has_update():  # Another thread may just have cancelled the watch.
                self._dispatch(self.watcher.wait(until))
        except BaseException:
            if not self.channel.io.shares_connections:
                self.watcher.close(is_damaged=True)
            raise
        finally:
            self._reader = None

    def _wait(self, watch: Watch[Any], until: float) -> None:
        signal = self._waiting[watch] = self.channel.io.event()
        try:
            signal.wait(None if until == inf else until)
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

    def _created(self, watch: Watch[Any]) -> None:
        watch._created()
        self._wake(watch)

    def _broke(self, cause: str) -> None:
        for watch in list(self.watches.values()):
            watch._broke(e.Unavailable(cause).during(watch.what))
            self._wake(watch)
        if self._reader is not None and self._reader._break is not None:
            self.watcher.interrupt()  # Its recipe recovers, and must not wait for the next stream.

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
        self._forget_inherited_readers()
        is_open = self.watches.pop(state, None) is not None
        # A shared feed outlives its last watch, and its next stream must not recreate that watch.
        if is_open and (self.watches or self.channel.io.shares_connections):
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


class Watch[T](Stateful):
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
        self._is_dropped = False
        self._reading_from: int | None = None
        """While the watch reads from its feed, the first undelivered revision (0 if unknown). If
        the value is still set before the next read, the previous read was interrupted."""
        self._listing: Listing | None = None
        self._lifecycle = Lifecycle(feed.channel.io)
        self._recovers = True
        self._owner: Lifecycle | None = None
        self._break: e.ClientError | None = None
        """The failure of the stream that the watch has to raise to its owner."""
        self._requested: Moment | None = None
        """When the application asked for a watch "from now on" that has not been started yet."""
        self._history = History()

    def _status(self) -> Status:
        return self._lifecycle.status()

    def _start_now(self, timeout_s: float) -> None:
        """Start the watch if the client can block. The first read raises any error."""
        try:
            with suppress(e.ClientError):
                run_now(self.start, timeout_s)
                self._requested = None if self._has_started() else Moment()
        except BaseException:
            self.cancel()
            raise

    def _serve(self, owner: Lifecycle) -> None:
        """Leave recovery to a recipe that has just read the keys: raise every error, and also when
        the stream breaks. The recipe then reads the keys again, so the watch needs no summary."""
        self._owner = owner
        self._history = History(self._request.start_revision - 1, summarizes=False)

    @property
    def cancelled(self) -> bool:
        """Whether the watch has been cancelled, its `with` block left or its client closed."""
        return self._is_cancelled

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
        guard_block(self, self._feed.channel.io, self._cancel)
        try:
            self.start()
        except BaseException:
            self.cancel()
            raise
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.cancel()

    def _cancel(self) -> None:
        self.cancel()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if not self._wait_for_event(inf):
            raise StopIteration
        return self._ready.popleft()

    def start(self, timeout: Duration | None = None) -> bool:
        """Wait until the server has created the watch, as entering its `with` block does.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the watch has started, `False` if it was cancelled or the timeout expired.

        Raises:
            Compacted: The history that the watch needs has been compacted.
            PermissionDenied: The user cannot read the keys.
        """
        self._requested = None
        if not self._ready:
            self._advance(self._until(timeout), for_creation=True)
        return not self._is_cancelled and (bool(self._ready) or self._has_started())

    def next(self, timeout: Duration | None = None) -> T | None:
        """Wait for the next event. A timeout does not cancel the watch, and loses no event.

        Args:
            timeout: Seconds to wait. 0 returns an event only if it has already arrived, and `None`
                waits forever.

        Returns:
            The event, or `None` if the timeout expired or the watch is cancelled.

        Raises:
            Compacted: The history that the watch needs has been compacted.
            PermissionDenied: The user cannot read the keys.

        Example:
            ```python
            with client.watch("config/color") as watch:
                event = watch.next(timeout=0.1)
                print("no change" if event is None else event.value)
            ```
        """
        return self._ready.popleft() if self._wait_for_event(self._until(timeout)) else None

    def _until(self, timeout: Duration | None) -> float:
        return inf if timeout is None else self._feed.channel.io.now() + to_seconds(timeout)

    def _has_started(self) -> bool:
        return bool(self._events) or (self._state is not None and self._state.id is not None)

    def _wait_for_event(self, until: float) -> bool:
        """Return True once `_ready` has an event, or False after a timeout or a cancellation."""
        if self._requested is not None and self._requested.has_passed and not self._is_cancelled:
            raise RuntimeError(
                f"{self.what} was not started when it was created, so it may have missed changes; "
                "enter it as a context manager or call start() first, or pass revision="
            )
        self._requested = None
        while not self._ready and not self._is_cancelled:
            if not self._has_started() and not self.revision:
                self._advance(until, for_creation=True)
            if not self._ready:
                self._advance(until, for_creation=False)
            if self._feed.channel.io.now() >= until:
                break
        return bool(self._ready) and not self._is_cancelled

    def _advance(self, until: float, *, for_creation: bool) -> None:
        """Read from the feed until there is an update, and process the update."""
        if self._lifecycle.error is not None and not self._lifecycle.back_off(until):
            return
        if self._reading_from is not None and not self._feed.channel.io.shares_connections:
            self._feed.discard()
            self._request.start_revision = self._reading_from
            self._state, self._events, self._end, self._is_paused = None, [], None, False
        revision = self.revision
        self._reading_from = revision + 1 if revision else self._request.start_revision
        try:
            self._is_entering = for_creation
            self._wait_for_update(until)
            if self._events and not for_creation:
                self._convert()
            elif not self._events and not self._is_cancelled:
                if self._break is not None:
                    raise self._break
                if self._end is not None:
                    self._ended(self._end, until)
        except e.ClientError as error:
            if not self._is_cancelled:  # Closing the client also cancels its watches.
                self._reading_from = None
                self._failed(error.during(self.what))
        self._reading_from = None

    def _failed(self, error: e.ClientError) -> None:
        """Prepare the next attempt, or raise `error`."""
        is_retried = self._owner is None and (self._recovers or e.is_transient(error))
        if isinstance(error, e.Compacted) or not is_retried:
            self._lifecycle.close(error)
            raise error
        try:
            self._lifecycle.failed(error)
        finally:  # `_start_now` does not raise a rejection, so `error` must show it.
            self._lifecycle.error = error
        if self._end is not None and not self._end.compact_revision:
            self._request.start_revision = self._end.watch.next_revision
            self._state, self._is_dropped = self._feed.begin(self, self._request), False
            self._end, self._is_paused = None, False

    def _convert(self) -> None:
        events = self._events
        ready, before = deque(self._read(events)), [_before(event) for event in events]
        if self._is_paused and self._state is not None:
            self._is_paused = False
            self._feed.resume(self._state)
        self._events, self._before, self._ready, self._reading_from = [], before, ready, None

    def cancel(self) -> None:
        """Cancel the watch and stop its iterator. Other tasks or threads may call this method."""
        self._is_cancelled = True
        self._lifecycle.close()
        state = self._state
        if state is not None and not self._is_dropped:
            self._feed.drop(self, state)
            self._is_dropped = True

    # -- called by the feed ------------------------------------------------------------------------

    def _created(self) -> None:
        if self._break is None:
            (self._owner or self._lifecycle).running()

    def _broke(self, error: e.ClientError) -> None:
        if self._owner is None:
            self._lifecycle.report(error)
        else:
            self._break = error

    def has_update(self) -> bool:
        """Return whether this watch's consumer can continue without another read from the stream.

        This is the case if events are buffered, if the watch has ended or was cancelled, or if the
        consumer is waiting for the server to create the watch and the server has done so.
        """
        if self._events or self._end is not None or self._is_cancelled:
            return True
        if self._break is not None:
            return True
        if (check := self._feed.watcher.session.check) is not None and check.watch is self._state:
            return False
        return self._is_entering and self._state is not None and self._state.id is not None

    def take(self, update: WatchUpdate) -> None:
        """Buffer an update from the server, and pause the watch if the buffer is full."""
        if self._break is not None:
            return
        self._events += update.events or ()
        if update.canceled:
            self._end = update
        elif len(self._events) > KEPT_EVENTS_MAX and not self._is_paused:
            self._is_paused = True
            self._feed.pause(update.watch)

    # -- starting and ending -----------------------------------------------------------------------

    def _wait_for_update(self, until: float) -> None:
        if self._state is None and not self._is_cancelled:
            self._state, self._is_dropped = self._feed.begin(self, self._request), False
            if self._is_cancelled:  # Another thread cancelled the watch during `begin`.
                self.cancel()
        self._feed.read_for(self, until)

    def _ended(self, end: WatchUpdate, until: float) -> None:
        """Handle `end`, the update with which the server cancelled the watch.

        If the cause was a compaction and the watch has a `reset` function, read all watched keys
        and restart the watch after that read. Otherwise raise the cause as an error.
        """
        if not end.compact_revision:
            raise self._feed.watcher.fault or cancel_error(end.message)
        if isinstance(end, Replaced) and self._owner is not None:
            raise e.Unavailable(end.reason)
        if self._reset is None:
            compacted = e.Compacted(end.reason)
            compacted.revision = end.compact_revision
            raise compacted
        listing = self._listing = self._listing or Listing(self._feed.channel, self._request)
        if not listing.read(until, lambda: not self._is_cancelled) or self._is_cancelled:
            return
        ready = deque([self._reset(listing.revision)])
        if FilterType.NOPUT not in self._request.filters:
            ready.extend(self._read([Event(kv=pair) for pair in listing.pairs]))
        before = [self.revision] * len(ready)
        self._request.start_revision = listing.revision + 1
        self._history = History(listing.revision, summarizes=self._owner is None)
        self._end = self._listing = None
        self._state, self._is_dropped = self._feed.begin(self, self._request), False
        self._before, self._ready, self._reading_from = before, ready, None


def _before(event: Event) -> int:
    return event.kv.mod_revision - 1 if event.kv is not None else 0


def cancel_error(reason: str) -> e.ClientError:
    """Convert the server's cancel reason to an exception."""
    if reason == e.PERMISSION_DENIED:
        return e.PermissionDenied(reason)
    if reason in e.STALE_TOKEN:
        return e.Unauthenticated(reason)
    return e.Cancelled(reason or "the server ended the watch")
