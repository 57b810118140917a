"""The sans-IO HTTP/2 and gRPC server: parses input, opens calls and runs their handlers.

```
  receive(data, now)
    HEADERS, cached block ---> a Call in `streams`                (one dict lookup)
    DATA, END_STREAM, whole message ---> handler(call, body)      (no object per frame)
    anything else ---> Http2Connection.frame                      (general, strict)
  call.reply(body) ---> Http2Responses.reply                      (one join of bytes)
```

Invariants:

* Every open call is in `streams` until the last frame of its response is queued.
* A handler never runs for a rejected request.
* In each method's metrics, the number of started calls (`started`) equals the number of finished
  calls (`handled`) plus the number of open calls.
* Every call in `held`, the queue of calls that are delayed because too much output is unsent, has a
  complete request, and its handler has not run.

Other modules parse request headers (`header_cache`), build responses (`responses`), queue output
(`output`), count cancelled calls (`abandoned`) and limit pings (`abuse_limits`).
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from petcd.base import steps
from petcd.base.scheduler import Job
from petcd.transport import grpc_status as status
from petcd.transport.http import HttpHandler
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2 import timeouts as h2_timeouts
from petcd.transport.http2.abuse_limits import PingLimit
from petcd.transport.http2.call import Call, Http2Dispatcher
from petcd.transport.http2.deadlines import Deadlines
from petcd.transport.http2.exchange import Exchanges, Http2Exchange, head_name
from petcd.transport.http2.frame_format import Http2Error
from petcd.transport.http2.header_cache import HeaderCache
from petcd.transport.http2.output import ignore_output
from petcd.transport.http2.request_headers import Rejection, RequestHeaders
from petcd.transport.http2.stream import AWAITS_UNARY, DONE, OPEN, Stream
from petcd.transport.http2.timeouts import ClientTimeouts
from petcd.transport.limits import (
    ANNOUNCED_TABLE_BYTES,
    CONNECTION_CREDIT_AT,
    CONNECTION_WINDOW,
    DEFAULT_WINDOW,
    HEADER_LIST_BYTES_MAX,
    HEADER_TABLE_BYTES,
    PING_IDLE_INTERVAL_S,
    UNLIMITED_STREAMS,
    UNSENT_CONTROL_BYTES_MAX,
    UNSENT_WRITES_MAX,
)
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Router

_KEEPALIVE: Final = b"\0keepali"
_DRAIN: Final = b"\0\0drain\0"
"""`_KEEPALIVE` and `_DRAIN` are the payloads of the server's keepalive PING and graceful-shutdown
PING. The client echoes the payload in its acknowledgement, so the server can tell which PING was
acknowledged."""
BDP_SAMPLE_BYTES: Final = 16 << 10
"""A Go client sends `BDP_PING` after every response, unless the previous PING is unacknowledged. An
immediate acknowledgement would double the reads and writes of a short call on both sides. The
server therefore waits until it has sent this many bytes, output waits for flow control, or `tick`
runs. A sample of this size is too small to change the client's windows."""
_EXPIRED: Final = Rejection(200, status.DEADLINE_EXCEEDED, "context deadline exceeded")
"""The response to a call whose timeout is zero. Older Go clients send a zero timeout when they
retry a call after its deadline. The server must not run the retry: the first attempt may still be
applied, so a write could take effect twice."""


def no_clock(at: float) -> None:
    """The default `on_deadline`, which does nothing."""


