"""The sans-IO HTTP/1.1 server: parses requests, runs the handler and orders the responses.

```
  receive -> headers (`head`) -> body (`body`) -> handler(request, responder)
                                                  responder -> buffer -> take_output
                                 or streamed   -> the sink from `open_sink`
```

A connection's requests are served one at a time, and only a few per event-loop iteration
(`RequestBudget`). Pipelined requests also wait until earlier responses have been written. If too
much input is waiting, `wants_input` becomes false and the driver (the code that owns the socket)
stops reading.

A client that half-closes the connection still gets its responses. A malformed request gets an error
status, and the connection closes. A handler can take over the connection for another protocol with
`Http1Responder.switch`.

This engine has the same interface as the HTTP/2 server engine, so one driver can run either. The
`responder` module encodes the responses. Compression and CONNECT are not supported. Source: RFC
9110, RFC 9112.
"""

from collections.abc import Callable

from petcd.transport.buffer_budget import BufferBudget
from petcd.transport.http import BodySink, HttpHandler, HttpRequest, RequestBudget, SinkOpener
from petcd.transport.http1.body import BodyReader
from petcd.transport.http1.head import (
    HeaderSection,
    HttpError,
    RequestLine,
    check_version,
    parse_header_section,
    parse_request_line,
)
from petcd.transport.http1.responder import (
    REASONS,
    Http1Output,
    Http1Responder,
    ignore_output,
    status_line,
)
from petcd.transport.limits import (
    HALF_CLOSED_S,
    HEADER_CACHE_BLOCK_BYTES_MAX,
    HEADER_SECTIONS_MAX,
    HTTP_HEADER_BYTES_MAX,
    HTTP_PIPELINE_BYTES_MAX,
    SINK_BODY_BYTES_MAX,
)
from petcd.transport.options import TransportLimits


