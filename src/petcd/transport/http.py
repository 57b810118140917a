"""The interface between handlers of HTTP (non-gRPC) requests and the HTTP/1.1 and HTTP/2 code.

A handler is called as `handler(request, respond)` with the complete request. It responds exactly
once, immediately or later: it either calls `respond.send`, or streams the response by calling
`respond.start`, then `respond.write` any number of times, then `respond.end`. If the client
disconnects, `respond.closed` becomes true, `respond.on_close` is called once, and further output is
discarded.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from petcd.base.scheduler import Share
from petcd.transport.limits import HTTP_OUTPUT_PER_ITERATION, HTTP_REQUESTS_PER_ITERATION

Header = tuple[bytes, bytes]
CROSS_ORIGIN: Final = "cross-origin request denied: add the origin to --cors"
_NAME_CHARACTERS_MAX: Final = 200
_HIGH: Final = re.compile(rb"[\x80-\xff]")


def target_text(raw: bytes) -> str:
    """Return a request target as ASCII. Non-ASCII bytes, which some clients send unescaped, are
    percent-encoded."""
    if not raw.isascii():
        raw = _HIGH.sub(lambda found: b"%%%02X" % found[0][0], raw)
    return raw.decode("ascii")


def request_name(method: str, target: str) -> str:
    """Describe a request for the log. The query is omitted, because it may contain a value."""
    return f"{method} {target.partition('?')[0]}"[:_NAME_CHARACTERS_MAX]


class HttpRequest:
    """An HTTP request. `target` is still percent-encoded, and header names are lower case.
    `common_name` is the CN of the client's verified certificate, or empty. `is_tls` says whether
    the connection uses TLS. `identity` is the caller's identity once the handler has authenticated
    the caller, and is otherwise None."""

    __slots__ = ("body", "common_name", "headers", "identity", "is_tls", "method", "peer", "target")

    def __init__(
        self,
        method: str,
        target: str,
        headers: list[Header],
        body: bytes,
        peer: str,
        common_name: str = "",
        *,
        is_tls: bool = False,
    ) -> None:
        self.method = method
        self.target = target
        self.headers = headers
        self.body = body
        self.peer = peer
        self.common_name = common_name
        self.is_tls = is_tls
        self.identity: Any = None

    def path(self) -> str:
        """Return the target without its query. A URL parser would read `//a/b` as a host."""
        return self.target.partition("?")[0]

    def header(self, name: bytes) -> bytes | None:
        """Return the first value of the header with this lower-case name, or None."""
        for field in self.headers:
            if field[0] == name:
                return field[1]
        return None


class HttpResponder(Protocol):
    """Writes one HTTP response, adding framing headers such as Content-Length itself.

    Callers must pass header names in lower case.
    """

    closed: bool
    on_close: Callable[[], Any] | None
    on_drain: Callable[[], Any] | None

    @property
    def queued_bytes(self) -> int:
        """The number of response bytes that are buffered because the client has not read them.

        `on_drain` is called when the buffer has shrunk enough for the handler to write more.
        """

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """Send a complete response with a Content-Length."""

    def start(self, status: int, headers: Sequence[Header]) -> None:
        """Start a response of unknown length."""

    def write(self, data: bytes) -> None:
        """Send part of the body, after `start`."""

    def end(self) -> None:
        """Complete the response, after `start`."""

    def cut(self) -> None:
        """Abort a started response so that the client sees it as incomplete. HTTP/1.1 closes the
        connection before the body ends, and HTTP/2 resets the stream."""


HttpHandler = Callable[[HttpRequest, HttpResponder], None]
AuditHttp = Callable[[HttpRequest, HttpResponder], HttpResponder]
"""A function that wraps a responder, so that the audit log records the request and its outcome."""


class RequestBudget:
    """Limits how many HTTP (non-gRPC) requests one connection serves per event-loop iteration.

    Requests over the limit are deferred to a later iteration. The connection's HTTP engine calls
    `may_serve` before each request and increments `served`. After the responses have been written
    to the socket, the engine calls `ended` to learn whether it must schedule another iteration for
    deferred requests. At the start of an iteration, `begins` reports whether deferred requests can
    now be served.
    """

    __slots__ = ("_asked", "_waits", "served")

    def __init__(self) -> None:
        self.served = 0
        self._waits = False
        self._asked = False

    def may_serve(self, unsent_bytes: int, share: Share | None) -> bool:
        """Whether one more request may be served in this event-loop iteration.

        Both the number of requests served and `unsent_bytes` of pending output must be below their
        limits. After the first request, the running step of `share` must also have time left.
        """
        if (
            self.served < HTTP_REQUESTS_PER_ITERATION
            and unsent_bytes < HTTP_OUTPUT_PER_ITERATION
            and not (self.served and share is not None and share.is_step_over())
        ):
            return True
        self._waits = True
        return False

    def ended(self) -> bool:
        """Reset the budget after this iteration's output has been written.

        Returns True if requests were deferred and the caller must schedule another iteration for
        them.
        """
        self.served = 0
        if not self._waits or self._asked:
            return False
        self._asked = True
        return True

    def begins(self) -> bool:
        """Start an event-loop iteration. Return True if `ended` requested this iteration in order
        to serve deferred requests."""
        if not self._asked:
            return False
        self._asked = self._waits = False
        return True

    @property
    def waits(self) -> bool:
        """Whether requests are deferred to a later iteration."""
        return self._waits


class BodySink(Protocol):
    """Receives a request body in chunks, so that the body need not fit in memory.

    The sink also sends the response. If it responds before the body is complete, the server does
    not read the rest of the body and closes the connection.
    """

    @property
    def full(self) -> bool:
        """Whether the connection should stop reading the request body for now.

        The sink calls `more_wanted` (see `SinkOpener`) when it can accept more data.
        """

    def write(self, piece: bytes) -> None:
        """Consume the next chunk of the body."""

    def end(self) -> None:
        """Called when the body is complete."""


SinkOpener = Callable[[HttpRequest, HttpResponder, Callable[[], None]], BodySink | None]
"""A function that is called when a request's headers have arrived, so `request.body` is still
empty. It returns a sink for the body, or None to buffer the whole body for the normal handler.
The third argument is `more_wanted`, which makes the connection resume reading the body."""
