"""The sans-IO HTTP/2 and gRPC client engine. A driver (the code that owns the socket) runs the
engine, with either blocking or asyncio I/O.

```
engine = Http2ClientEngine(authority=b"localhost:2379")
call = engine.unary(b"/etcdserverpb.KV/Put", body, timeout_s=5.0)
while call.status is None:
    socket.sendall(engine.take_output())
    engine.receive(socket.recv(65536), now)
call.messages, call.status, call.details
```

A call's response messages go to `on_message` if it is set, and otherwise to `messages`. A call ends
exactly once: `status` is set and `on_end` is called. Calls beyond the server's concurrency limit
wait inside the engine. If a failed call's `unprocessed` attribute is true, the server certainly did
not process the call, so retrying is safe.

The engine has no socket and no clock, so the driver must cancel calls at their deadline. The engine
does not retry or choose endpoints. Importing this module must stay cheap, because the command-line
tools load it at startup.
"""

from collections.abc import Sequence

from petcd.transport import grpc_status as status
from petcd.transport.grpc_status import is_grpc, percent_decode, status_of_http
from petcd.transport.hpack import Field
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.client_call import CallSender, ClientCall
from petcd.transport.http2.client_headers import ClientHeaders
from petcd.transport.http2.connection import decode_block
from petcd.transport.http2.frame_format import Http2Error
from petcd.transport.http2.stream import (
    DONE,
    PREFIX_BYTES,
    Receiver,
    Stream,
)
from petcd.transport.limits import (
    CLIENT_STREAM_WINDOW,
    CONNECTION_CREDIT_AT,
    CONNECTION_WINDOW,
    DEFAULT_WINDOW,
    HEADER_CACHE_BLOCK_BYTES_MAX,
    HEADER_CACHE_ENTRIES_MAX,
    HEADER_LIST_BYTES_MAX,
    UNLIMITED_STREAMS,
    WINDOW_MAX,
)

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

RECEIVE_BYTES_MAX: Final = (1 << 31) - 1
"""The default size limit for a received message, as in etcd's Go client."""
SID_MAX: Final = 0x7FFFFFFF
PONG_PAUSE_S: Final = 0.01
"""How long the client delays its acknowledgement of `BDP_PING`. After the delay, the
acknowledgement is sent with the next call. There is no delay if data is waiting for flow-control
credit. Without the delay, the server would send a new PING for each short call, and the client
would have to wake up for two more packets: the PING and its acknowledgement."""
_NEVER: Final = b"\xff" * 5
"""The value of `head_start` and `end_start` while no response is cached. `receive` compares
incoming bytes with those two attributes to recognize a repeat of the cached response. No valid
frame starts with this value, so the comparison always fails."""