class Http1ServerEngine(Http1Output):
    """The server side of one HTTP/1.1 connection.

    When `closed` is true, the driver (the code that owns the socket) must write the remaining
    output and close the socket. While `wants_input` is false, the driver must stop reading.
    `common_name` is the CN of the client's verified certificate, or empty. If output is queued
    outside a call to `receive`, the engine calls `on_output` once, so that the driver calls
    `take_output`.
    """

    __slots__ = (
        "_body",
        "_body_bytes_max",
        "_budget",
        "_drain_due",
        "_ended_at",
        "_handler",
        "_head",
        "_head_from",
        "_line",
        "_paused_at",
        "_responder",
        "_rest",
        "_section",
        "_sections",
        "_since",
        "_sink",
        "_switched",
        "_takes_more",
        "_working",
        "buffers",
        "common_name",
        "draining",
        "is_tls",
        "kept_bytes",
        "limits",
        "lingers",
        "now",
        "on_failure",
        "open_sink",
        "wants_input",
        "write_paused",
    )

    def __init__(
        self,
        handler: HttpHandler,
        limits: TransportLimits,
        peer: str,
        http_date: Callable[[], bytes],
    ) -> None:
        super().__init__(http_date)
        self._handler = handler
        self.limits = limits
        self.peer = peer
        self.common_name = ""
        self.is_tls = False
        self.on_failure: Callable[[str, Exception], None] = lambda what, error: None
        self.open_sink: SinkOpener | None = None
        self.buffers: BufferBudget | None = None
        self.kept_bytes = 0  # of an incomplete request body
        self.now = 0.0
        self.lingers = False
        """Whether the client may still be sending when the server closes the connection. If so, the
        code that owns the socket must keep reading for a while. Closing a socket with unread input
        causes a TCP reset, which could make the client lose the response."""
        self.draining = False
        self.wants_input = True
        self.write_paused = False
        self._paused_at = 0.0
        self._drain_due = False
        self._ended_at: float | None = None
        """When the client closed its half of the connection."""
        self._budget = RequestBudget()
        self._rest = b""
        self._head_from = 0
        self._head = b""
        """The raw request line and headers that `_line` and `_section` were parsed from, or empty
        if they are too long to cache. Many clients send identical bytes in each request."""
        self._body_bytes_max = 0
        self._line: RequestLine | None = None
        self._section: HeaderSection | None = None
        self._sections: dict[bytes, HeaderSection] = {}
        self._body: BodyReader | None = None
        self._sink: BodySink | None = None
        self._responder: Http1Responder | None = None
        self._since = 0.0
        self._working = False
        self._switched: Callable[[bytes], None] | None = None
        """The callback that receives all input after the connection has switched from HTTP to
        another protocol, such as WebSocket."""
        self._takes_more = True
        """Whether `_switched` currently wants more input."""

    # -- input -----------------------------------------------------------------------------------

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes received at time `now`. Never raises: after invalid input, the engine
        queues an error response and sets `closed`."""
        if self.closed:
            return
        if self._switched is not None:
            self.now = now
            self._idle = False
            self._feed_switched(data)
            return
        if (not self._rest and self._body is None) or self._sink is not None:
            self._since = now
        self.now = now
        self._rest = self._rest + data if self._rest else data
        self._idle = False
        self._work()

    def _work(self) -> None:
        """Serve buffered requests, stopping at an incomplete request or a pending response."""
        self._working = True
        try:
            while (self._responder is None or self._sink is not None) and not self.closed:
                if not self._step():
                    break
        except HttpError as error:
            self.reject(error)
        self._working = False
        if self._switched is not None:
            data, self._rest = self._rest, b""
            if data:
                self._feed_switched(data)
            return
        if self._sink is not None:
            self.wants_input = not self._sink.full
            return
        is_busy = self._responder is not None or self._budget.waits
        self.wants_input = not is_busy or len(self._rest) < HTTP_PIPELINE_BYTES_MAX
        if self._ended_at is not None and not is_busy:
            self.closed = True  # the rest of an incomplete request will never arrive

    def _step(self) -> bool:
        """Process one part of a request. Return False if more input is needed."""
        if self._body is None:
            if not self._take_head():
                return False
            if self._serve_whole():
                return True
            if not self._begin_body():
                return False
        body, sink = self._body, self._sink
        assert body is not None
        if not body.done and (sink is None or not sink.full):
            taken = body.feed(self._rest, 0)
            self._rest = self._rest[taken:]
        if sink is not None:
            return self._feed_sink(body, sink)
        if not body.done:
            self._charge(len(body.body))
            return False
        self._charge(0)
        self._serve(bytes(body.body))
        return True

    def _charge(self, body_bytes: int) -> None:
        """Count the incomplete body toward the memory budget. Raises HttpError if the body has
        grown and does not fit."""
        if self.buffers is not None:
            change, self.kept_bytes = body_bytes - self.kept_bytes, body_bytes
            self.buffers.requests.charge(self.share, change)
            why = self.buffers.rejection(self.share, body_bytes) if change > 0 else ""
            if why:
                raise HttpError(429, why)

    def _take_head(self) -> bool:
        rest = self._rest
        if not rest or not self._budget.may_serve(self._out_bytes, self.share):
            return False
        if rest[:2] == b"\r\n":  # RFC 9112, 2.2: some clients send an extra empty line
            rest = self._rest = rest[2:]
        if self._head and rest.startswith(self._head):
            end = len(self._head)
        else:
            end = rest.find(b"\r\n\r\n", max(self._head_from - 3, 0))
            if (len(rest) if end < 0 else end) > HTTP_HEADER_BYTES_MAX:
                raise HttpError(431, "request headers too large")
            if end < 0:
                self._head_from = len(rest)
                return False
            end += 4
            self._read_head(rest[:end])
        self._head_from = 0
        self._rest = rest[end:]
        return True

    def _read_head(self, head: bytes) -> None:
        """Parse the request line and headers. Raises HttpError."""
        first = head.find(b"\r\n")
        line = parse_request_line(head[:first])
        raw = head[first + 2 : -2]
        section = self._sections.get(raw)
        if section is None:
            section = parse_header_section(raw)
            if len(self._sections) >= HEADER_SECTIONS_MAX:
                self._sections.clear()
            if len(raw) <= HEADER_CACHE_BLOCK_BYTES_MAX:
                self._sections[raw] = section
        check_version(line, section)
        self._line = line
        self._section = section
        self._head = head if len(head) <= HEADER_CACHE_BLOCK_BYTES_MAX else b""
        self._body_bytes_max = self.limits.body_bytes_max(line.target)

    def _serve_whole(self) -> bool:
        """Serve the request if its whole body is already buffered. Return True if it was served."""
        assert self._section is not None
        length, rest = self._section.length, self._rest
        if self.open_sink is not None or not 0 <= length <= min(len(rest), self._body_bytes_max):
            return False
        self._rest = rest[length:]
        self._serve(rest[:length])
        return True

    def _begin_body(self) -> bool:
        """Prepare to read the body incrementally. Return False if `open_sink` took the request and
        has already completed or aborted the response, so that the body is not needed."""
        line, section = self._line, self._section
        assert line is not None and section is not None
        if self.open_sink is not None and self._open(line, section):
            if self.closed:
                return False
            self._body = BodyReader(section.length, SINK_BODY_BYTES_MAX)
        else:
            self._body = BodyReader(section.length, self._body_bytes_max)
        if section.expects_continue and line.minor and not self._body.done and not self._rest:
            self.put(b"HTTP/1.1 100 Continue\r\n\r\n")
        return True

    def _open(self, line: RequestLine, section: HeaderSection) -> bool:
        """Offer the request to `open_sink`, and return whether it took the request."""
        assert self.open_sink is not None
        self.method, self.target = line.method, line.target
        self.minor = line.minor
        # `open_sink` may reject the request by responding immediately. The request body would then
        # remain unread, so assume for now that the connection must close after the response.
        self.close_after = True
        responder = Http1Responder(self)
        request = self._request(line, section, b"")
        self._responder = responder
        try:
            sink = self.open_sink(request, responder, self._more_wanted)
        except Exception as error:
            self.on_failure(f"{line.method} {line.target}", error)
            self.abort_response(responder)
            return True
        if sink is None:
            assert not responder.started, "responded without returning a sink"
            self._responder = None
            return False
        if self.closed:
            self.lingers = True
        else:
            self._sink = sink
        return True

    def _feed_sink(self, body: BodyReader, sink: BodySink) -> bool:
        """Pass the buffered body data to the sink. Return True if the body is complete or the sink
        raised an exception. Otherwise return False: the engine must wait for more input, or until
        the sink accepts more data."""
        responder = self._responder
        assert responder is not None
        try:
            if body.body:
                piece = bytes(body.body)
                body.body.clear()
                sink.write(piece)
            if not body.done or self._sink is None:
                return False
            self._sink = None
            self._body = None
            self.close_after = self._closes_after()
            sink.end()
        except Exception as error:
            self.on_failure(f"{self.method} body", error)
            self.abort_response(responder)
        return True

    def _more_wanted(self) -> None:
        self._since = self.now
        if not self._working and self._sink is not None:
            self._work()
            if self._idle:
                self._idle = False
                self.on_output()

    def _closes_after(self) -> bool:
        line, section = self._line, self._section
        assert line is not None and section is not None
        persistent = section.keep_alive if not line.minor else not section.close
        return self.draining or not persistent

    def _request(self, line: RequestLine, section: HeaderSection, body: bytes) -> HttpRequest:
        fields = list(section.fields)
        return HttpRequest(
            line.method, line.target, fields, body, self.peer, self.common_name, is_tls=self.is_tls
        )

    def _serve(self, body: bytes) -> None:
        line, section = self._line, self._section
        assert line is not None and section is not None
        self._budget.served += 1
        self._body = None
        self.method, self.target = line.method, line.target
        self.minor = line.minor
        self.close_after = self._closes_after()
        responder = self._responder = Http1Responder(self)
        request = self._request(line, section, body)
        try:
            self._handler(request, responder)
        except Exception as error:
            self.on_failure(f"{line.method} {line.target}", error)
            self.close_after = True
            if responder.started:
                self.abort_response(responder)
            else:
                responder.send(500, [], b"")

    def reject(self, error: HttpError) -> None:
        """Send an error response and close the connection."""
        responder = self._responder
        if responder is not None:  # the request's body was being streamed to a sink
            if responder.started:
                self.abort_response(responder)
                return
            self._sink = None
            responder.abandon()
        status = b"%d %s" % (error.status, REASONS[error.status])
        text = status + b": " + error.why.encode() if error.status in (400, 403, 429) else status
        self.put(
            status_line(error.status)
            + b"Content-Type: text/plain; charset=utf-8\r\nConnection: close\r\n"
            + b"Content-Length: %d\r\n\r\n" % len(text)
            + text
        )
        self._rest, self._body = b"", None
        self._charge(0)
        self.closed = True
        self.lingers = True

    def switch(self, take: Callable[[bytes], None]) -> None:
        """Pass all further input to `take` instead of parsing it as HTTP."""
        self._switched = take
        self.close_after = True
        self._read_switched()

    def _feed_switched(self, data: bytes) -> None:
        """Pass input to the protocol that the connection switched to."""
        assert self._switched is not None
        try:
            self._switched(data)
        except Exception as error:
            self.on_failure(f"{self.method} after a switch", error)
            self.closed = True
            if self._responder is not None:
                self.abort_response(self._responder)

    def take_more(self, wanted: bool) -> None:
        """Resume (`wanted` is true) or pause reading from a connection that has switched from HTTP
        to another protocol, such as WebSocket."""
        self._takes_more = wanted
        self._read_switched()
        self.on_output()

    def _read_switched(self) -> None:
        """Update `wants_input` after a protocol switch. The server stops reading while the socket's
        send buffer is full. Otherwise a client that sends messages but never reads the responses
        could make the buffered output grow without limit."""
        if self._switched is not None:
            self.wants_input = self._takes_more and not self.write_paused

    # -- output ----------------------------------------------------------------------------------

    def response_finished(self) -> None:
        """Finish the current response and continue with the next request."""
        self._responder = None
        self._since = self.now
        if self._body is not None:  # skip the rest of the request body
            self._sink = None
            self._body = None
            self.lingers = True
        if self.close_after:
            self.closed = True
        elif not self._working:
            self._work()

    def take_output(self) -> bytes:
        """Return the bytes to write now, if any. Call this again after the socket accepts them."""
        if self._budget.begins():
            self._idle = False
            self._work()
        if self._drain_due and not self.write_paused:
            self._drain_due = False
            self._idle = False
            self._notify_drained()
        self._idle = True
        if not self._out:
            if self._budget.ended():
                self._idle = False
                self.on_output()
            return b""
        data = b"".join(self._out)
        self._out.clear()
        self._out_bytes = 0
        self._drain_due = True
        return data

    def _notify_drained(self) -> None:
        responder = self._responder
        if responder is not None and responder.on_drain is not None:
            responder.on_drain()

    def pause_writing(self) -> None:
        """Called when the socket's send buffer is full. The code that owns the socket does not call
        `take_output` again until it has called `resume_writing`."""
        self.write_paused = True
        self._paused_at = self.now
        self._read_switched()

    def resume_writing(self) -> None:
        """Called when the socket's send buffer has room again. The code that owns the socket calls
        `take_output` next."""
        self.write_paused = False
        self._read_switched()

    # -- timeouts and shutdown ---------------------------------------------------------------------

    def taken(self, now: float) -> None:
        """Record that the client read output, so that a slow client is not treated as stuck."""
        self._paused_at = now

    def half_close(self) -> bool:
        """Handle the end of the client's input. Return whether to stay open for a response.

        The connection does not stay open for an open-ended response such as a watch or a long poll,
        because most clients that half-close have gone away. It does stay open for a long but finite
        response, which the handler writes in parts from its `on_drain` callback as the client
        reads.
        """
        self._ended_at = self.now
        responder = self._responder
        if responder is None or self._body is not None:
            return self._budget.waits
        return not responder.is_endless and (
            not responder.started or responder.on_drain is not None
        )

    def tick(self, now: float) -> None:
        """Time out slow headers, slow bodies, and idle or stuck connections. May set `closed`."""
        limits = self.limits
        waited = now - self._since
        self.now = now
        if self.write_paused:
            if now - self._paused_at > limits.idle_timeout_s:
                self.connection_lost()
        elif self._ended_at is not None and now - self._ended_at > HALF_CLOSED_S:
            self.connection_lost()
        elif self._sink is not None:
            if waited > limits.header_timeout_s and not self._sink.full:
                self._time_out()
        elif self._responder is not None or self._budget.waits:
            return
        elif self._body is not None:
            enough = self._body.taken >= limits.body_bytes_per_s_min * waited
            if waited > limits.header_timeout_s and not enough:
                self._time_out()
        elif self._rest:
            if waited > limits.header_timeout_s:
                self._time_out()
        elif waited > limits.idle_timeout_s:
            self.closed = True

    def _time_out(self) -> None:
        self.reject(HttpError(408, "request took too long"))

    def drain(self) -> None:
        """Start a graceful shutdown: close after the current response, or now if there is none."""
        self.draining = True
        self.close_after = True
        if self._responder is None and self._body is None:
            self.closed = True
            if self._idle:
                self._idle = False
                self.on_output()

    def connection_lost(self) -> None:
        """Discard the output and abandon the current response, because the socket has closed."""
        self.closed = True
        self._out.clear()
        self._out_bytes = 0
        self._sink = self._body = None
        self._switched = None
        self.on_output = ignore_output
        self._charge(0)
        responder = self._responder
        self._responder = None
        if responder is not None:
            responder.abandon()
