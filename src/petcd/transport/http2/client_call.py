"""The client side of a gRPC call, and the part of the connection that sends its messages.

The `client` module parses responses. Retries and deadlines are left to the engine's driver.
"""

from collections import deque
from collections.abc import Callable

from petcd.transport import grpc_status as status
from petcd.transport.grpc_status import status_of_reset
from petcd.transport.hpack import Field
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.connection import Http2Connection
from petcd.transport.http2.stream import DONE, OPEN, MessageStream, Sender, prefix_rejection

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Any, Final


_NEVER: Final = float("inf")


class ClientCall(MessageStream):
    """One client call. `status` is None until the call ends, and then the gRPC status code."""

    __slots__ = (
        "block",
        "details",
        "engine",
        "half_sent",
        "headers",
        "messages",
        "on_end",
        "on_headers",
        "on_message",
        "pending",
        "status",
        "trailers",
        "unprocessed",
        "until",
        "waiter",
    )

    def __init__(self, engine: CallSender, block: bytes) -> None:
        # `Stream.__init__` is inlined to save a function call per request.
        self.sid = b""
        self.state = OPEN
        self.started = engine.now
        self.half_closed = False
        self.cancelled = False
        self.read_paused = False
        self.sender = None
        self.receiver = None
        self.engine = engine
        self.block = block
        self.messages: deque[bytes] = deque()
        self.headers: list[Field] | None = None
        self.trailers: list[Field] = []
        self.status: int | None = None
        self.details = ""
        self.unprocessed = False
        self.until = _NEVER
        """The call's deadline. The engine does not enforce it: the code that owns the socket may
        store the deadline here and cancel the call when it passes."""
        self.half_sent = False
        self.pending: list[tuple[bytes, bool]] = []
        """Messages passed to `send` while the call was still waiting for a stream, as
        (length-prefixed message, whether it is the last). They are transmitted when the stream
        opens."""
        self.on_message: Callable[[bytes], Any] | None = None
        self.on_headers: Callable[[], Any] | None = None
        self.on_end: Callable[[], Any] | None = None
        self.waiter: Any = None
        """An optional future that is completed when the call ends. A caller that only awaits the
        end of the call should set this future, which costs less than an `on_end` callback."""

    def send(self, body: bytes, last: bool = False) -> None:
        """Send a request message. If `last` is true, also tell the server that no more messages
        follow. Does nothing if the call has already ended."""
        self.engine.send(self, b"\0" + len(body).to_bytes(4, "big") + body, last)

    def half_close(self) -> None:
        """Tell the server that no more messages follow."""
        self.engine.send(self, b"", True)

    def cancel(self, code: int = status.CANCELLED, details: str = "context canceled") -> None:
        """End the call now with the given status, and reset its stream."""
        self.engine.cancel(self, code, details)

    def resume_reading(self) -> None:
        """Undo `pause_reading`, and send the flow-control credit that was withheld."""
        self.read_paused = False
        self.engine.replenish(self)

    @property
    def on_drain(self) -> Callable[[], None] | None:
        """Called when `queued_bytes` falls to 16 KiB or less after output was queued."""
        return None if self.sender is None else self.sender.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self.engine.sender_of(self).on_drain = callback

    # -- from the connection ---------------------------------------------------------------------

    def accepts(self, compressed: int, size: int) -> bool:
        rejection = prefix_rejection(compressed, size, self.engine.max_message_bytes, False)
        if rejection is not None:
            self.engine.cancel(self, rejection[0], rejection[1])
        return rejection is None

    def take(self, message: bytes) -> None:
        if self.headers is None:
            self.engine.cancel(self, status.INTERNAL, "received DATA before response headers")
        elif self.on_message is not None:
            self.on_message(message)
        else:
            self.messages.append(message)

    def ended(self) -> None:
        self.engine.cancel(
            self, status.INTERNAL, "server closed the stream without sending trailers"
        )

    def aborted(self, code: int) -> None:
        grpc_code, name = status_of_reset(code)
        self.end(grpc_code, f"stream terminated by RST_STREAM with error code: {name}")

    def end(self, code: int, details: str) -> None:
        """Set the final status, complete the `waiter` future and call `on_end`. Does nothing if the
        status is already set."""
        if self.status is None:
            self.status = code
            self.details = details
            if self.waiter is not None and not self.waiter.done():
                self.waiter.set_result(None)
            if self.on_end is not None:
                self.on_end()

    def sent(self) -> None:
        """Do nothing: after the client's last frame, the stream stays open until the server ends
        it."""


class CallSender(Http2Connection):
    """The base class of a client connection, with the methods that a `ClientCall` needs to send
    messages and to cancel itself."""

    __slots__ = ("max_message_bytes", "waiting")

    def __init__(self, max_message_bytes: int) -> None:
        super().__init__()
        self.max_message_bytes = max_message_bytes
        self.waiting: deque[ClientCall] = deque()
        """Calls that have no stream yet because of the server's concurrency limit."""

    def send(self, call: ClientCall, data: bytes, last: bool) -> None:
        """Send length-prefixed message bytes on a call. `last` half-closes the stream."""
        if call.state == DONE or call.half_sent:
            return
        if not call.sid:
            call.pending.append((data, last))
            return
        call.half_sent = last
        size = len(data)
        sender = self.sender_of(call)
        if last and not sender.chunks and size <= self._sendable_bytes(sender):
            self.send_window -= size
            sender.window -= size
            start = f.frame_start(f.DATA, f.FLAG_END_STREAM, size)
            self.out.append(b"".join((start, call.sid, data)))
            self.note_traffic()
            if self.idle:
                self.wake()
            return
        self.send_data(sender, data)
        if last:
            self.close_sender(sender)

    def _sendable_bytes(self, sender: Sender) -> int:
        """How many bytes one DATA frame may carry on a stream right now."""
        if self.write_paused:
            return 0
        return min(self.send_window, self.peer_window + sender.window, self.peer_frame_bytes)

    def cancel(self, call: ClientCall, code: int, details: str) -> None:
        """End a call locally with this status, and reset its stream if it has one."""
        if call.state == DONE:
            return
        if call.sid:
            self.control(f.rst_stream(call.sid, f.CANCEL))
            if self.idle:
                self.wake()
        elif call in self.waiting:
            self.waiting.remove(call)
        call.cancelled = True
        self.forget(call)
        call.end(code, details)
