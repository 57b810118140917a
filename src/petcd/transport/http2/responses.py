"""Encodes the messages and statuses of gRPC responses as HTTP/2 frames.

```
  reply                    HEADERS + DATA + trailers in one join   (if windows and socket allow)
  send_message(s), finish  step by step, through the queues of `output`
```

`reply` is the fast path: it writes a whole response with one `bytes.join`.

Invariants:

* A call's response headers are sent once, before its first message.
* Each call that this module ends is counted once in its method's metrics, under its status code.
* A response on the fast path immediately removes its call from the connection's open `streams`.

`grpc_responses` builds the header blocks. This module reads no frames and runs no handlers.
"""

from collections.abc import Callable

from petcd.transport import grpc_status as status
from petcd.transport.hpack import Field, encode_block
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.connection import Http2Connection
from petcd.transport.http2.grpc_responses import (
    DATA_START,
    HEAD_START,
    MESSAGE_PREFIX,
    SMALL_BODY,
    TAIL_BLOCK,
    TAIL_START,
    ResponseBlocks,
)
from petcd.transport.http2.stream import DONE, OPEN, MessageStream, Stream
from petcd.transport.router import UNARY, Method


def no_time() -> float:
    """The default `clock`. It always returns 0, so every measured call latency is 0."""
    return 0.0


class ResponseStream(MessageStream):
    """The part of a gRPC call's state that is needed to write the call's response. The subclass
    `Call` initializes these attributes."""

    __slots__ = (
        "code",
        "headers_sent",
        "method",
        "request_bytes",
        "request_head",
        "response_bytes",
        "text",
        "trailers",
    )

    method: Method
    headers_sent: bool
    request_head: bytes
    """The beginning of the latest request message, for the method's `meter`."""
    request_bytes: int
    response_bytes: int
    code: int
    text: str
    trailers: list[Field] | None
    """Metadata to send with the status. Names are lower case, and values are in wire format."""


