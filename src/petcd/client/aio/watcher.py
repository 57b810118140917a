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
| The token has expired | The new watch ends | Log in, and retry on a new stream |
| The stream is silent | Keep waiting | Request progress; fail over if no response comes |
| The server cancels the stream | All watches end | Resume on the next endpoint |
| A response exceeds a size limit | Its watch or all watches end | Resume with fragments |
| The stream fails with another error | All watches end | Likewise |

`petcd.client.blocking.watcher` is generated from this file.
"""

from collections.abc import Callable

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.connection import Stream
from petcd.client.backoff import Backoff
from petcd.client.history import History
from petcd.client.watch_session import Watch, WatchSession, WatchUpdate
from petcd.wire.codec import DecodeError
from petcd.wire.kv import RangeResponse
from petcd.wire.watch import WatchCreateRequest

SILENCE_S = 15.0
"""A `Watcher` created with `persistent=True` checks that its stream is alive: it sends a progress
request after this many seconds without a message."""
PROGRESS_TIMEOUT_S = 15.0
"""How long a `Watcher` waits for the response to the progress request that it sends on a silent
stream. Applies only with `persistent=True`."""
OPEN_S = 5.0
"""If a `Watcher` with `persistent=True` has never had a stream, and the TLS or protocol settings
still prevent a connection after this many seconds, `wait` raises that error."""
OPEN_MIN_S = 0.25
"""The least time that `wait` allows for opening a stream, even beyond its deadline. Without this
minimum, an application that polls with a short timeout could never reconnect."""
CHECK_MAX_S = 30.0
"""The time limit of a history check's read doubles after each timeout, up to this limit."""
INFINITE_S = float("inf")

_AUTH_ERRORS = (e.PERMISSION_DENIED, *e.STALE_TOKEN)


