"""Drives a `WatchSession` over one stream, which is reopened whenever it breaks.

```
watcher = Watcher(channel)
watch = watcher.create(WatchCreateRequest(key=b"a"))
for update in await watcher.wait(): ...
```

| Event | Default, like etcd's Go client | With `persistent` |
| --- | --- | --- |
| The stream fails with Unavailable or Internal | Resume on the next endpoint | Likewise |
| The member has no leader | All watches end | Resume on the next endpoint |
| The token has expired | The new watch ends | Retry on a new stream |
| The stream is silent | Keep waiting | Request progress; fail over if no response comes |
| The stream fails with another error | All watches end | Likewise |

`petcd.client.blocking.watcher` is generated from this file.
"""

from __future__ import annotations

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.connection import Stream
from petcd.client.watch_session import Watch, WatchSession, WatchUpdate
from petcd.wire.codec import DecodeError
from petcd.wire.watch import WatchCreateRequest

BACKOFF_FIRST_S = 0.001
BACKOFF_GROWTH = 1.25
BACKOFF_MAX_S = 0.1
"""Exponential backoff before reopening a broken stream: the first delay, its growth factor and the
maximum delay. etcd's Go client uses these values too."""
SILENCE_S = 15.0
"""A `Watcher` created with `persistent=True` checks that its stream is alive: it sends a progress
request after this many seconds without a message."""
PROGRESS_TIMEOUT_S = 15.0
"""How long a `Watcher` waits for the response to the progress request that it sends on a silent
stream. Applies only with `persistent=True`."""
OPEN_S = 5.0
"""The time limit for one attempt to open a stream, if the `Watcher` was created with
`persistent=True`. Without this limit, `wait` would block while the cluster is unreachable, and
would not notice a call to `interrupt`."""

_AUTH_ERRORS = (e.PERMISSION_DENIED, e.INVALID_AUTH_TOKEN, e.AUTH_OLD_REVISION, e.USER_EMPTY)


