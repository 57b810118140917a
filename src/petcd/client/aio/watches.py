"""Watches for programs: iterators over what happens to keys, without gaps and repetitions.

```
watches = Watches(channel)
async with watches.open(WatchCreateRequest(key=b"a"), read) as events:
    async for event in events: ...
watches.close()
```

`read` makes the program's events of the messages'.  A watch resumes behind the last event that it
has delivered, whatever happens to connections, members and tokens.  It ends with an exception: when
the history it needs is compacted, when it may not see the keys, or when the client is closed.

Where calls share a connection all watches share a stream, and whoever waits for an event reads for
the others; else each has a stream and a connection of its own.  A watch whose events are not taken
is paused at the server, and goes on from there later.

`petcd.client.blocking.watches` is generated from this file.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.io import Event as Signal
from petcd.client.aio.watcher import Watcher
from petcd.client.watch_session import Watch as WatchState
from petcd.client.watch_session import WatchUpdate
from petcd.wire.kv import Event, KeyValue, RangeRequest, RangeResponse
from petcd.wire.watch import FilterType, WatchCreateRequest

T = TypeVar("T")
Read = Callable[[Sequence[Event]], Sequence[T]]

KEPT_EVENTS_MAX = 10_000
"""Events that wait for a program before its watch is paused."""
PAGE_KEYS = 1000
"""Keys of a page when all are read again."""


class Watches:
    """The watches of one client."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._feeds: set[Feed] = set()
        """Those with watches."""
        self._shared = Feed(channel, self._feeds) if channel.io.shares_connections else None

    def open(
        self,
        request: WatchCreateRequest,
        read: Read[T],
        reset: Callable[[int], T] | None = None,
        what: str = "",
    ) -> Watch[T]:
        """A watch, which begins when it is entered or first waited for.

        With `reset` it outlives compactions: it delivers `reset(revision)`, which tells to forget
        all keys, then those that there are, as if each had just been put, and goes on.  Errors say
        `what` was tried.
        """
        watch = Watch(self._shared or Feed(self._channel, self._feeds), request, read, reset)
        watch.what = what
        return watch

    def close(self) -> None:
        """End all watches: their iterators stop."""
        for feed in list(self._feeds):
            for watch in list(feed.watches.values()):
                watch.cancel()


