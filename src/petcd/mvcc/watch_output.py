"""The sending side of a watch stream: batches small responses, and sends large ones in chunks.

    small response -> batch ---------------------------> sink.send_many
    large response -> backlog -> one chunk at a time --> sink.begin, sink.send_part

Invariants:

* The sink receives the responses in the order in which they were added. While the backlog is not
  empty, every new response therefore joins the backlog.
* The fragments of one response are consecutive on the stream, as etcd's clients require.
* The batch is empty between two steps of the hub.

`watch_delivery` decides which responses a stream gets.
"""

from __future__ import annotations

from collections import deque
from typing import Final, Protocol

from petcd.mvcc.watch_events import FRAGMENT_FIELD, Events

# Once a batch has this many bytes, it is passed to the sink, and the sink is asked again whether it
# can accept more.
FLUSH_BYTES: Final = 64 * 1024
# One call of `send_backlog` sends at most this many chunks.
CHUNKS_PER_STEP: Final = 4


class WatchSink(Protocol):
    """Receives the encoded responses of one watch stream, to send them to the client.

    Only `abort` may call back into the `WatchHub` or the watch stream.
    """

    def ready(self) -> bool:
        """Return whether the sink can accept more responses now.

        After returning False, the sink must call the stream's ``drained`` as soon as it can accept
        responses again.
        """
        ...

    def send_many(self, responses: list[bytes]) -> None:
        """Accept encoded WatchResponses, even if the sink is not ready, and keep the list."""
        ...

    def begin(self, head: bytes, events_bytes: int) -> None:
        """Start a response with the encoded fields `head`. Its events follow in `send_part`."""
        ...

    def send_part(self, events: bytes) -> None:
        """Accept the next complete events of the response that `begin` started."""
        ...

    def abort(self) -> None:
        """Disconnect a client that has stopped reading, and close its stream."""
        ...


class _Queued:
    """A response in the backlog, with the position of its next chunk.

    If `events` is None, `head` is the whole response.
    """

    __slots__ = ("chunk", "events", "fragment", "head")

    def __init__(self, head: bytes, events: Events | None) -> None:
        self.head = head
        self.events = events
        self.fragment = self.chunk = 0

    def send_next(self, sink: WatchSink) -> bool:
        """Send the next chunk. Return whether the whole response has now been sent."""
        if self.events is None:
            sink.send_many([self.head])
            return True
        fragments = self.events.fragments
        fragment = fragments[self.fragment]
        if self.chunk == 0:
            is_last = fragment is fragments[-1]
            sink.begin(self.head if is_last else self.head + FRAGMENT_FIELD, fragment.size)
        sink.send_part(fragment.chunks[self.chunk])
        self.chunk += 1
        if self.chunk == len(fragment.chunks):
            self.fragment += 1
            self.chunk = 0
        return self.fragment == len(fragments)


class WatchOutput:
    """The responses of one watch stream that have not reached its sink yet.

    Attributes:
        is_blocked: True from the moment that the sink is found not to be ready until it has
            drained. No events are sent during that time.
        is_stalled: True if the sink has not drained since the hub set this attribute.
        last_large: The events that were most recently added to the backlog, or None if the backlog
            is empty.
    """

    __slots__ = (
        "_backlog",
        "_batch",
        "_batch_bytes",
        "is_blocked",
        "is_closed",
        "is_stalled",
        "last_large",
        "sink",
    )

    def __init__(self, sink: WatchSink) -> None:
        self.sink = sink
        self.is_blocked = self.is_stalled = self.is_closed = False
        self.last_large: Events | None = None
        self._batch: list[bytes] = []
        self._batch_bytes = 0
        self._backlog: deque[_Queued] | None = None  # created on demand, to save 600 bytes

    def is_ready(self) -> bool:
        """Return whether the stream can accept events now."""
        if self._batch:
            return True
        if self.is_blocked or self._backlog:
            return False
        self.is_blocked = not self.sink.ready()
        return not self.is_blocked

    def add(self, response: bytes) -> bool:
        """Add a small response. Return True if the caller must call `flush` before its step ends.

        The result is True only for the first response of a batch.
        """
        if self._backlog:
            self._backlog.append(_Queued(response, None))
            return False
        self._batch.append(response)
        self._batch_bytes += len(response)
        if self._batch_bytes >= FLUSH_BYTES:
            self.flush()
        return len(self._batch) == 1

    def flush(self) -> None:
        """Pass the batch to the sink."""
        batch = self._batch
        if batch:
            self._batch, self._batch_bytes = [], 0
            self.sink.send_many(batch)

    def send(self, response: bytes) -> None:
        """Send a response without events, even if the sink is not ready."""
        if not self.is_closed and self.add(response):
            self.flush()

    def add_large(self, head: bytes, events: Events) -> None:
        """Add a response to the backlog. The caller must then call `send_backlog`."""
        self.flush()
        if self._backlog is None:
            self._backlog = deque()
        events.hold()
        self._backlog.append(_Queued(head, events))
        self.last_large = events

    def send_backlog(self) -> bool:
        """Send the next chunks of the backlog. Return whether more could be sent at once."""
        backlog = self._backlog
        for _ in range(CHUNKS_PER_STEP):
            if not backlog or self.is_blocked:
                return False
            if not self.sink.ready():
                self.is_blocked = True
            elif backlog[0].send_next(self.sink):
                self.drop_first()
        return bool(backlog) and not self.is_blocked

    def drop_first(self) -> bool:
        """Remove the first response from the backlog. Return False if the backlog was empty."""
        if not self._backlog:
            return False
        events = self._backlog.popleft().events
        if events is not None:
            events.release()
        if not self._backlog:
            self.last_large = None
        return True

    def close(self) -> None:
        """Stop sending. The caller must empty the backlog with `drop_first`."""
        self.is_closed = self.is_blocked = True