class Http2Responses(Http2Connection):
    """The part of a server connection that writes gRPC responses.

    `clock` returns the current time, on the same clock as the timestamps that are passed to
    `receive`. It is used to measure call latency.

    `reply` normally writes a whole response in one step. During a graceful shutdown
    (`draining`), it calls `send_message` and `finish` instead, because only a response that ends
    through `finish` closes the connection after the last call.
    """

    __slots__ = ("clock", "draining", "message_bytes_sent", "response_blocks")

    def __init__(self) -> None:
        super().__init__()
        self.response_blocks = ResponseBlocks()
        self.clock: Callable[[], float] = no_time
        self.draining = False
        self.message_bytes_sent = 0

    def reply(self, call: ResponseStream, body: bytes) -> None:
        """Respond to a unary call with one message and status OK."""
        size = len(body)
        if (
            size >= SMALL_BODY
            or size + 5 > self.fast_limit
            or size + 5 > self.send_window
            or call.state != OPEN
        ):
            if call.state != DONE:
                self.send_message(call, body)
                self.finish(call, status.OK, "")
            return
        sid = call.sid
        call.state = DONE
        del self.streams[sid]
        self.send_window -= size + 5
        self.message_bytes_sent += size
        self.note_sent()
        self.out.append(
            b"".join(
                (
                    HEAD_START,
                    sid,
                    DATA_START[size],
                    sid,
                    MESSAGE_PREFIX[size],
                    body,
                    TAIL_START,
                    sid,
                    TAIL_BLOCK,
                )
            )
        )
        method = call.method
        method.msg_sent += 1
        method.handled[0] += 1
        if method.observe_s is not None:
            method.observe_s(self.clock() - call.started, 0)
        if method.meter is not None:
            took_s = self.clock() - call.started
            method.meter.note(call, call.request_head, 1, call.request_bytes, size, took_s)
        if self.idle:
            self.wake()

    def begin(self, call: ResponseStream, metadata: list[Field]) -> None:
        """Send the response headers, unless they have already been sent."""
        if not call.headers_sent:
            call.headers_sent = True
            self.send_block(call.sid, 0, self.response_blocks.head() + encode_block(metadata))

    def send_message(self, call: ResponseStream, body: bytes) -> None:
        """Send one response message, preceded by the response headers if necessary."""
        if not call.headers_sent:
            call.headers_sent = True
            self.out.append(
                f.frame(f.HEADERS, f.FLAG_END_HEADERS, call.sid, self.response_blocks.head())
            )
        call.method.msg_sent += 1
        size = len(body)
        self._count_sent(call, size)
        prefix = MESSAGE_PREFIX[size] if size < SMALL_BODY else b"\0" + size.to_bytes(4, "big")
        self.send_data(self.sender_of(call), prefix + body)

    def send_messages(self, call: ResponseStream, bodies: list[bytes]) -> None:
        """Send several response messages in as few frames as possible."""
        if not call.headers_sent:
            call.headers_sent = True
            self.out.append(
                f.frame(f.HEADERS, f.FLAG_END_HEADERS, call.sid, self.response_blocks.head())
            )
        call.method.msg_sent += len(bodies)
        parts: list[bytes] = []
        gathered = total = 0
        sender = self.sender_of(call)
        for body in bodies:
            size = len(body)
            total += size
            prefix = MESSAGE_PREFIX[size] if size < SMALL_BODY else b"\0" + size.to_bytes(4, "big")
            if gathered + size + 5 > self.peer_frame_bytes and parts:
                self.send_data(sender, b"".join(parts))
                parts.clear()
                gathered = 0
            parts += (prefix, body)
            gathered += size + 5
        self._count_sent(call, total)
        self.send_data(sender, b"".join(parts))

    def _count_sent(self, call: ResponseStream, size: int) -> None:
        self.message_bytes_sent += size
        call.response_bytes += size
        method = call.method
        if method.meter is not None and method.kind != UNARY:
            method.meter.note(call, call.request_head, 0, 0, size, 0.0)

    def begin_message(self, call: ResponseStream, size: int) -> None:
        """Start a response message of `size` bytes, which `send_part` then sends."""
        sender = self.sender_of(call)
        assert not sender.message_left, f"{sender.message_left} bytes of a message are missing"
        self.begin(call, [])
        call.method.msg_sent += 1
        self._count_sent(call, size)
        sender.message_left = size
        self.send_data(sender, b"\0" + size.to_bytes(4, "big"))

    def send_part(self, call: ResponseStream, part: bytes) -> None:
        """Send the next part of the message that `begin_message` started."""
        sender = self.sender_of(call)
        assert len(part) <= sender.message_left, (len(part), sender.message_left)
        sender.message_left -= len(part)
        self.send_data(sender, part)

    def abort_response(self, stream: Stream) -> None:
        """Discard a stream's unsent output and reset the stream, unless the stream has closed.
        Unlike `reset`, this does not count toward the client's limit of resets."""
        if stream.sid in self.streams:
            self.out.append(f.rst_stream(stream.sid, f.INTERNAL_ERROR))
            if self.idle:
                self.wake()
            self.abort(stream, f.INTERNAL_ERROR)

    def finish(self, call: ResponseStream, code: int, message: str) -> None:
        """End a call with its status, sent as trailers or as a Trailers-Only response.

        In the middle of a message, the client could not read a status, so the stream is reset.
        """
        sender = self.sender_of(call)
        if sender.message_left:
            self.abort_response(call)
            return
        self.count(call, code)
        if code and call.method.on_failure is not None:
            call.method.on_failure(call, code, message)
        call.state = DONE
        call.code = code
        call.text = message
        self.close_sender(sender)

    def count(self, call: ResponseStream, code: int) -> None:
        """Record a finished call in its method's metrics."""
        method = call.method
        method.handled[code if 0 <= code <= 16 else status.UNKNOWN] += 1
        if method.observe_s is not None:
            method.observe_s(self.clock() - call.started, code)
        if method.meter is not None and method.kind == UNARY:
            head, took_s = call.request_head, self.clock() - call.started
            method.meter.note(call, head, 1, call.request_bytes, call.response_bytes, took_s)

    def status_frames(self, call: ResponseStream) -> bytes:
        """Return the frames that end a call. They are built at send time, because their encoding
        depends on the state of the client's HPACK table."""
        if not call.headers_sent:
            block = self.response_blocks.status_only(call.code, call.text)
        elif call.code == status.OK:
            block = self.response_blocks.good_trailers()
            if self.fast_limit < 0:
                self.set_fast_limit()
        else:
            block = self.response_blocks.bad_trailers(call.code, call.text)
        if call.trailers is not None:
            block += encode_block(call.trailers)
        return f.headers_frames(call.sid, f.FLAG_END_STREAM, block, self.peer_frame_bytes)

    def close(self, stream: Stream) -> None:
        """Remove a stream whose response is complete. Reset it if the client is still sending."""
        if not stream.half_closed:
            self.out.append(f.rst_stream(stream.sid, f.NO_ERROR))
        self.forget(stream)

    def set_fast_limit(self) -> None:
        super().set_fast_limit()
        if self.draining or not self.response_blocks.indexed:
            self.fast_limit = -1
