"""The sending side of a watch stream: batches small responses, and sends large ones in chunks.

    small response -> batch ---------------------------> sink.send_many
    large response -> backlog -> one chunk at a time --> sink.preview, sink.begin, sink.send_part

Invariants:

* The sink receives the responses in the order in which they were added. While the backlog is not
  empty, every new response therefore joins the backlog.
* The fragments of one response are consecutive on the stream, as etcd's clients require.
* The batch is empty between two steps of the hub.

`delivery` decides which responses a stream gets.
"""

from collections import deque
from typing import Protocol

from petcd.base.memory_budget import Account
from petcd.core.mvcc.watch.events import FRAGMENT_FIELD, Events

# Once a batch has this many bytes, it is passed to the sink, and the sink is asked again whether it
# can accept more.
FLUSH_BYTES = 64 * 1024
# One call of `send_backlog` previews or sends at most this many chunks.
CHUNKS_PER_STEP = 4
# The responses that may wait for a busy stream before its watchers are parked, as in etcd. They let
# a watcher survive a compaction while its client is still reading a large response.
BACKLOG_MAX = 128


class WatchSink(Protocol):
    """Receives the encoded responses of one watch stream, to send them to the client.

    No method may call back into the `WatchHub` or the watch stream.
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

    def preview(self, events: bytes) -> bool:
        """Inspect the next events of the response that `begin` is about to start.

        A sink that converts the response can thus learn its converted size without holding it.
        Return False to skip the preview of the remaining events.
        """
        ...

    def begin(self, head: bytes, events_bytes: int) -> None:
        """Start a response with the encoded fields `head`. Its events follow in `send_part`."""
        ...

    def send_part(self, events: bytes) -> None:
        """Accept the next complete events of the response that `begin` started."""
        ...


class _Queued:
    """A response in the backlog, with the position of its next chunk.

    If `events` is None, `head` is the whole response.
    """

    __slots__ = ("chunk", "events", "fragment", "head", "previewed")

    def __init__(self, head: bytes, events: Events | None) -> None:
        self.head = head
        self.events = events
        self.fragment = self.chunk = self.previewed = 0

    @property
    def size(self) -> int:
        return len(self.head) + (0 if self.events is None else self.events.size)

    def send_next(self, sink: WatchSink) -> bool:
        """Preview or send the next chunk. Return whether the whole response has now been sent."""
        if self.events is None:
            sink.send_many([self.head])
            return True
        fragments = self.events.fragments
        fragment = fragments[self.fragment]
        if self.chunk == 0:
            chunks = fragment.chunks
            if self.previewed < len(chunks) and sink.preview(chunks[self.previewed]):
                self.previewed += 1
                return False
            is_last = fragment is fragments[-1]
            sink.begin(self.head if is_last else self.head + FRAGMENT_FIELD, fragment.size)
        sink.send_part(fragment.chunks[self.chunk])
        self.chunk += 1
        if self.chunk == len(fragment.chunks):
            self.fragment += 1
            self.chunk = self.previewed = 0
        return self.fragment == len(fragments)


class WatchOutput:
    """The responses of one watch stream that have not reached its sink yet.

    Attributes:
        is_blocked: True from the moment that the sink is found not to be ready until it has
            drained. Events then wait in the backlog or in the store's history.
        last_large: The events that were most recently added to the backlog, or None if the backlog
            is empty.
    """

    __slots__ = (
        "_account",
        "_backlog",
        "_batch",
        "_batch_bytes",
        "_holder",
        "is_blocked",
        "is_closed",
        "last_large",
        "sink",
    )

    def __init__(self, sink: WatchSink, account: Account, holder: object) -> None:
        self.sink = sink
        self._account = account
        self._holder = holder
        self.is_blocked = self.is_closed = False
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

    def can_queue(self, size: int) -> bool:
        """Return whether a response may wait in the backlog of a stream that is not ready.

        Apart from the response that is being sent, the backlog must fit into its connection's share
        of the memory budget.
        """
        account, holder, backlog = self._account, self._holder, self._backlog
        if holder is None or self.is_closed:
            return False
        if backlog:
            if len(backlog) >= BACKLOG_MAX:
                return False
            size -= backlog[0].size
        return account.held_by(holder) + size <= account.share_of(holder)

    def add(self, response: bytes) -> bool:
        """Add a small response. Return True if the caller must call `flush` before its step ends.

        The result is True only for the first response of a batch.
        """
        if self._backlog:
            self.queue(response, None)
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

    def queue(self, head: bytes, events: Events | None) -> None:
        """Add a response to the backlog. If `events` is None, `head` is the whole response.

        The caller must then call `send_backlog`, unless the stream was not ready.
        """
        self.flush()
        if self._backlog is None:
            self._backlog = deque()
        self._backlog.append(_Queued(head, events))
        self._account.charge(self._holder, len(head))
        if events is not None:
            events.hold()
            self._account.attribute(self._holder, events.size)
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
        first = self._backlog.popleft()
        self._account.charge(self._holder, -len(first.head))
        if first.events is not None:
            self._account.attribute(self._holder, -first.events.size)
            first.events.release()
        if not self._backlog:
            self.last_large = None
        return True

    def close(self) -> None:
        """Stop sending. The caller must empty the backlog with `drop_first`."""
        self.is_closed = self.is_blocked = True