class Feed:
    """A stream and the watches on it.  Whoever waits for an event reads for all."""

    def __init__(self, channel: Channel, feeds: set[Feed]) -> None:
        self.channel = channel
        self.watcher = Watcher(channel, persistent=True)
        self.watches: dict[WatchState, Watch[Any]] = {}
        self._feeds = feeds
        self._reader: Watch[Any] | None = None
        self._waiting: dict[Watch[Any], Signal] = {}

    def begin(self, watch: Watch[Any], request: WatchCreateRequest) -> WatchState:
        """Ask the server for a watch."""
        self._feeds.add(self)
        state = self.watcher.create(request)
        self.watches[state] = watch
        self.watcher.send()
        return state

    async def read_for(self, watch: Watch[Any]) -> None:
        """Read until there is something for a watch.  Raises ClientError."""
        try:
            while not watch.has_update():
                if self._reader is None:
                    self._reader = watch
                    try:
                        self._dispatch(await self.watcher.wait())
                    finally:
                        self._reader = None
                else:
                    await self._wait(watch)
        finally:
            self._hand_over()

    async def _wait(self, watch: Watch[Any]) -> None:
        signal = self._waiting[watch] = self.channel.io.event()
        try:
            await signal.wait()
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
        """Let the next one read that waits; without any watch the stream is given up."""
        if self._reader is not None:
            return
        if not self.watches:
            self._end()
        elif self._waiting:
            self._wake(next(iter(self._waiting)))

    def pause(self, state: WatchState) -> None:
        """Have no more sent for a watch until it is resumed."""
        self.watcher.session.pause(state)

    def resume(self, state: WatchState) -> None:
        """Go on with a watch that was paused."""
        self.watcher.session.resume(state)
        self.watcher.send()

    def drop(self, watch: Watch[Any], state: WatchState) -> None:
        """A watch is over.  Another task may be reading, and another thread that reads for it."""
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
    """An iterator of events.  One task or thread iterates; any may `cancel`."""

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
        """What has come and was not read yet."""
        self._ready: deque[T] = deque()
        self._before: list[int] = []
        """For each that was made ready, the revision that was complete before it."""
        self._end: WatchUpdate | None = None
        self._is_paused = False
        self._is_entering = False
        self._is_cancelled = False

    @property
    def revision(self) -> int:
        """All changes up to this revision were delivered; 0 before the watch has begun. Another
        watch that begins with the next one goes on from here."""
        if self._ready:
            return self._before[-len(self._ready)]
        if self._events:
            return _before(self._events[0])
        return max(self._state.next_revision - 1, 0) if self._state is not None else 0

    async def __aenter__(self) -> Self:
        """Wait until the server watches: what happens from then on will come."""
        self._is_entering = True
        try:
            await self._wait_for_update()
            if self._end is not None and not self._events:
                await self._ended(self._end)
        except BaseException as error:
            self.cancel()
            if isinstance(error, e.ClientError):
                error.during(self.what)
            raise
        finally:
            self._is_entering = False
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.cancel()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._is_cancelled:
            if self._ready:
                return self._ready.popleft()
            try:
                await self._refill()
            except e.ClientError as error:
                if self._is_cancelled:  # with its client, perhaps
                    break
                error.during(self.what)
                raise
        raise StopAsyncIteration

    async def _refill(self) -> None:
        await self._wait_for_update()
        events, self._events = self._events, []
        self._before = [_before(event) for event in events]
        self._ready.extend(self._read(events))
        if self._is_paused and self._state is not None:
            self._is_paused = False
            self._feed.resume(self._state)
        if self._end is not None and not self._ready:
            await self._ended(self._end)

    def cancel(self) -> None:
        """End the watch: whoever iterates stops."""
        if not self._is_cancelled:
            self._is_cancelled = True
            if self._state is not None:
                self._feed.drop(self, self._state)

    # -- for the feed ------------------------------------------------------------------------------

    def has_update(self) -> bool:
        """Whether there is something to be done before reading on."""
        if self._events or self._end is not None or self._is_cancelled:
            return True
        return self._is_entering and self._state is not None and self._state.id is not None

    def take(self, update: WatchUpdate) -> None:
        """What came for this watch."""
        self._events += update.events or ()
        if update.canceled:
            self._end = update
        elif len(self._events) > KEPT_EVENTS_MAX and not self._is_paused:
            self._is_paused = True
            self._feed.pause(update.watch)

    # -- the end -----------------------------------------------------------------------------------

    async def _wait_for_update(self) -> None:
        if self._state is None and not self._is_cancelled:
            self._state = self._feed.begin(self, self._request)
        await self._feed.read_for(self)

    async def _ended(self, end: WatchUpdate) -> None:
        """Begin anew behind a compaction, or raise why it is over."""
        if not end.compact_revision:
            raise self._feed.watcher.fault or _error_of(end.message)
        if self._reset is None:
            compacted = e.Compacted(e.COMPACTED)
            compacted.revision = end.compact_revision
            raise compacted
        pairs, revision = await self._relist()
        if self._is_cancelled:  # meanwhile: nobody would end another one
            return
        self._before = [self.revision] * (1 + len(pairs))
        self._ready.append(self._reset(revision))
        if FilterType.NOPUT not in self._request.filters:
            self._ready.extend(self._read([Event(kv=pair) for pair in pairs]))
        self._request.start_revision = revision + 1
        self._end = None
        self._state = self._feed.begin(self, self._request)

    async def _relist(self) -> tuple[list[KeyValue], int]:
        """All keys of the watch, and the revision at which they were so."""
        pairs: list[KeyValue] = []
        page = RangeRequest(
            key=self._request.key, range_end=self._request.range_end, limit=PAGE_KEYS
        )
        while True:
            try:
                body = await self._feed.channel.unary(
                    methods.RANGE, page.encode(), None, methods.REQUIRE_LEADER, repeatable=True
                )
            except e.Compacted:  # while it was read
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
    """What a member's reason to end a watch means."""
    if reason == e.PERMISSION_DENIED:
        return e.PermissionDenied(reason)
    if reason in (e.INVALID_AUTH_TOKEN, e.AUTH_OLD_REVISION, e.USER_EMPTY):
        return e.Unauthenticated(reason)
    return e.Cancelled(reason or "the server ended the watch")