class Watcher:
    """Runs watches over one gRPC stream. Only one task or thread at a time may call `wait`.

    `on_break` is called with the cause when a stream breaks and is going to be reopened, and after
    each failed attempt to open one. It may call `interrupt`.
    """

    def __init__(
        self,
        channel: Channel,
        *,
        persistent: bool = False,
        on_break: Callable[[str], None] = lambda cause: None,
    ) -> None:
        self._on_break = on_break
        self.channel = channel
        self.session = WatchSession(may_fragment=persistent)
        self._persistent = persistent
        self._stream: Stream | None = None
        self._home: object = None
        """The process and event loop that own the stream."""
        self._logins = 0
        """The channel's number of logins when the stream was opened, which identifies its token."""
        self._has_connected = False
        self._backoff = Backoff(channel.io)
        self._reopen_at = -INFINITE_S
        self.fault: e.ClientError | None = None
        """The error that permanently ended the last stream."""
        self._interrupted = False
        self._check_s = OPEN_MIN_S
        """The least time that the next read of a history check may take."""
        self._heard_at = 0.0
        self._asked_at: float | None = None
        """When the pending progress request was sent, or None if none is pending."""
        self._supports_progress = False
        """Whether the server has ever responded to a progress request on this stream.

        The watcher treats an unanswered progress request as a reason to fail over only if this flag
        is true, because etcd's proxies never respond to progress requests.
        """

    def create(self, request: WatchCreateRequest, history: History | None = None) -> Watch:
        """Queue the request for a new watch, which continues `history`."""
        return self.session.create(request, history)

    def request_progress(self) -> None:
        """Queue a progress request. Each watch receives the response as an update."""
        self.session.request_progress()

    async def wait(self, until: float = INFINITE_S) -> list[WatchUpdate]:
        """Wait for updates. Return an empty list at the deadline or if `interrupt` was called.

        With `persistent=True`, also return an empty list if a message arrives that produces no
        update for any watch.
        """
        io = self.channel.io
        updates: list[WatchUpdate] = []
        is_done = False
        while not updates and not is_done and not self._interrupted:
            stream = await self.opened(until)
            if stream is not None and self.session.check is not None:
                updates = await self.check_history(until)
                is_done = self._persistent
            elif stream is not None and not self._interrupted:
                due = min(self._silence_due(), until)
                if await stream.ready(None if due == INFINITE_S else max(due - io.now(), 0.0)):
                    updates = self.received(stream)
                    is_done = self._persistent
                elif io.now() >= self._silence_due():
                    self._probe_after_silence(stream)
            is_done = is_done or io.now() >= until
        self._interrupted = False
        return updates

    async def check_history(self, until: float = INFINITE_S) -> list[WatchUpdate]:
        """Make one attempt at the next read of the session's pending check. Raises ClientClosed."""
        check, channel = self.session.check, self.channel
        assert check is not None
        outcome: RangeResponse | e.ClientError
        timeout_s = max(min(until - channel.io.now(), OPEN_S), self._check_s)

        def wanted() -> bool:
            return self.session.check is check and not self._interrupted

        try:
            await channel.connect(channel.io.now() + timeout_s, wanted)
            request = check.request.encode()
            body = await channel.unary(
                methods.RANGE, request, timeout_s, methods.REQUIRE_LEADER, repeatable=True
            )
            outcome = RangeResponse.decode(body)
        except DecodeError as error:
            outcome = e.Internal(f"malformed range response: {error}")
        except e.ClientClosed:
            raise
        except e.ClientError as error:
            if isinstance(error, e.DeadlineExceeded) and not error.unprocessed:
                self._check_s = min(2 * timeout_s, CHECK_MAX_S)
            if isinstance(error, e.TRANSIENT) or is_stop(error):
                retry_at = channel.io.now() + self._backoff.pause_s()
                await channel.sleep_until(min(retry_at, until), wanted)
                return []
            outcome = error
        self._check_s = OPEN_MIN_S
        return self.session.checked(outcome) if self.session.check is check else []

    def is_idle(self, stream: Stream) -> bool:
        """Return whether nothing can happen before more data arrives on `stream`."""
        return not (self.session.check or stream.call.messages) and stream.call.status is None

    def _own_stream(self) -> Stream | None:
        """Return the open stream, unless it belongs to another process or event loop."""
        stream = self._stream
        return stream if stream is not None and self._home == self.channel.io.home() else None

    def interrupt(self) -> None:
        """Make the current or next `wait` return. Other tasks or threads may call this method."""
        self._interrupted = True
        if (stream := self._own_stream()) is not None:
            stream.interrupt()

    def send(self) -> None:
        """Send the session's queued requests, if a stream is open."""
        if (stream := self._own_stream()) is not None:
            for message in self.session.take():
                stream.send(message)

    def close(self, *, is_damaged: bool = False) -> None:
        """Close the stream. `is_damaged` says that a signal interrupted the use of the stream, so
        that its connection must not be reused."""
        stream, self._stream = self._own_stream(), None
        if stream is not None:
            if is_damaged:
                self.channel.interrupted(stream.connection)
            stream.cancel()

    @property
    def is_open(self) -> bool:
        """Whether a stream exists and has not been found broken."""
        return self._stream is not None

    # -- the stream --------------------------------------------------------------------------------

    async def opened(self, until: float = INFINITE_S) -> Stream | None:
        """Open the stream if necessary and send the queued requests. Return None on timeout."""
        if self._own_stream() is None:
            self._stream, self._home = None, self.channel.io.home()
            self._stream = await self._open(until)
            if self._stream is None:
                return None
            self._logins, self._has_connected = self.channel.logins, True
            self.session.opened()
            self.fault = None
            self._heard_at = self.channel.io.now()
            self._asked_at, self._supports_progress = None, False
        self.send()
        return self._stream

    async def _open(self, until: float) -> Stream | None:
        io = self.channel.io
        await self.channel.sleep_until(min(self._reopen_at, until), lambda: not self._interrupted)
        if self._reopen_at > max(until, io.now()):
            return None
        until, slow_at = max(until, io.now() + OPEN_MIN_S), io.now() + OPEN_S
        if self._persistent and not self._has_connected:
            until = min(until, slow_at)
        reported = self.channel.dial_failure

        def wanted() -> bool:  # The channel polls this function while it retries its dials.
            nonlocal reported
            if (failure := self.channel.dial_failure) is not None and failure is not reported:
                reported = failure
                self._on_break(failure.cause)
            return not self._interrupted

        try:
            return await self.channel.stream(
                methods.WATCH,
                (*methods.REQUIRE_LEADER, methods.CHECKS_HISTORY),
                None if until == INFINITE_S else until,
                shares_token=self._persistent,
                wanted=wanted,
            )
        except e.DeadlineExceeded as error:
            if self._interrupted:
                return None
            if self._persistent and not self._has_connected and not e.is_transient(error):
                raise
            if io.now() >= slow_at:  # A caller's short timeout says nothing about the cluster.
                self._on_break(error.message)
        except e.ClientError as error:
            # The password function may work again, for example once its file has been replaced.
            is_local = isinstance(error, e.Unauthenticated) and error.__cause__ is not None
            may_pass = is_stop(error) or e.is_transient(error) or (is_local and self._has_connected)
            if not (self._persistent and may_pass):
                raise
            self._back_off()
            self._on_break(error.message)
        return None

    def received(self, stream: Stream) -> list[WatchUpdate]:
        """Process the messages that have arrived, and return their updates."""
        updates: list[WatchUpdate] = []
        try:
            while stream is self._stream and (message := stream.take()) is not None:
                updates += self._updates(stream, message)
                if self.session.check is not None:
                    return updates
            # A recipe discards the updates that follow the news of a broken stream.
            if updates:
                return updates
            if stream is not self._stream:  # The server rejected the stream's token.
                self._back_off()
            elif stream.ended():
                raise e.Unavailable("the server ended the watch stream")
        except DecodeError as error:
            stream.cancel()
            self._stream = None
            updates += self.session.failed(f"malformed watch response: {error}")
        except e.ClientError as error:
            updates += self._broken(stream, error)
        return updates

    def _updates(self, stream: Stream, message: bytes) -> list[WatchUpdate]:
        self._heard_at = self.channel.io.now()
        if self._asked_at is not None:
            self._asked_at, self._supports_progress = None, True
        updates = []
        for update in self.session.received(message):
            if self._has_old_token(update):
                self.session.resume(update.watch)
                self.close()
            else:
                updates.append(update)
        if stream is self._stream and self.session.is_settled:
            self._backoff.reset()
        return updates

    def _has_old_token(self, update: WatchUpdate) -> bool:
        """Return whether a new watch may have been rejected only because of an expired token, and
        if so, make the next stream use a new token.

        A stream keeps the auth token that it was opened with, and the server checks that token
        again each time a watch is created on the stream. Early etcd 3.5 releases report an expired
        token as a denied permission, so a denial counts only if it is repeated after a new login.
        """
        watch = update.watch
        if not (self._persistent and self._logins and watch.id is None):
            return False
        if update.message in e.STALE_TOKEN:
            watch.refusals = 0
            self.channel.distrust_token(self._logins)
            return True
        if update.message == e.PERMISSION_DENIED and watch.refusals == 1:
            self.channel.distrust_token(self.channel.logins)
            return True
        return False

    def _broken(self, stream: Stream, error: e.ClientError) -> list[WatchUpdate]:
        is_own, self._stream = self._own_stream() is stream, None
        if not is_own:
            return []
        if type(error) is e.ResourceExhausted and self.session.use_fragments(
            *self.session.by_id.values()
        ):
            stream.cancel()
            return []
        is_interrupted = self._interrupted
        if error.message in _AUTH_ERRORS:
            self.channel.distrust_token(self._logins)
        elif self._is_recoverable(error) and not is_interrupted:
            self.channel.stream_failed(stream.connection, error)
            self._on_break(error.message)
        stream.cancel()
        if is_interrupted:
            return []
        if not self._is_recoverable(error):
            self.fault = error
            return self.session.failed(str(error))
        self._back_off()
        return []

    def _back_off(self) -> None:
        self._reopen_at = self.channel.io.now() + self._backoff.pause_s()

    def _is_recoverable(self, error: e.ClientError) -> bool:
        if error.message in e.STALE_TOKEN:
            return self._persistent and self._logins > 0
        if error.message == e.NO_LEADER or is_stop(error) or isinstance(error, e.Overloaded):
            return self._persistent
        if error.message == e.NOT_SUPPORTED_FOR_LEARNER and len(self.channel.endpoints) > 1:
            return self._persistent or isinstance(error, e.Unavailable)
        return isinstance(error, e.Unavailable | e.Internal)

    # -- silence -----------------------------------------------------------------------------------

    def _silence_due(self) -> float:
        if not self._persistent:
            return INFINITE_S
        if self._asked_at is None:
            return self._heard_at + SILENCE_S
        return self._asked_at + PROGRESS_TIMEOUT_S

    def _probe_after_silence(self, stream: Stream) -> None:
        if self._interrupted:
            return
        now = self.channel.io.now()
        if self._asked_at is None:
            self._asked_at = now
            self.request_progress()
        elif self._supports_progress:
            cause = "the watch stream does not respond"
            self.channel.leave(stream.connection, cause)
            self._on_break(cause)
            stream.cancel()
            self._stream = None
        else:
            self._heard_at, self._asked_at = now, None


def is_stop(error: e.ClientError) -> bool:
    """Return whether `error` is how a stopping member or proxy ends a call."""
    return isinstance(error, e.Cancelled) or error.message == "context canceled"
