"""The server side of a gRPC call: the `Call` that handlers use, and the dispatcher that runs the
handlers.

A UNARY handler receives the complete request. It responds exactly once, immediately or later, with
`reply` or `fail`. A streaming handler sets `on_message`, `on_half_close` and `on_cancel`, and
responds with `send` and `finish`.

A call can also end before its handler finishes it: the client cancels it, its deadline passes, a
message is invalid, or the member loses its leader. `cancelled` then becomes true, `on_cancel` is
called once, and further responses are discarded, so handlers need not check whether the call is
still open.

The `responses` module encodes the frames.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol

from petcd.base.scheduler import Share
from petcd.transport import grpc_status as status
from petcd.transport.buffer_budget import BufferBudget
from petcd.transport.call_meter import head_of
from petcd.transport.hpack import Field
from petcd.transport.http import HttpHandler
from petcd.transport.http2.abandoned import Abandoned, Tally
from petcd.transport.http2.compression import CannotInflate, inflate
from petcd.transport.http2.responses import Http2Responses, ResponseStream
from petcd.transport.http2.stream import DONE, OPEN, Receiver, prefix_rejection
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Method

if TYPE_CHECKING:
    from petcd.transport.http2.request_headers import RequestHeaders


class UnaryCall(Protocol):
    """The interface for responding to one request, independent of its transport.

    `identity` holds the caller's identity once authentication has determined it, and is otherwise
    None.
    """

    identity: Any

    def reply(self, body: bytes) -> None: ...

    def reply_parts(self, parts: list[bytes]) -> None: ...

    def fail(self, code: int, message: str) -> None: ...


class CancellableCall(UnaryCall, Protocol):
    """A unary call that may block for a long time. `on_cancel` is called if the client cancels the
    call or disconnects."""

    on_cancel: Callable[[], Any] | None


class Call(ResponseStream):
    """One gRPC call. `deadline` is an absolute time on the clock that the server passes to the
    connection's `receive`, or None if the client set no timeout. The handler may store any value in
    `context`."""

    __slots__ = (
        "abandoned",
        "context",
        "deadline",
        "engine",
        "head",
        "identity",
        "message",
        "on_cancel",
        "on_half_close",
        "on_message",
    )

    def __init__(
        self,
        engine: Http2Dispatcher,
        sid: bytes,
        state: int,
        started: float,
        head: RequestHeaders,
        method: Method,
        deadline: float | None,
    ) -> None:
        # `Stream.__init__` is inlined to save a function call per request.
        self.sid = sid
        self.state = state
        self.started = started
        self.half_closed = False
        self.cancelled = False
        self.read_paused = False
        self.sender = None
        self.receiver = None
        self.engine = engine
        self.head = head
        self.method = method
        self.deadline = deadline
        self.headers_sent = False
        self.abandoned: Abandoned | None = None
        self.identity: Any = None
        self.message: bytes | None = None
        self.on_cancel: Callable[[], Any] | None = None
        self.on_message: Callable[[bytes], Any] | None = None
        self.on_half_close: Callable[[], Any] | None = None
        self.context: Any = None
        self.request_head = b""
        self.request_bytes = self.response_bytes = 0
        self.code = 0
        self.text = ""
        self.trailers = None

    # -- what the client sent ----------------------------------------------------------------------

    @property
    def is_streaming(self) -> bool:
        """Whether the method is a streaming RPC."""
        return self.method.kind != UNARY

    @property
    def peer(self) -> str:
        """The client's address, `host:port`."""
        return self.engine.peer

    @property
    def share(self) -> Share | None:
        """The connection's share of the scheduler, or None if the connection has no scheduler."""
        return self.engine.share

    @property
    def request_name(self) -> str:
        """The method's path, for the log."""
        return self.method.path.decode()

    @property
    def has_ended(self) -> bool:
        """Whether the call has finished or was cancelled."""
        return self.state == DONE or self.cancelled

    def metadata(self) -> dict[bytes, bytes]:
        """Return the request metadata, with lower-case names and `-bin` values decoded. For a
        repeated name, the first value is used."""
        return self.head.metadata()

    # -- responding --------------------------------------------------------------------------------

    def reply(self, body: bytes) -> None:
        """Respond to a unary call with a message and status OK."""
        self.engine.reply(self, body)
        self.on_cancel = None

    def reply_parts(self, parts: list[bytes]) -> None:
        """Respond with status OK and one message given in parts, without joining the parts."""
        self.begin_message(sum(map(len, parts)))
        for part in parts:
            self.send_part(part)
        self.finish()

    def begin_message(self, size: int) -> None:
        """Start a response message of `size` bytes. Send its bytes with `send_part`.

        If the call ends before the message is complete, the stream is reset.
        """
        if self.state != DONE:
            self.engine.begin_message(self, size)

    def send_part(self, part: bytes) -> None:
        """Send the next part of the message that `begin_message` started. To bound memory, wait
        for `on_drain` while `queued_bytes` is large."""
        if self.state != DONE:
            self.engine.send_part(self, part)

    def fail(self, code: int, message: str) -> None:
        """End the call with an error status."""
        self.finish(code, message)

    def begin(self, metadata: list[Field]) -> None:
        """Send the response headers with metadata, before the first message of a stream."""
        if self.state != DONE:
            self.engine.begin(self, metadata)

    def send(self, body: bytes) -> None:
        """Send one message of a streaming response."""
        if self.state != DONE:
            self.engine.send_message(self, body)

    def send_many(self, bodies: list[bytes]) -> None:
        """Send several messages of a streaming response, at nearly the cost of a single `send`."""
        if self.state != DONE:
            self.engine.send_messages(self, bodies)

    def finish(self, code: int = 0, message: str = "") -> None:
        """End a streaming call with a status, after the messages that are already queued."""
        if self.state != DONE:
            self.engine.finish(self, code, message)
        self.on_cancel = None
        self._drop_request_callbacks()

    def end(self, code: int, message: str) -> None:
        """End the call with a status from outside its handler, for example at its deadline. The
        call is marked as `cancelled`, and the handler's `on_cancel` is called."""
        if self.state != DONE:
            self.engine.finish(self, code, message)
        self.cancel()

    def resume_reading(self) -> None:
        """Undo `pause_reading`, and send the flow-control credit that was withheld."""
        self.read_paused = False
        self.engine.replenish(self)

    @property
    def on_drain(self) -> Callable[[], None] | None:
        """An optional callback that tells the handler when it can send more. It is called when this
        call's unsent output (`queued_bytes`) has fallen to 16 KiB or less."""
        return None if self.sender is None else self.sender.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self.engine.sender_of(self).on_drain = callback

    # -- from the connection -----------------------------------------------------------------------

    def _message_bytes_max(self) -> int:
        limit = self.method.max_message_bytes
        return self.engine.limits.max_message_bytes if limit is None else limit

    def accepts(self, compressed: int, size: int) -> bool:
        rejection = prefix_rejection(compressed, size, self._message_bytes_max(), self.head.is_gzip)
        if rejection is not None:
            self.end(rejection[0], rejection[1])
        return rejection is None

    def is_step_over(self) -> bool:
        return self.engine.is_step_over()

    def take_compressed(self, message: bytes) -> None:
        try:
            inflated = inflate(message, self._message_bytes_max())
        except CannotInflate as error:
            self.end(error.code, error.text)
        else:
            self.take(inflated)

    def take(self, message: bytes) -> None:
        if self.method.kind == UNARY:
            if self.message is None:
                self.message = message
            return
        self.method.msg_received += 1
        self.engine.message_bytes_received += len(message)
        self.engine.last_head = self.head
        self.request_head = head_of(message)
        if self.on_message is not None:
            self.engine.guard(self, self.on_message, message)
        if self.method.meter is not None:  # after the handler, which identifies the user
            self.method.meter.note(self, self.request_head, 1, len(message), 0, 0.0)

    def kept_bytes(self) -> int:
        return 0 if self.message is None else len(self.message)

    def drop_request(self) -> None:
        self.message = None

    def take_message(self) -> bytes:
        """Return a unary call's request message, and drop the call's reference to the message. Call
        this only once."""
        message, self.message = self.message, None
        assert message is not None and self.receiver is not None
        self.engine.recount(self, self.receiver)
        return message

    def ended(self) -> None:
        if self.receiver is not None and self.receiver.buffer:
            self.end(status.INTERNAL, "unexpected EOF")
        elif self.method.kind != UNARY:
            if self.on_half_close is not None:
                self.engine.guard(self, self.on_half_close)
        elif self.message is None:
            self.end(status.INTERNAL, "EOF")
        else:
            self.engine.dispatch(self, self.take_message())

    def aborted(self, code: int) -> None:
        self.engine.count(self, status.CANCELLED)
        self.cancel()

    def cancel(self) -> None:
        """Mark the call as cancelled and call `on_cancel`, at most once."""
        if not self.cancelled:
            self.cancelled = True
            self.abandoned = self.engine.caller_left()
            callback, self.on_cancel = self.on_cancel, None
            if callback is not None:
                self.engine.guard(self, callback)
            self._drop_request_callbacks()

    def _drop_request_callbacks(self) -> None:
        """Break the cycle between the call and its handler, which only the garbage collector could
        free. A collection stops the event loop for longer the more garbage it finds."""
        self.on_message = None
        self.on_half_close = None

    def last_frames(self) -> bytes:
        return self.engine.status_frames(self)

    def sent(self) -> None:
        self.engine.close(self)
        self._drop_request_callbacks()