class Http2ClientEngine(CallSender):
    """The client side of one HTTP/2 connection.

    `authority` is the server's `host:port`, and `scheme` is b"http" or b"https". `goaway` becomes
    (code, reason) when the server sends GOAWAY, after which no new call can start.

    Most responses differ only in stream ID and message, so the fast path compares their bytes with
    those of an earlier successful response. `head_start` holds the bytes of that response's HEADERS
    frame before the stream ID, and `head_block` holds the bytes after the stream ID. `end_start`
    and `end_block` hold the corresponding parts of the trailers frame.
    """

    __slots__ = (
        "due_pong",
        "due_pong_at",
        "end_block",
        "end_start",
        "goaway",
        "good_end",
        "good_head",
        "head_block",
        "head_start",
        "heads",
        "max_streams",
        "next_id",
        "pongs",
        "request_headers",
    )

    def __init__(
        self,
        *,
        authority: bytes,
        scheme: bytes = b"http",
        user_agent: bytes = b"petcd",
        max_message_bytes: int = RECEIVE_BYTES_MAX,
    ) -> None:
        super().__init__(max_message_bytes)
        self.request_headers = ClientHeaders(
            authority=authority, scheme=scheme, user_agent=user_agent
        )
        self.stream_window = CLIENT_STREAM_WINDOW
        self.goaway: tuple[int, str] | None = None
        self.heads: dict[bytes, list[Field]] = {}
        self.good_head: list[Field] | None = None
        self.good_end: list[Field] | None = None
        self.head_start = self.end_start = _NEVER
        self.head_block = self.end_block = b""
        self.due_pong = b""
        self.due_pong_at = 0.0
        self.max_streams = UNLIMITED_STREAMS
        self.next_id = 1
        self.pongs = 0
        self.chunk_bytes = WINDOW_MAX
        self.out.append(f.PREFACE)
        self.out.append(
            f.settings_frame(
                [
                    (f.SETTINGS_ENABLE_PUSH, 0),
                    (f.SETTINGS_INITIAL_WINDOW_SIZE, CLIENT_STREAM_WINDOW),
                    (f.SETTINGS_MAX_HEADER_LIST_SIZE, HEADER_LIST_BYTES_MAX),
                ]
            )
        )
        self.out.append(f.window_update(f.CONNECTION, CONNECTION_WINDOW - DEFAULT_WINDOW))

    @property
    def is_exhausted(self) -> bool:
        """Whether every stream ID is used, or is reserved for a waiting call.

        The open calls continue, and new calls need a new connection.
        """
        return self.next_id + 2 * len(self.waiting) > SID_MAX

    # -- calls -----------------------------------------------------------------------------------

    def unary(
        self,
        path: bytes,
        body: bytes,
        metadata: Sequence[Field] = (),
        timeout_s: float | None = None,
    ) -> ClientCall:
        """Start a call with exactly one request message (unary or server-streaming)."""
        block = self.request_headers.block(path, metadata, timeout_s)
        call = ClientCall(self, block)
        size = len(body) + PREFIX_BYTES
        if (
            self.waiting
            or self.closed
            or self.goaway is not None
            or size > self.fast_limit
            or size > self.send_window
            or len(block) > self.peer_frame_bytes
            or len(self.streams) >= self.max_streams
            or self.next_id > SID_MAX
        ):
            self._begin(call)
            call.send(body, last=True)
            return call
        sid = self._new_sid(call)
        call.half_sent = True
        self.send_window -= size
        self.out += (
            f.FRAME_HEADER.pack(len(block) << 8 | f.HEADERS, f.FLAG_END_HEADERS, sid),
            block,
            f.MESSAGE_FRAME_HEADER.pack(size << 8 | f.DATA, f.FLAG_END_STREAM, sid, 0, len(body)),
            body,
        )
        self.note_traffic()
        if self.idle:
            self.wake()
        return call

    def open(
        self, path: bytes, metadata: Sequence[Field] = (), timeout_s: float | None = None
    ) -> ClientCall:
        """Start a call whose messages follow through `send`.

        Metadata names must be lower case, and `-bin` values are raw bytes. If the connection is
        closed, exhausted or has received GOAWAY, the call ends immediately with UNAVAILABLE.
        """
        call = ClientCall(self, self.request_headers.block(path, metadata, timeout_s))
        self._begin(call)
        return call

    def _send_pong(self) -> None:
        pong, self.due_pong = self.due_pong, b""
        super().ack_ping(pong)

    def _begin(self, call: ClientCall) -> None:
        """Start a call without the fast path, or queue the call if the server's limit on concurrent
        streams is reached.

        If the client has been delaying a PING acknowledgement, send that first. The call may send a
        lot of data, and the server grows its flow-control windows only after it gets the
        acknowledgement.
        """
        if self.due_pong:
            self._send_pong()
        if self.closed or self.goaway is not None or self.is_exhausted:
            self._never_sent(call)
        elif len(self.streams) >= self.max_streams or self.waiting:
            self.waiting.append(call)
        else:
            self._start(call)

    def _start(self, call: ClientCall) -> None:
        sid = self._new_sid(call)
        sender = call.sender
        if sender is not None:
            sender.sid = sid
        self.send_block(sid, 0, call.block)
        pending, call.pending = call.pending, []
        for data, last in pending:
            self.send(call, data, last)

    def _new_sid(self, call: ClientCall) -> bytes:
        """Assign the next stream ID to a call and register the call."""
        if self.due_pong and self.now >= self.due_pong_at:
            self._send_pong()
        sid = self.next_id.to_bytes(4, "big")
        self.next_id += 2
        self.last_sid = call.sid = sid
        self.streams[sid] = call
        return sid

    def ping(self, data: bytes = bytes(8)) -> None:
        """Send a PING with an 8-byte payload. The acknowledgement increments `pongs`."""
        self.out.append(f.frame(f.PING, 0, f.CONNECTION, data))
        if self.idle:
            self.wake()

    def probe(self) -> None:
        """Send an empty SETTINGS frame. The server must acknowledge the frame, and gRPC servers do
        not limit the rate of these frames as they limit PING frames."""
        self.out.append(f.settings_frame([]))
        if self.idle:
            self.wake()

    def finish(self) -> None:
        """Queue GOAWAY with NO_ERROR and end all calls. The driver then flushes and closes."""
        if not self.closed:
            self.out.append(f.goaway(f.CONNECTION, f.NO_ERROR, b""))
            self._end_all("the client connection is closing")

    # -- input -----------------------------------------------------------------------------------

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes received at time `now`. Never raises. Afterwards, the caller must check
        `closed`, `error` and `goaway` to learn whether the connection is still usable."""
        if self.closed:
            return
        self.now = now
        self.idle = False
        if self.rest:
            data = self.rest + data
        try:
            self._frames(data)
        except Http2Error as error:
            self.fail(error)
        if self.received >= CONNECTION_CREDIT_AT:
            self.return_credit()

    def _frames(self, data: bytes) -> None:
        pos = 0
        end = len(data)
        while end - pos >= 9:
            if data[pos : pos + 5] == self.head_start:  # quicker than `startswith`
                stop = self._whole_response(data, pos, end)
            else:
                stop = self._message_frame(data, pos, end) if end - pos >= 14 else -1
            if stop < 0:
                stop = self.frame(data, pos, end)
            if stop < 0 or self.closed:
                break
            pos = stop
        self.rest = data[pos:]

    def _whole_response(self, data: bytes, pos: int, end: int) -> int:
        """The fastest receive path: handle a successful response with exactly one message, if the
        whole response is in `data` at `pos`.

        Returns the position after the response. For any other input, returns -1 and changes
        nothing.
        """
        at = pos + 9 + len(self.head_block)
        if end - at < 14 or self.block is not None or data[pos + 9 : at] != self.head_block:
            return -1
        word, flags, sid, compressed, size = f.read_message_frame_header(data, at)
        stop = at + 14 + size
        after = stop + 9 + len(self.end_block)
        if (
            word != size + PREFIX_BYTES << 8
            or word > f.WORD_MAX
            or flags
            or compressed
            or data[pos + 5 : pos + 9] != sid
            or data[stop:after] != self.end_start + sid + self.end_block
        ):
            return -1
        call = self.streams.get(sid)
        if (
            not isinstance(call, ClientCall)
            or call.headers is not None
            or not call.half_sent
            or call.sender is not None
            or call.on_message is not None
            or call.on_headers is not None
            or size > self.max_message_bytes
        ):
            return -1
        assert self.good_head is not None and self.good_end is not None
        self.received += size + PREFIX_BYTES
        self.note_traffic()
        call.headers, call.trailers = self.good_head, self.good_end
        call.messages.append(data[at + 14 : stop])
        call.half_closed = True
        call.state = DONE
        del self.streams[sid]
        if self.waiting:
            self._start_waiting()
        call.end(status.OK, "")
        return after

    def _message_frame(self, data: bytes, pos: int, end: int) -> int:
        """The fast path for streaming calls: handle a DATA frame that holds exactly one message, if
        the stream's receive window needs no update yet.

        Returns the position after the frame, or -1 for any other input.
        """
        word, flags, sid, compressed, size = f.read_message_frame_header(data, pos)
        stop = pos + 9 + (word >> 8)
        if word & 0xFF or flags or compressed or stop != pos + 14 + size or stop > end:
            return -1
        call = self.streams.get(sid)
        if not isinstance(call, ClientCall) or self.block is not None or word > f.WORD_MAX:
            return -1
        receiver = call.receiver
        if (
            receiver is None
            or receiver.buffer
            or call.half_closed
            or size > self.max_message_bytes
            or receiver.window < CLIENT_STREAM_WINDOW // 2 + size + 5
        ):
            return -1
        receiver.window -= size + 5
        self.received += size + 5
        self.note_traffic()
        call.take(data[pos + 14 : stop])
        return stop

    def on_headers(self, sid: bytes, flags: int, block: bytes) -> None:
        fields = self.heads.get(block)
        if fields is None:
            fields = self._learn(block)
        stream = self.streams.get(sid)
        if stream is None:
            if sid > self.last_sid or not sid[3] & 1:
                raise Http2Error(f.PROTOCOL_ERROR, "HEADERS on an idle stream")
            return
        assert isinstance(stream, ClientCall)
        self.note_traffic()
        if stream.half_closed:
            self.reset(stream, f.STREAM_CLOSED)
        elif flags & f.FLAG_END_STREAM:
            self._on_trailers(stream, fields)
            if fields is self.good_end and self.end_start == _NEVER and block in self.heads:
                both = f.FLAG_END_HEADERS | f.FLAG_END_STREAM
                self.end_start = f.frame_start(f.HEADERS, both, len(block))
                self.end_block = block
        elif stream.headers is not None:
            self.cancel(
                stream, status.INTERNAL, "a HEADERS frame cannot appear in the middle of a stream"
            )
        else:
            self._on_response(stream, fields)
            if fields is self.good_head and self.head_start == _NEVER and block in self.heads:
                self.head_start = f.frame_start(f.HEADERS, f.FLAG_END_HEADERS, len(block))
                self.head_block = block

    def _learn(self, block: bytes) -> list[Field]:
        changes = self.decoder.changes
        fields = decode_block(self.decoder, block)
        if changes != self.decoder.changes or len(self.heads) >= HEADER_CACHE_ENTRIES_MAX:
            self.heads.clear()
            # Also forget the cached response that `receive` compares incoming bytes with. After a
            # change to the HPACK table, the same bytes may decode to different headers.
            self.head_start = self.end_start = _NEVER
        if changes == self.decoder.changes and len(block) <= HEADER_CACHE_BLOCK_BYTES_MAX:
            self.heads[block] = fields
        return fields

    def _on_response(self, call: ClientCall, fields: list[Field]) -> None:
        if first(fields, b":status")[:1] == b"1":
            return  # an interim response; the final response follows
        # Skip validation if these are the headers that were last found valid (`good_head`). `is`
        # suffices, because the cache `self.heads` returns the same list for the same bytes.
        if fields is not self.good_head:
            rejection = _http_rejection(fields)
            if rejection is not None:
                self.cancel(call, rejection[0], rejection[1])
                return
            self.good_head = fields
            self.head_start = _NEVER
        call.headers = fields
        if call.receiver is None:
            call.receiver = Receiver(self.stream_window)
        if call.on_headers is not None:
            call.on_headers()

    def _on_trailers(self, call: ClientCall, fields: list[Field]) -> None:
        call.half_closed = True
        rejection = None
        if call.headers is None:
            call.headers = fields
            if not first(fields, b"grpc-status"):
                rejection = _http_rejection(fields)
        call.trailers = fields
        if call.receiver is not None and call.receiver.buffer:
            rejection = (status.INTERNAL, "unexpected EOF")
        if fields is self.good_end and rejection is None:
            code, details = status.OK, ""
        else:
            code, details = _outcome(fields) if rejection is None else rejection
            if code == status.OK and not details:
                self.good_end = fields
                self.end_start = _NEVER
        if not call.half_sent or call.queued_bytes:
            self.out.append(f.rst_stream(call.sid, f.NO_ERROR))
        self.forget(call)
        call.end(code, details)

    def on_reset(self, sid: bytes, code: int) -> None:
        stream = self.streams.get(sid)
        if isinstance(stream, ClientCall):
            stream.unprocessed = code == f.REFUSED_STREAM
            self.abort(stream, code)

    def on_goaway(self, last_sid: bytes, code: int, reason: bytes) -> None:
        self.goaway = (code, reason.decode("utf-8", "replace"))
        for sid, stream in list(self.streams.items()):
            if sid > last_sid and isinstance(stream, ClientCall):
                self.forget(stream)
                self._never_sent(stream)
        self._start_waiting()

    def on_setting(self, number: int, value: int) -> None:
        if number == f.SETTINGS_MAX_CONCURRENT_STREAMS:
            self.max_streams = value
            self._start_waiting()

    def ack_ping(self, data: bytes) -> None:
        if data == f.BDP_PING and not self.due_pong and not self.queued_bytes:
            self.due_pong = data
            self.due_pong_at = self.now + PONG_PAUSE_S
        else:
            super().ack_ping(data)

    def on_pong(self, data: bytes) -> None:
        self.pongs += 1

    # -- closing -----------------------------------------------------------------------------------

    def forget(self, stream: Stream) -> None:
        super().forget(stream)
        if self.waiting:
            self._start_waiting()

    def _start_waiting(self) -> None:
        waiting = self.waiting
        gone = self.closed or self.goaway is not None
        while waiting and (gone or len(self.streams) < self.max_streams):
            call = waiting.popleft()
            if gone:
                self._never_sent(call)
            else:
                self._start(call)

    def _never_sent(self, call: ClientCall) -> None:
        call.state = DONE
        call.unprocessed = True
        call.end(status.UNAVAILABLE, self._close_reason())

    def _close_reason(self) -> str:
        if self.goaway is not None:
            code, reason = self.goaway
            return f"the server is going away: {reason or f.ERROR_NAMES.get(code, str(code))}"
        if self.is_exhausted and not self.closed:
            return "the connection has no stream IDs left"
        return "the connection is closed" if self.error is None else str(self.error)

    def connection_lost(self, reason: str = "error reading from server: EOF") -> None:
        """End every open call with UNAVAILABLE and `reason`, because the socket has closed."""
        self._end_all(reason)
        self.out.clear()

    def abort_streams(self, code: int) -> None:
        self._end_all("connection error" if self.error is None else str(self.error))

    def _end_all(self, reason: str) -> None:
        self.closed = True
        for stream in list(self.streams.values()):
            self.forget(stream)
            if isinstance(stream, ClientCall):
                stream.end(status.UNAVAILABLE, reason)
        self._start_waiting()
        self.ready.clear()

    def last_peer_sid(self) -> bytes:
        return f.CONNECTION


def first(fields: Sequence[Field], name: bytes) -> bytes:
    """Return the first value of a field, or empty bytes if it is absent."""
    for field in fields:
        if field[0] == name:
            return field[1]
    return b""


def _http_rejection(fields: list[Field]) -> tuple[int, str] | None:
    """Return the gRPC status code and message with which to fail a call whose response is not gRPC,
    for example a proxy's error page or a response from the wrong port. Return None for a gRPC
    response."""
    http_status = first(fields, b":status")
    if not http_status.isdigit() or len(http_status) > 3:
        return status.INTERNAL, "malformed header: missing HTTP status"
    content_type = first(fields, b"content-type")
    if http_status != b"200":
        number = int(http_status)
        text = f"unexpected HTTP status code received from server: {number}"
        return status_of_http(number), text
    if not is_grpc(content_type):
        shown = content_type.decode("utf-8", "replace")
        return status.UNKNOWN, f'transport: received unexpected content-type "{shown}"'
    return None


def _outcome(fields: list[Field]) -> tuple[int, str]:
    """Return the status code and message in the trailers."""
    code = first(fields, b"grpc-status")
    if not code.isdigit() or len(code) > 9:
        return status.UNKNOWN, "malformed grpc-status" if code else ""
    return int(code), percent_decode(first(fields, b"grpc-message"))