class Watcher:
    """Runs watches over one gRPC stream. Only one task or thread at a time may call `wait`.
    """

    def __init__(self, channel: Channel, *, persistent: bool = False) -> None:
        self.channel = channel
        self.session = WatchSession()
        self._persistent = persistent
        self._stream: Stream | None = None
        self._home: object = None
        """The process and event loop that own the stream."""
        self._backoff_s = BACKOFF_FIRST_S
        self.fault: e.ClientError | None = None
        """The error that permanently ended the last stream."""
        self._interrupted = False
        self._heard_at = 0.0
        self._asked_at: float | None = None
        """When the pending progress request was sent, or None if none is pending."""
        self._supports_progress = False
        """Whether the server has ever responded to a progress request on this stream.

        The watcher treats an unanswered progress request as a reason to fail over only if this flag
        is true, because etcd's proxies never respond to progress requests.
        """

    def create(self, request: WatchCreateRequest) -> Watch:
        """Queue the request for a new watch."""
        return self.session.create(request)

    def request_progress(self) -> None:
        """Queue a progress request. Each watch receives the response as an update."""
        self.session.request_progress()

    async def wait(self) -> list[WatchUpdate]:
        """Wait for updates. Return an empty list if `interrupt` was called.

        With `persistent=True`, also return an empty list if a message arrives that produces no
        update for any watch.
        """
        updates: list[WatchUpdate] = []
        heard = False
        while not updates and not heard and not self._interrupted:
            stream = await self.opened()
            if stream is None or self._interrupted:
                continue
            if await stream.ready(self._silence_timeout_s()):
                updates = await self.received(stream)
                heard = self._persistent
            else:
                self._probe_after_silence(stream)
        self._interrupted = False
        return updates

    def interrupt(self) -> None:
        """Make the current or next `wait` return. Other tasks or threads may call this method."""
        self._interrupted = True
        if self._stream is not None:
            self._stream.interrupt()

    def send(self) -> None:
        """Send the session's queued requests, if a stream is open."""
        if self._stream is not None:
            for message in self.session.take():
                self._stream.send(message)

    def close(self) -> None:
        """Close the stream."""
        stream, self._stream = self._stream, None
        if stream is not None and self._home == self.channel.io.home():
            stream.cancel()

    @property
    def is_open(self) -> bool:
        """Whether a stream exists and has not been found broken."""
        return self._stream is not None

    # -- the stream --------------------------------------------------------------------------------

    async def opened(self) -> Stream | None:
        """Open the stream if necessary and send the queued requests. Return None on timeout."""
        home = self.channel.io.home()
        # A stream inherited through a fork belongs to the parent.
        if self._stream is None or self._home != home:
            self._stream, self._home = None, home
            until = self.channel.io.now() + OPEN_S if self._persistent else None
            try:
                self._stream = await self.channel.stream(
                    methods.WATCH, methods.REQUIRE_LEADER, until, shares_token=self._persistent
                )
            except e.DeadlineExceeded:
                return None
            self.session.opened()
            self.fault = None
            self._heard_at = self.channel.io.now()
            self._asked_at, self._supports_progress = None, False
        self.send()
        return self._stream

    async def received(self, stream: Stream) -> list[WatchUpdate]:
        """Process the messages that have arrived, and return their updates."""
        updates: list[WatchUpdate] = []
        try:
            while (message := stream.take()) is not None:
                updates += self._updates(stream, message)
            # Return the updates before checking whether the stream has closed. Handling a closed
            # stream includes a backoff sleep, and the updates would be lost if the task were
            # cancelled during that sleep.
            if updates:
                return updates
            if stream is self._stream and stream.ended():
                raise e.Unavailable("the server ended the watch stream")
        except DecodeError as error:
            stream.cancel()
            self._stream = None
            updates += self.session.failed(f"malformed watch response: {error}")
        except e.ClientError as error:
            updates += await self._broken(stream, error)
        return updates

    def _updates(self, stream: Stream, message: bytes) -> list[WatchUpdate]:
        self._backoff_s = BACKOFF_FIRST_S
        self._heard_at = self.channel.io.now()
        if self._asked_at is not None:
            self._asked_at, self._supports_progress = None, True
        updates = []
        for update in self.session.received(message):
            if self._has_old_token(update):
                self.session.resume(update.watch)
                self.channel.distrust_token()
                stream.cancel()
                self._stream = None
            else:
                updates.append(update)
        return updates

    def _has_old_token(self, update: WatchUpdate) -> bool:
        """Return whether a new watch may have been rejected only because of an expired token.

        A stream keeps the auth token that it was opened with, and the server checks that token
        again each time a watch is created on the stream.
        """
        if not (self._persistent and self.channel.credentials and update.message in _AUTH_ERRORS):
            return False
        return update.watch.id is None and update.watch.refusals == 1

    async def _broken(self, stream: Stream, error: e.ClientError) -> list[WatchUpdate]:
        self._stream = None
        stream.cancel()
        if self._interrupted:
            return []
        if error.message in _AUTH_ERRORS:
            self.channel.distrust_token()
        if not self._is_recoverable(error):
            self.fault = error
            return self.session.failed(str(error))
        self.channel.leave(stream.connection)
        await self.channel.io.sleep(self._backoff_s)
        self._backoff_s = min(self._backoff_s * BACKOFF_GROWTH, BACKOFF_MAX_S)
        return []

    def _is_recoverable(self, error: e.ClientError) -> bool:
        if self._persistent and error.message in (e.NO_LEADER, *_AUTH_ERRORS[1:]):
            return True
        return isinstance(error, e.Unavailable | e.Internal) and error.message != e.NO_LEADER

    # -- silence -----------------------------------------------------------------------------------

    def _silence_timeout_s(self) -> float | None:
        if not self._persistent:
            return None
        due = (
            self._heard_at + SILENCE_S
            if self._asked_at is None
            else self._asked_at + PROGRESS_TIMEOUT_S
        )
        return max(due - self.channel.io.now(), 0.0)

    def _probe_after_silence(self, stream: Stream) -> None:
        if self._interrupted:
            return
        now = self.channel.io.now()
        if self._asked_at is None:
            self._asked_at = now
            self.request_progress()
        elif self._supports_progress:
            stream.cancel()
            self.channel.leave(stream.connection)
            self._stream = None
        else:
            self._heard_at, self._asked_at = now, None