def no_log(what: str, error: Exception) -> None:
    """The default `on_failure`, which does nothing."""


def no_date() -> bytes:
    """The default `http_date`, which returns the Unix epoch."""
    return b"Thu, 01 Jan 1970 00:00:00 GMT"


class Http2Dispatcher(Http2Responses):
    """The base class of an HTTP/2 server connection, with the methods that `Call` objects need. It
    runs the handler of each call, and delays new calls while too much output is unsent."""

    __slots__ = (
        "abandoned",
        "buffers",
        "common_name",
        "held",
        "http_date",
        "http_handler",
        "is_tls",
        "last_head",
        "limits",
        "message_bytes_received",
        "on_failure",
        "peer",
        "share",
    )

    def __init__(
        self, limits: TransportLimits, peer: str, http_handler: HttpHandler | None
    ) -> None:
        super().__init__()
        self.abandoned = Tally()
        self.common_name = ""
        self.held: OrderedDict[bytes, Call] = OrderedDict()
        self.http_date: Callable[[], bytes] = no_date
        self.http_handler = http_handler
        self.is_tls = False
        self.limits = limits
        self.message_bytes_received = 0
        self.on_failure: Callable[[str, Exception], None] = no_log
        self.peer = peer
        self.share: Share | None = None
        self.buffers: BufferBudget | None = None
        self.last_head: RequestHeaders | None = None  # of the request that was processed last

    def is_step_over(self) -> bool:
        """Whether the connection must stop processing requests, and continue in a later step."""
        return self.share is not None and self.share.is_step_over()

    def caller_left(self) -> Abandoned:
        """Tell the scheduler that a request was cancelled. The request must keep the result."""
        if self.share is not None:
            self.share.caller_left()
        return Abandoned(self.abandoned)

    def dispatch(self, call: Call, body: bytes) -> None:
        """Run the handler of a unary call whose request is complete. While too much output is
        unsent, queue the call in `held` instead."""
        call.state = OPEN
        call.half_closed = True
        method = call.method
        if self.queued_bytes and not method.is_urgent and self.is_full():
            self._hold(call, body)
            return
        self.last_head = call.head
        method.msg_received += 1
        self.message_bytes_received += len(body)
        call.request_head, call.request_bytes = head_of(body), len(body)
        try:
            method.handler(call, body)
        except Exception as error:
            self._failed(call, error)

    def is_full(self) -> bool:
        """Whether the connection's unsent output exceeds `limits.output_bytes_max` or the memory
        budget, so that new unary calls must wait.

        Streaming responses such as watches do not count. A client may wait for a put's response
        before it reads more watch events, so delaying the put because of unread events would
        deadlock.
        """
        unsent_bytes = self.queued_bytes - self.streaming_bytes
        if unsent_bytes > self.limits.output_bytes_max:
            return True
        return self.buffers is not None and self.buffers.delays_requests(self.share, unsent_bytes)

    def _hold(self, call: Call, body: bytes) -> None:
        call.message = body
        self.held[call.sid] = call
        if call.receiver is None:
            call.receiver = Receiver(self.stream_window)
        self.recount(call, call.receiver)

    def on_queue_shrunk(self) -> None:
        held = self.held
        while held and not self.is_full():
            call = held.popitem(last=False)[1]
            self.dispatch(call, call.take_message())
            if self.is_step_over():
                return

    def guard(self, call: Call, callback: Callable[..., Any], *args: object) -> None:
        """Run one of a handler's callbacks. If the callback raises an exception, report it to
        `on_failure` and end the gRPC call with INTERNAL. The connection stays open."""
        try:
            callback(*args)
        except Exception as error:
            self._failed(call, error)

    def _failed(self, call: Call, error: Exception) -> None:
        self.on_failure(call.method.path.decode(), error)
        call.end(status.INTERNAL, "internal error")