class Http2ServerEngine(Http2Dispatcher):
    """The server side of one HTTP/2 connection.

    `peer` is the client's address. `common_name` is the CN of the client's verified certificate, or
    empty. The driver (the code that owns the socket) may set these callbacks:

    * `on_deadline(at)` asks the driver to call `expire(now)` at the time `at` or slightly later.
    * `on_failure(what, error)` receives a handler's exception. The call ends with INTERNAL.
    * `http_date()` returns the value of the Date header.
    * `clock()` is the source of the times passed to `receive`. It is used to measure call latency.
    """

    __slots__ = (
        "bdp_ack_due",
        "deadlines",
        "exchanges",
        "has_backlog",
        "header_cache",
        "max_streams",
        "on_deadline",
        "pings",
        "preface",
        "router",
        "stop_reason",
        "timeouts",
        "unsent_rejection_bytes",
    )

    def __init__(
        self,
        router: Router,
        limits: TransportLimits,
        peer: str = "",
        http_handler: HttpHandler | None = None,
    ) -> None:
        super().__init__(limits, peer, http_handler)
        self.router = router
        self.on_deadline: Callable[[float], None] = no_clock
        self.max_streams = min(limits.max_concurrent_streams, limits.hard_concurrent_streams)
        self.preface = True
        self.has_backlog = False
        self.header_cache = HeaderCache(self.decoder, router, http_handler is not None)
        self.exchanges = Exchanges()
        self.stop_reason = ""
        self.deadlines = Deadlines()
        self.pings = PingLimit()
        self.bdp_ack_due = 0
        """The `message_bytes_sent` at which to acknowledge `BDP_PING`, or 0 if none is pending."""
        self.timeouts = ClientTimeouts(limits)
        self.unsent_rejection_bytes = 0
        settings = [
            (f.SETTINGS_HEADER_TABLE_SIZE, ANNOUNCED_TABLE_BYTES),
            (f.SETTINGS_MAX_HEADER_LIST_SIZE, HEADER_LIST_BYTES_MAX),
        ]
        if limits.max_concurrent_streams < UNLIMITED_STREAMS:
            settings.append((f.SETTINGS_MAX_CONCURRENT_STREAMS, limits.max_concurrent_streams))
        self.out.append(f.settings_frame(settings))
        self.out.append(f.window_update(f.CONNECTION, CONNECTION_WINDOW - DEFAULT_WINDOW))

    # -- input -----------------------------------------------------------------------------------

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes received at time `now`. Never raises: after a protocol violation, the
        engine queues GOAWAY and sets `closed` and `error`.

        If the scheduler's step is over before the input ends, the engine keeps the rest and sets
        `has_backlog`. The driver must then call `receive` again, with or without new bytes.
        """
        self.has_backlog = False
        if self.closed:
            return
        self.now = now
        self.idle = False
        if self.rest:
            data = self.rest + data
        try:
            pos = self._begin(data) if self.preface else 0
            if pos >= 0:
                self._frames(data, pos)
            else:
                self.rest = data
        except Http2Error as error:
            self.fail(error)
        if self.received >= CONNECTION_CREDIT_AT:
            self.return_credit()

    def _begin(self, data: bytes) -> int:
        """Check the client's connection preface. Return the offset of the SETTINGS frame that
        follows the preface, or -1 if more input is needed."""
        size = len(f.PREFACE)
        if data[:size] != f.PREFACE[: len(data)]:
            raise Http2Error(f.PROTOCOL_ERROR, "bad preface")
        if len(data) < size + 9:
            return -1
        if data[size + 3] != f.SETTINGS or data[size + 4] & f.FLAG_ACK:
            raise Http2Error(f.PROTOCOL_ERROR, "preface without SETTINGS")
        self.preface = False
        return size

    def _frames(self, data: bytes, pos: int) -> None:
        """Process the frames from `pos` on, and save the unprocessed input in `rest`."""
        end = len(data)
        if self.interrupted is not None:
            self.resume_data(self.interrupted)
        while end - pos >= 9 and self.interrupted is None:
            if self.block is None:
                pos = self._fast_frames(data, pos)
                if end - pos < 9 or self.has_backlog:
                    break
            stop = self.frame(data, pos, end)
            if stop < 0 or self.closed:
                break
            pos = stop
            if pos < end and self.is_step_over():
                self.has_backlog = True
                break
        if self.interrupted is not None:
            self.has_backlog = True
        self.rest = data[pos:]

    def _fast_frames(self, data: bytes, pos: int) -> int:
        """The fast path: process frames that open a call or carry its whole request message.

        Returns the position of the first frame that this path cannot handle.
        """
        end = len(data)
        limit = end - 14
        streams, header_cache = self.streams, self.header_cache
        heads = header_cache.heads
        unpack, word_max = f.read_message_frame_header, f.WORD_MAX
        last_kind = 0
        while pos <= limit:
            word, flags, sid, compressed, size = unpack(data, pos)
            stop = pos + 9 + (word >> 8)
            if stop > end or word > word_max:
                break
            kind = word & 0xFF
            if kind == 0:
                stream = streams.get(sid)
                if stream is None or stream.state != AWAITS_UNARY or stream.receiver is not None:
                    break
                if flags != 1 or compressed or size != stop - pos - 14:
                    break
                call: Call = stream  # type: ignore[assignment]  # no other has this state
                self.received += size + 5
                self.dispatch(call, data[pos + 14 : stop])
            elif kind == 1 and flags & 0x0D == 4 and self.last_sid < sid < b"\x80" and sid[3] & 1:
                block = data[pos + 14 if flags & 0x20 else pos + 9 : stop]
                head = heads.get(block) if heads else None
                self.last_sid = sid
                if head is not None:
                    self.open(sid, head, head.timeout_s)
                else:
                    head = header_cache.read_new(block)
                    self.open(sid, head, header_cache.timeout_s)
            else:
                break
            pos = stop
            # Read the clock once per call: after its DATA frame, or after consecutive HEADERS.
            if (kind == 0 or last_kind == 1) and pos < end and self.is_step_over():
                self.has_backlog = True
                break
            last_kind = kind
        return pos

    def is_urgent(self, data: bytes) -> bool:
        """Whether `data`, the next input, has a frame of a lease renewal or a health check.

        Header blocks cannot be decoded out of turn. A block that is not cached is assumed to call
        the same method as the previous request.
        """
        pos = 0
        while len(data) - pos >= 9 and not self.rest:
            header: tuple[int, int, bytes] = f.FRAME_HEADER.unpack_from(data, pos)
            kind, stop = header[0] & 0xFF, pos + 9 + (header[0] >> 8)
            stream = self.streams.get(header[2])
            head: RequestHeaders | None = None
            if kind == f.DATA and isinstance(stream, Call):
                head = stream.head
            elif kind == f.HEADERS:
                head = self.header_cache.heads.get(data[pos + 9 : stop], self.last_head)
            if head is not None and head.method is not None and head.method.is_urgent:
                return True
            pos = stop
        return False

    @property
    def request_name(self) -> str:
        """The method or path of the request that was processed last, for the log."""
        return "" if self.last_head is None else head_name(self.last_head)

    def may_lend(self, credit: int) -> bool:
        buffers = self.buffers
        if buffers is not None and buffers.is_input_tight(self.share, self.reserve_used + credit):
            return False
        return super().may_lend(credit)

    def on_kept(self, stream: Stream, kept: int, change: int) -> None:
        if self.buffers is None:
            return
        self.buffers.requests.charge(self.share, change)
        why = self.buffers.rejection(self.share, kept) if change > 0 else ""
        if why and isinstance(stream, Call):
            stream.end(status.RESOURCE_EXHAUSTED, why)
        elif why and isinstance(stream, Http2Exchange):
            stream.reject(429, f"{why}\n".encode())

    def on_overfull(self, stream: Stream) -> None:
        if isinstance(stream, Call):
            stream.end(status.RESOURCE_EXHAUSTED, "too many request bytes on this connection")
        elif isinstance(stream, Http2Exchange):
            stream.reject(503, b"too many request bytes on this connection\n")

    # -- requests --------------------------------------------------------------------------------

    def on_headers(self, sid: bytes, flags: int, block: bytes) -> None:
        ended = flags & f.FLAG_END_STREAM
        if not sid[3] & 1:
            raise Http2Error(f.PROTOCOL_ERROR, "even stream id")
        if sid <= self.last_sid:
            self._on_trailers(sid, ended, block)
            return
        self.last_sid = sid
        head = self.header_cache.read(block)
        self.open(sid, head, self.header_cache.timeout_s)
        stream = self.streams.get(sid)
        if ended and stream is not None:
            self._ended(stream)

    def _ended(self, stream: Stream) -> None:
        stream.half_closed = True
        if stream.state != DONE:
            stream.ended()

    def _on_trailers(self, sid: bytes, ended: int, block: bytes) -> None:
        self.header_cache.skip_block(block)
        stream = self.streams.get(sid)
        if stream is None:
            return  # the response ended before the client finished its request
        if stream.half_closed:
            self.reset(stream, f.STREAM_CLOSED)
        elif not ended:
            self.reset(stream, f.PROTOCOL_ERROR)
        else:
            self._ended(stream)
            if stream.receiver is not None:
                self.recount(stream, stream.receiver)

    def open(self, sid: bytes, head: RequestHeaders, timeout_s: float | None) -> None:
        """Open or reject a new stream whose headers have arrived."""
        self.note_traffic()
        method = head.method
        if method is None or self._refuses_streams():
            self._open_other(sid, head)
            return
        deadline = None
        if timeout_s is not None:
            if timeout_s == 0:
                self._reject(sid, _EXPIRED)
                return
            deadline = self.now + timeout_s
            if not self.deadlines.armed:
                self.deadlines.armed = True
                self.on_deadline(deadline)
        head.calls.count += 1
        if method.kind == UNARY:
            self.streams[sid] = Call(self, sid, AWAITS_UNARY, self.now, head, method, deadline)
            return
        call = Call(self, sid, OPEN, self.now, head, method, deadline)
        self.streams[sid] = call
        self.last_head = head
        self.guard(call, method.handler, call)

    def _refuses_streams(self) -> bool:
        """Cancelled calls do not count toward an announced limit, as the client cannot see them."""
        count = len(self.streams)
        is_full = count + self.abandoned.count >= self.limits.hard_concurrent_streams
        return is_full or count >= self.max_streams or self.draining

    def _open_other(self, sid: bytes, head: RequestHeaders) -> None:
        if self._refuses_streams():
            self.control(f.rst_stream(sid, f.REFUSED_STREAM))
            self.note_sent()
        elif head.malformed:
            self.control(f.rst_stream(sid, f.PROTOCOL_ERROR))
        elif head.rejection is not None:
            self._reject(sid, head.rejection)
        else:
            self.streams[sid] = Http2Exchange(self, self.exchanges, sid, head)

    def _reject(self, sid: bytes, rejection: Rejection) -> None:
        block = self.response_blocks.status_only(
            rejection.code, rejection.text, rejection.http_status
        )
        headers = f.headers_frames(sid, f.FLAG_END_STREAM, block, self.peer_frame_bytes)
        self.out.append(headers + f.rst_stream(sid, f.NO_ERROR))
        self.unsent_rejection_bytes += len(headers)
        self.note_sent()

    def take_output(self) -> bytes:
        """Serve the gRPC calls and HTTP requests that were delayed by unsent output or by the
        per-iteration request limit, then return the bytes to write."""
        if self.held:
            self.on_queue_shrunk()
        self.exchanges.begin_iteration(self)
        self.unsent_rejection_bytes = 0
        if self.bdp_ack_due and (self.queued_bytes or self.message_bytes_sent >= self.bdp_ack_due):
            self._ack_bdp_ping()
        data = super().take_output()
        if not data and (
            self.exchanges.wants_iteration(self) or (self.held and not self.is_full())
        ):
            self.wake()
        return data

    # -- the client's other frames ---------------------------------------------------------------

    def on_reset(self, sid: bytes, code: int) -> None:
        stream = self.streams.get(sid)
        if stream is not None:
            self.idle_frames -= 1  # Cancelling a call is ordinary traffic, and no control frame.
            self.abort(stream, code)

    def on_goaway(self, last_sid: bytes, code: int, reason: bytes) -> None:
        """Ignore the client's GOAWAY. Open streams continue until the client disconnects."""

    def ack_ping(self, data: bytes) -> None:
        if data == f.BDP_PING and not self.bdp_ack_due:
            self.bdp_ack_due = self.message_bytes_sent + BDP_SAMPLE_BYTES
        else:
            super().ack_ping(data)

    def _ack_bdp_ping(self) -> None:
        self.bdp_ack_due = 0
        self.out.append(f.frame(f.PING, f.FLAG_ACK, f.CONNECTION, f.BDP_PING))

    def on_ping(self) -> None:
        allowed = self.limits.keepalive_min_time_s if self.streams else PING_IDLE_INTERVAL_S
        self.pings.ping(self.sent_since_ping, allowed, self.now)
        self.sent_since_ping = False

    def on_setting(self, number: int, value: int) -> None:
        if number == f.SETTINGS_HEADER_TABLE_SIZE and value < HEADER_TABLE_BYTES:
            self.response_blocks.use_literals()

    # -- timeouts and shutdown ---------------------------------------------------------------------

    def expire(self, now: float) -> float | None:
        """End the calls whose deadline has passed. Returns the next deadline, if there is one."""
        late, following = self.deadlines.expire(self.streams, now)
        for call in late:
            call.end(status.DEADLINE_EXCEEDED, "context deadline exceeded")
        return following

    def tick(self, now: float) -> None:
        """Enforce the keepalive, preface and header timeouts. May set `closed`."""
        if self.bdp_ack_due:
            self._ack_bdp_ping()
            if self.idle:
                self.wake()
        unfinished = b"preface" if self.preface else b"" if self.block is None else self.block_sid
        due = self.timeouts.due_action(now, self.now, unfinished, self.preface)
        if due == h2_timeouts.TOO_SLOW:
            self.fail(Http2Error(f.ENHANCE_YOUR_CALM, "request headers took too long"))
        elif due == h2_timeouts.DISCONNECT:
            self.connection_lost()
        elif due == h2_timeouts.PING:
            self._ping(_KEEPALIVE)

    def _ping(self, data: bytes) -> None:
        self.out.append(f.frame(f.PING, 0, f.CONNECTION, data))
        if self.idle:
            self.wake()

    def drain(self, reason: str) -> None:
        """Start a graceful shutdown. `closed` becomes true when all open calls have finished.

        Two steps ensure that no call in flight is lost. First, the server sends a GOAWAY with the
        highest possible stream ID, so that calls already in transit are still accepted. It also
        ends open-ended streams such as watches with UNAVAILABLE and `reason`, and sends a PING.
        Second, when the PING's acknowledgement shows that the client has read the GOAWAY, the
        server sends the final GOAWAY with the ID of the last stream that it accepted. The status
        must be UNAVAILABLE because many clients resume a watch only after that status.
        """
        if not self.draining and not self.closed:
            self.stop_reason = reason
            self.out.append(f.goaway(b"\x7f\xff\xff\xff", f.NO_ERROR, b"graceful_stop"))
            self._end_streaming_calls()
            self._ping(_DRAIN)

    def _end_streaming_calls(self) -> None:
        """End the streaming calls on which the client can still send, as they may never finish."""
        for stream in list(self.streams.values()):
            if isinstance(stream, Call) and stream.is_streaming and not stream.half_closed:
                stream.end(status.UNAVAILABLE, self.stop_reason)

    def end_open_calls(self) -> None:
        """End all open calls with UNAVAILABLE when the shutdown's grace period is over."""
        if self.closed:
            return
        for stream in list(self.streams.values()):
            if isinstance(stream, Call):
                stream.end(status.UNAVAILABLE, self.stop_reason)
        self.closed = True

    @property
    def lingers(self) -> bool:
        """Whether the connection closed because of a protocol error. The caller then keeps the
        socket open briefly, so that the client can read the reason."""
        return self.error is not None

    @property
    def wants_input(self) -> bool:
        """Whether the driver (the code that owns the socket) should keep reading from the socket.

        Reading pauses only while the socket's send buffer is full and at least `UNSENT_WRITES_MAX`
        writes, or too many bytes of rejections, are waiting for it. Pausing is safe then, because
        no input from the client could unblock the output. If only the flow-control windows are
        exhausted, reading must continue so that WINDOW_UPDATE frames arrive.
        """
        return not self.write_paused or (
            len(self.out) < UNSENT_WRITES_MAX
            and self.unsent_rejection_bytes < UNSENT_CONTROL_BYTES_MAX
        )

    def on_pong(self, data: bytes) -> None:
        if data == _DRAIN and not self.draining:
            self._end_streaming_calls()
            self.draining = True
            self.set_fast_limit()
            self.out.append(f.goaway(self.last_sid, f.NO_ERROR, b"graceful_stop"))
            self._close_when_drained()

    def _close_when_drained(self) -> None:
        if self.draining and not self.streams:
            self.closed = True
            if self.idle:
                self.wake()

    def abort_streams(self, code: int) -> None:
        """Abort every stream. If there are many streams, their handlers are told in steps."""
        streams = list(self.streams.values())
        self.held.clear()
        self.reserve_waiting.clear()
        step = partial(self._abort_batch, streams, code)
        if step() and self.share is not None:
            Job(self.share, "closing a connection", step).start()

    def _abort_batch(self, streams: list[Stream], code: int) -> bool:
        batch = streams[: steps.STEP_ROWS] if self.share is not None else streams[:]
        del streams[: len(batch)]
        for stream in batch:
            self.abort(stream, code)
        return bool(streams)

    def connection_lost(self) -> None:
        super().connection_lost()
        self.on_output = ignore_output  # The driver's callbacks would form reference cycles.
        self.on_deadline = no_clock

    def forget(self, stream: Stream) -> None:
        super().forget(stream)
        if self.held:
            self.held.pop(stream.sid, None)
        if self.draining:
            self._close_when_drained()
