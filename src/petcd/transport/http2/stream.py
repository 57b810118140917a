"""The state of an HTTP/2 stream, shared by the client and the server.

`Stream` is the interface that a connection uses, and `MessageStream` is a stream that carries gRPC
messages.

`Sender` is the outgoing half: it queues bytes that wait for flow control or the socket. `Receiver`
is the incoming half: it tracks receive credit and reassembles gRPC messages from DATA frames. Both
are created only when needed. A unary call whose messages each fit in one DATA frame and within the
flow-control windows normally takes the connection's fast path, which needs neither object.

The connection parses and encodes the frames.
"""

from collections import deque
from collections.abc import Callable

from petcd.transport.grpc_status import INTERNAL, RESOURCE_EXHAUSTED
from petcd.transport.http2 import frame_format as f

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

AWAITS_UNARY: Final = 0
"""The state of a unary gRPC call on the server after its headers have arrived and before its
request message is complete. Only in this state may the server pass the message in a DATA frame
straight to the handler, bypassing the general frame handling."""
OPEN: Final = 1
DONE: Final = 2
"""The stream has completed, or was reset or cancelled."""

PREFIX_BYTES: Final = 5
"""gRPC message prefix: compressed flag and length."""


class Sender:
    """The queue of a stream's outgoing bytes that could not be sent immediately.

    `window` is the credit received in WINDOW_UPDATE frames minus the bytes sent, so the stream's
    send window is the peer's initial window plus `window`. `queued_bytes` is the total size of
    `chunks`. If `closing` is set, the stream's final frames follow the last chunk. `is_streaming`
    is copied from the stream. `message_left` is the number of bytes that the handler has yet to
    send of a gRPC message that it sends in parts.
    """

    __slots__ = (
        "chunks",
        "closing",
        "is_streaming",
        "message_left",
        "on_drain",
        "queued_bytes",
        "ready",
        "sid",
        "stream",
        "window",
    )

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.is_streaming = stream.is_streaming
        self.sid = stream.sid
        self.window = 0
        self.chunks: deque[memoryview] = deque()
        self.queued_bytes = 0
        self.message_left = 0
        self.closing = False
        self.ready = False
        self.on_drain: Callable[[], None] | None = None


class Receiver:
    """The receive state of one stream.

    `window` is the number of bytes that the peer may still send on the stream. `reserved` is the
    extra flow-control credit that the stream has borrowed from the connection's shared reserve for
    a message longer than the window. `buffer` holds an incomplete message with its prefix. `needed`
    is that message's full size, or 0 while unknown. `kept` is the number of buffered request bytes
    that this stream contributes to the connection's total, `kept_bytes`. `is_interrupted` is true
    while `buffer` may hold complete messages, because `feed` ran out of time.
    """

    __slots__ = ("buffer", "is_interrupted", "kept", "needed", "reserved", "waiting", "window")

    def __init__(self, window: int) -> None:
        self.window = window
        self.reserved = 0
        self.waiting = False
        self.buffer = bytearray()
        self.needed = 0
        self.kept = 0
        self.is_interrupted = False


class Stream:
    """One stream of an HTTP/2 connection. Its `state` only moves forward, in the order
    AWAITS_UNARY, OPEN, DONE."""

    __slots__ = (
        "cancelled",
        "half_closed",
        "read_paused",
        "receiver",
        "sender",
        "sid",
        "started",
        "state",
    )

    def __init__(self, sid: bytes, state: int, started: float) -> None:
        self.sid = sid
        self.state = state
        self.started = started
        self.half_closed = False
        self.cancelled = False
        self.read_paused = False
        self.sender: Sender | None = None
        self.receiver: Receiver | None = None

    @property
    def is_streaming(self) -> bool:
        """Whether the response is open-ended, like a watch. The handler of such a response limits
        its own output by checking `queued_bytes`, and that queued output must not delay other
        calls."""
        return False

    def feed(self, payload: bytes) -> None:
        """Consume the payload of a DATA frame."""
        raise NotImplementedError

    def ended(self) -> None:
        """The peer sent END_STREAM."""
        raise NotImplementedError

    def kept_bytes(self) -> int:
        """Return the number of buffered request bytes that no handler has received yet, not
        counting the bytes in `receiver.buffer`."""
        return 0

    def drop_request(self) -> None:
        """Discard the buffered request data that no handler has received yet, whose size
        `kept_bytes` returns."""

    def aborted(self, code: int) -> None:
        """Called when the peer has reset the stream or the connection has closed."""
        raise NotImplementedError

    def last_frames(self) -> bytes:
        """Return the frames that tell the peer that this side has finished sending on the stream.
        The default is an empty DATA frame with END_STREAM."""
        return f.EMPTY_DATA_END_START + self.sid

    def sent(self) -> None:
        """Called when the final frame, with END_STREAM, has left the queue."""
        raise NotImplementedError

    @property
    def queued_bytes(self) -> int:
        """Bytes written to the stream that still wait for flow control or the socket."""
        return 0 if self.sender is None else self.sender.queued_bytes

    def pause_reading(self) -> None:
        """Stop granting flow-control credit on this stream. The peer can still use its remaining
        credit."""
        self.read_paused = True


class MessageStream(Stream):
    """A stream of length-prefixed gRPC messages."""

    __slots__ = ()

    def feed(self, payload: bytes) -> None:
        receiver = self.receiver
        assert receiver is not None
        buffer = receiver.buffer
        if not buffer and len(payload) >= PREFIX_BYTES:
            size = int.from_bytes(payload[1:PREFIX_BYTES], "big")
            if size == len(payload) - PREFIX_BYTES and self.accepts(payload[0], size):
                self._take(payload[0], payload[PREFIX_BYTES:])
                return
        buffer += payload
        while self.state != DONE:
            if not receiver.needed:
                if len(buffer) < PREFIX_BYTES:
                    return
                size = int.from_bytes(buffer[1:PREFIX_BYTES], "big")
                if not self.accepts(buffer[0], size):
                    return
                receiver.needed = PREFIX_BYTES + size
            if len(buffer) < receiver.needed:
                return
            message = bytes(memoryview(buffer)[PREFIX_BYTES : receiver.needed])
            compressed = buffer[0]
            del buffer[: receiver.needed]
            receiver.needed = 0
            self._take(compressed, message)
            if buffer and self.is_step_over():
                receiver.is_interrupted = True
                return

    def is_step_over(self) -> bool:
        """Whether `feed` must stop before the next message. The connection resumes it later."""
        return False

    def _take(self, compressed: int, message: bytes) -> None:
        if compressed:
            self.take_compressed(message)
        else:
            self.take(message)

    def accepts(self, compressed: int, size: int) -> bool:
        """Return whether a gRPC message prefix is acceptable. If not, this method also ends the
        stream."""
        raise NotImplementedError

    def take(self, message: bytes) -> None:
        """Consume a complete message."""
        raise NotImplementedError

    def take_compressed(self, message: bytes) -> None:
        """Consume a complete compressed message. A subclass must implement this method only if its
        `accepts` method allows compressed messages."""
        raise NotImplementedError


def prefix_rejection(
    compressed: int, size: int, limit: int, may_compress: bool
) -> tuple[int, str] | None:
    """Return the status code and grpc-go's text for an invalid message prefix, or None."""
    if compressed == 1 and not may_compress:
        return INTERNAL, "grpc: compressed flag set with identity or empty encoding"
    if compressed > 1:
        return INTERNAL, f"grpc: received unexpected payload format {compressed}"
    if size > limit:
        return RESOURCE_EXHAUSTED, f"grpc: received message larger than max ({size} vs. {limit})"
    return None
