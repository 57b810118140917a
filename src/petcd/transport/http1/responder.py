"""Encodes the HTTP/1.1 server's responses, complete or streamed.

The responder chooses the framing (Content-Length, chunked, or connection close) and formats the
headers like Go's net/http, with capitalized names such as `Content-Type`. `Http1ServerEngine` puts
the responses in request order and hands them to the driver, the code that owns the socket. Source:
RFC 9110, RFC 9112.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final

from petcd.base.scheduler import Share
from petcd.transport.call_meter import MeteredRequest
from petcd.transport.http import Header, request_name

REASONS: Final = {
    100: b"Continue",
    101: b"Switching Protocols",
    200: b"OK",
    201: b"Created",
    202: b"Accepted",
    204: b"No Content",
    301: b"Moved Permanently",
    302: b"Found",
    304: b"Not Modified",
    307: b"Temporary Redirect",
    308: b"Permanent Redirect",
    400: b"Bad Request",
    401: b"Unauthorized",
    403: b"Forbidden",
    404: b"Not Found",
    405: b"Method Not Allowed",
    408: b"Request Timeout",
    409: b"Conflict",
    412: b"Precondition Failed",
    413: b"Request Entity Too Large",
    414: b"Request URI Too Long",
    415: b"Unsupported Media Type",
    417: b"Expectation Failed",
    421: b"Misdirected Request",
    429: b"Too Many Requests",
    431: b"Request Header Fields Too Large",
    499: b"",
    500: b"Internal Server Error",
    501: b"Not Implemented",
    502: b"Bad Gateway",
    503: b"Service Unavailable",
    504: b"Gateway Timeout",
    505: b"HTTP Version Not Supported",
}
"""Reason phrases, as Go's net/http writes them."""

_STATUS_LINES: Final = {code: b"HTTP/1.1 %d %b\r\n" % (code, why) for code, why in REASONS.items()}
_KEPT_MAX: Final = 256
_names: Final[dict[bytes, bytes]] = {}
"""Header names as they are written: `content-type` -> `Content-Type: `."""


def _written_name(name: bytes) -> bytes:
    written = b"-".join([part.capitalize() for part in name.split(b"-")]) + b": "
    if len(_names) < _KEPT_MAX:
        _names[name] = written
    return written


class LastHeaders:
    """Caches the encoded status line and headers of a connection's last response, because the next
    response usually repeats them."""

    __slots__ = ("headers", "lines", "status", "written")

    def __init__(self) -> None:
        self.status = 0
        self.headers: list[object] = []
        self.lines = [b""]  # the status line, then one line per header
        self.written = b""

    def of(self, status: int, headers: Sequence[Header]) -> bytes:
        """Return the encoded status line and header lines."""
        given: list[Any] = list(headers)  # `Any` stops mypyc from unboxing the tuples
        known, lines = self.headers, self.lines
        if status == self.status and given == known:
            return self.written
        if len(given) != len(known):
            known = [None] * len(given)
            lines = self.lines = [b""] * (len(given) + 1)
        lines[0] = status_line(status)
        for index in range(len(given)):
            header = given[index]
            if header is not known[index]:
                name: bytes = header[0]
                value: bytes = header[1]
                lines[index + 1] = b"%b%b\r\n" % (_names.get(name) or _written_name(name), value)
        self.status, self.headers, self.written = status, given, b"".join(lines)
        return self.written


def status_line(status: int) -> bytes:
    """Return the encoded status line."""
    return _STATUS_LINES.get(status) or b"HTTP/1.1 %d status code %d\r\n" % (status, status)


def ignore_output() -> None:
    """The `on_output` of an engine that has no socket."""


class Http1Output:
    """The base class of an HTTP/1.1 server connection, with the state that `Http1Responder` needs
    to write a response. It holds the output buffer and the properties of the current request, such
    as the HTTP version, that decide how the response is framed."""

    __slots__ = (
        "_idle",
        "_out",
        "_out_bytes",
        "close_after",
        "closed",
        "http_date",
        "last_headers",
        "method",
        "minor",
        "needs_reset",
        "on_output",
        "peer",
        "share",
        "target",
    )

    def __init__(self, http_date: Callable[[], bytes]) -> None:
        self._idle = True
        self._out: list[bytes] = []
        self._out_bytes = 0
        self.close_after = False
        self.closed = False
        self.http_date = http_date
        self.last_headers = LastHeaders()
        self.method = self.target = self.peer = ""
        self.minor = 1
        self.on_output: Callable[[], None] = ignore_output
        self.share: Share | None = None
        self.needs_reset = False
        """Whether the handler aborted a response whose end is marked only by closing the connection
        (HTTP/1.0). A TCP reset is then the only way to show the client that the response is
        incomplete."""

    @property
    def queued_bytes(self) -> int:
        """The number of output bytes not yet written to the socket."""
        return self._out_bytes

    @property
    def request_name(self) -> str:
        """The method and path of the current or last request, for the log."""
        return request_name(self.method, self.target) if self.method else ""

    def put(self, data: bytes) -> None:
        """Queue bytes of the current response."""
        self._out.append(data)
        self._out_bytes += len(data)
        if self._idle:
            self._idle = False
            self.on_output()

    def abort_response(self, responder: Http1Responder) -> None:
        """Abort a started response by closing the connection."""
        self.closed = True
        self.needs_reset = not self.minor
        responder.abandon()

    def response_finished(self) -> None:
        """Called when the current response is complete."""
        raise NotImplementedError

    def switch(self, take: Callable[[bytes], None]) -> None:
        """Pass all further input to `take` instead of parsing it as HTTP."""
        raise NotImplementedError

    def take_more(self, wanted: bool) -> None:
        """Resume (`wanted` is true) or pause reading from a connection that has switched from HTTP
        to another protocol, such as WebSocket."""
        raise NotImplementedError


