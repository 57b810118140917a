# Generated from petcd/client/aio/watcher.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""One stream of watches under a `WatchSession`, opened again whenever it breaks.

```
watcher = Watcher(channel)
watch = watcher.create(WatchCreateRequest(key=b"a"))
for update in watcher.wait(): ...
```

| what happens | a watcher as etcd's client has it | a `persistent` one |
| --- | --- | --- |
| the stream ends Unavailable or Internal | all go on where they stood, at the next endpoint | too |
| the member has no leader | every watch ends | the next endpoint |
| a token has expired | the watch that was asked for ends | asked again on a new stream |
| silence | is waited out | is asked about; without an answer the next endpoint |
| any other end | every watch ends | too |
"""

from __future__ import annotations

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.watch_session import Watch, WatchSession, WatchUpdate
from petcd.wire.codec import DecodeError
from petcd.wire.watch import WatchCreateRequest

BACKOFF_FIRST_S = 0.001
BACKOFF_GROWTH = 1.25
BACKOFF_MAX_S = 0.1
"""Pauses before a broken stream is opened again, as etcd's client."""
SILENCE_S = 15.0
"""After so long without a message a persistent watcher asks how far its watches are."""
PROGRESS_TIMEOUT_S = 15.0
"""So long it waits for the answer."""
OPEN_S = 5.0
"""An interrupted watcher that finds no endpoint notices after so long."""

_AUTH_ERRORS = (e.PERMISSION_DENIED, e.INVALID_AUTH_TOKEN, e.AUTH_OLD_REVISION, e.USER_EMPTY)


class Watcher:
    """Watches on one stream of a channel. One task or thread waits at a time."""

    def __init__(self, channel: Channel, *, persistent: bool = False) -> None:
        self.channel = channel
        self.session = WatchSession()
        self._persistent = persistent
        self._stream: Stream | None = None
        self._home: object = None
        """Where the stream can be used."""
        self._backoff_s = BACKOFF_FIRST_S
        self.fault: e.ClientError | None = None
        """Why the last stream ended for good."""
        self._interrupted = False
        self._heard_at = 0.0
        self._asked_at: float | None = None
        """When the server was asked after a silence, None when it was not."""
        self._supports_progress = False
        """Whether it has ever answered that on this stream: proxies of etcd do not."""

    def create(self, request: WatchCreateRequest) -> Watch:
        """Begin a watch."""
        return self.session.create(request)

    def request_progress(self) -> None:
        """Ask how far the watches are; the answer comes as an update to each."""
        self.session.request_progress()

    def wait(self) -> list[WatchUpdate]:
        """Wait for updates; none when `interrupt` was called.  A persistent watcher also returns
        when something came that brings none."""
        updates: list[WatchUpdate] = []
        heard = False
        while not updates and not heard and not self._interrupted:
            stream = self.opened()
            if stream is None or self._interrupted:
                continue
            if stream.ready(self._silence_timeout_s()):
                updates = self.received(stream)
                heard = self._persistent
            else:
                self._probe_after_silence(stream)
        self._interrupted = False
        return updates

    def interrupt(self) -> None:
        """End the wait that is under way, or the next; from another task or thread."""
        self._interrupted = True
        if self._stream is not None:
            self._stream.interrupt()

    def send(self) -> None:
        """Send what the session has to say, if there is a stream."""
        if self._stream is not None:
            for message in self.session.take():
                self._stream.send(message)

    def close(self) -> None:
        """Give the stream up."""
        stream, self._stream = self._stream, None
        if stream is not None and self._home == self.channel.io.home():
            stream.cancel()

    @property
    def is_open(self) -> bool:
        """Whether there is a stream, as far as anybody knows."""
        return self._stream is not None

    # -- the stream --------------------------------------------------------------------------------

    def opened(self) -> Stream | None:
        """The stream, with everything sent that is to be said; None when none can be had yet."""
        home = self.channel.io.home()
        if self._stream is None or self._home != home:  # a parent's before a fork is not ours
            self._stream, self._home = None, home
            until = self.channel.io.now() + OPEN_S if self._persistent else None
            try:
                self._stream = self.channel.stream(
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

    def received(self, stream: Stream) -> list[WatchUpdate]:
        """What has come by now."""
        updates: list[WatchUpdate] = []
        try:
            while (message := stream.take()) is not None:
                updates += self._updates(stream, message)
            if updates:  # first: they would be lost if the pause behind the end were cancelled
                return updates
            if stream is self._stream and stream.ended():
                raise e.Unavailable("the server ended the watch stream")
        except DecodeError as error:
            stream.cancel()
            self._stream = None
            updates += self.session.failed(f"malformed watch response: {error}")
        except e.ClientError as error:
            updates += self._broken(stream, error)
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
        """Whether a watch may have been refused for the stream's token alone: members look at that
        for each watch, and it may have expired."""
        if not (self._persistent and self.channel.credentials and update.message in _AUTH_ERRORS):
            return False
        return update.watch.id is None and update.watch.refusals == 1

    def _broken(self, stream: Stream, error: e.ClientError) -> list[WatchUpdate]:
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
        self.channel.io.sleep(self._backoff_s)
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