class Http1Responder:
    """Writes one HTTP/1.1 response. Implements `HttpResponder`."""

    __slots__ = (
        "_bodiless",
        "_chunk_left_bytes",
        "_chunked",
        "_engine",
        "_started",
        "cancelled",
        "closed",
        "is_endless",
        "metered",
        "on_close",
        "on_drain",
    )

    def __init__(self, engine: Http1Output) -> None:
        self._engine = engine
        self._started = False
        self._chunked = False
        self._chunk_left_bytes = 0
        self._bodiless = False
        self.closed = False
        self.cancelled = False
        self.on_close: Callable[[], Any] | None = None
        self.on_drain: Callable[[], Any] | None = None
        self.metered: MeteredRequest | None = None
        self.is_endless = False
        """Whether the response has no fixed end, like a watch or a wait for a lock. If the client
        half-closes the connection, the server assumes that the client has left and does not keep
        such a response open."""

    @property
    def peer(self) -> str:
        """The client's address, `host:port`."""
        return self._engine.peer

    @property
    def request_name(self) -> str:
        """The request's method and path, for the log."""
        return self._engine.request_name

    @property
    def share(self) -> Share | None:
        """The connection's share of the scheduler, or None if the connection has no scheduler."""
        return self._engine.share

    @property
    def started(self) -> bool:
        """Whether the status line has been queued."""
        return self._started

    @property
    def queued_bytes(self) -> int:
        """The number of output bytes not yet written to the socket."""
        return self._engine.queued_bytes

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        if self.closed:
            return
        self._head(status, headers, len(body))
        if not self._bodiless and body:
            self._engine.put(body)
        self._finish()

    def start(self, status: int, headers: Sequence[Header]) -> None:
        if not self.closed:
            self._head(status, headers, -1)

    def begin_chunk(self, size: int) -> None:
        """Send the next `size` bytes as one chunk, however many calls of `write` provide them."""
        assert size > 0 and not self._chunk_left_bytes, (size, self._chunk_left_bytes)
        if self._chunked and not (self.closed or self._bodiless):
            self._chunk_left_bytes = size
            self._engine.put(b"%x\r\n" % size)

    def write(self, data: bytes) -> None:
        """Send a part of the body as one chunk, or continue the chunk of `begin_chunk`."""
        if self.closed or self._bodiless or not data:
            return
        if self.metered is not None:
            self.metered.streamed(len(data))
        if self._chunk_left_bytes:
            assert len(data) <= self._chunk_left_bytes, (len(data), self._chunk_left_bytes)
            self._chunk_left_bytes -= len(data)
            self._engine.put(data)
            if not self._chunk_left_bytes:
                self._engine.put(b"\r\n")
        elif self._chunked:
            self._engine.put(b"%x\r\n" % len(data))
            self._engine.put(data)
            self._engine.put(b"\r\n")
        else:
            self._engine.put(data)

    def switch(self, headers: Sequence[Header], take: Callable[[bytes], None]) -> None:
        """Send status 101 and switch protocols. From now on, input goes to `take`, `write` sends
        raw bytes, and `end` closes the connection."""
        assert not self._started, "responded twice"
        self._started = self.is_endless = True
        self._engine.switch(take)
        self._engine.put(self._engine.last_headers.of(101, headers) + b"\r\n")

    def take_more(self, wanted: bool) -> None:
        """After `switch`, resume reading from the connection if `wanted` is true, or else pause."""
        self._engine.take_more(wanted)

    def end(self) -> None:
        if not self.closed:
            assert not self._chunk_left_bytes, self._chunk_left_bytes
            if self._chunked and not self._bodiless:
                self._engine.put(b"0\r\n\r\n")
            self._finish()

    def cut(self) -> None:
        if not self.closed:
            self._engine.abort_response(self)
            self._engine.on_output()

    def _head(self, status: int, headers: Sequence[Header], length: int) -> None:
        assert not self._started, "responded twice"
        self._started = True
        if self.metered is not None:
            self.metered.responded(max(length, 0))
        engine = self._engine
        parts = [engine.last_headers.of(status, headers), b"Date: ", engine.http_date(), b"\r\n"]
        self._bodiless = engine.method == "HEAD" or status in (204, 304)
        if length >= 0:
            if status not in (204, 304):
                parts.append(b"Content-Length: %d\r\n" % length)
        elif engine.minor:
            self._chunked = True
            parts.append(b"Transfer-Encoding: chunked\r\n")
        else:
            engine.close_after = True
        if engine.close_after:
            parts.append(b"Connection: close\r\n")
        elif not engine.minor:
            parts.append(b"Connection: keep-alive\r\n")
        parts.append(b"\r\n")
        engine.put(b"".join(parts))

    def _finish(self) -> None:
        self.closed = True
        self._drop_callbacks()
        self._engine.response_finished()

    def abandon(self) -> None:
        """Mark an unfinished response as closed without sending the rest of it, and call the
        handler's `on_close` callback."""
        if not self.closed:
            self.closed = self.cancelled = True
            if self._engine.share is not None:
                self._engine.share.caller_left()
            if self.on_close is not None:
                self.on_close()
            self._drop_callbacks()

    def _drop_callbacks(self) -> None:
        """Break the reference cycle between the response and its handler."""
        self.on_close = None
        self.on_drain = None
