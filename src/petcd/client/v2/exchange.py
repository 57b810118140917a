"""Sends HTTP/1.1 requests and reads their responses on a reusable socket.

A response body is delimited by its length, by chunked encoding, or by the end of the connection.
Deadlines are monotonic times, or None for no deadline. Failures raise EndpointFailure with the same
messages as Go's HTTP client.
"""

import contextlib
import time
from collections.abc import Callable, Mapping
lazy import socket

from petcd.base.durations import SIGNAL_WAIT_S_MAX, SOCKET_WAIT_S_MAX
from petcd.base.go_text.quoting import quote
from petcd.client.dialing import error_text
from petcd.client.v2.errors import EndpointFailure
from petcd.transport.http1.response import MalformedResponse, ResponseReader

RECEIVE_BYTES = 64 * 1024


class Request:
    """An HTTP request. `target` is the path and query; `body` is None if there is no body.

    `on_head` is called with the response as soon as its headers have arrived, without its body.
    """

    __slots__ = ("body", "headers", "method", "on_head", "target")

    def __init__(
        self, method: str, target: str, body: str | None = None, content_type: str = ""
    ) -> None:
        self.method = method
        self.target = target
        self.body = body
        self.headers = {"Content-Type": content_type} if content_type else {}
        self.on_head: Callable[[Response], None] | None = None


class Response:
    """An HTTP response. Header names are in lower case."""

    __slots__ = ("body", "headers", "status")

    def __init__(self, status: int, headers: Mapping[str, str], body: bytes) -> None:
        self.status = status
        self.headers = headers
        self.body = body


class TimeUp(Exception):
    """A deadline passed while sending or receiving."""


class HttpConnection:
    """An HTTP/1.1 connection.

    `usable` says whether the connection can carry another request. It becomes False after a
    failure, or when the server does not keep the connection alive.
    """

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._first_bytes = b""  # The first bytes of the current response.
        self.usable = True

    @property
    def untouched(self) -> bool:
        """Whether no byte of the current response has arrived."""
        return not self._first_bytes

    def close(self) -> None:
        self.usable = False
        self._sock.close()

    def ask(
        self, request: Request, host: str, head_until: float | None, until: float | None
    ) -> Response:
        """Send a request and read its response. Raises EndpointFailure or TimeUp.

        `head_until` is the deadline for the response headers, and `until` for the body.
        """
        self._first_bytes = b""
        reader = ResponseReader(bodiless=request.method == "HEAD")
        try:
            self._send(_encoded(request, host), head_until)
            body = self._read(reader, request, head_until, until)
        except OSError as error:
            self.close()
            raise self._failure(error) from None
        except BaseException:
            self.close()
            raise
        head = reader.head
        assert head is not None
        if reader.surplus or not head.keep_alive:
            self.close()
        return _response(reader, body)

    def _read(
        self,
        reader: ResponseReader,
        request: Request,
        head_until: float | None,
        until: float | None,
    ) -> bytes:
        """Read a response and return its body. Afterwards, the caller can get the status and
        headers from `reader`."""
        pieces, on_head = [], request.on_head
        while not reader.done:
            data = self._receive(head_until if reader.head is None else until)
            self._first_bytes = self._first_bytes or data
            try:
                if data:
                    pieces.append(reader.feed(data))
                else:
                    reader.finish()
            except MalformedResponse as error:
                why = self._malformed_message(error, reader) if data else self._eof_message()
                raise EndpointFailure(why) from None
            if on_head is not None and reader.head is not None:
                on_head(_response(reader, b""))
                on_head = None
        return b"".join(pieces)

    def _eof_message(self) -> str:
        return "unexpected EOF" if self._first_bytes else "EOF"

    def _malformed_message(self, error: MalformedResponse, reader: ResponseReader) -> str:
        reason = str(error)
        if reader.head is None and not self._first_bytes.startswith(b"HTTP/1."):
            line = self._first_bytes.partition(b"\r\n")[0]
            reason = f"malformed HTTP response {quote(line)}"
        return f"net/http: HTTP/1.x transport connection broken: {reason}"

    def _failure(self, error: OSError) -> EndpointFailure:
        if not error.errno:
            # A TLS error. Its message needs no socket addresses.
            return EndpointFailure(str(error))
        where = "tcp"
        with contextlib.suppress(OSError):
            local, peer = self._sock.getsockname(), self._sock.getpeername()
            where = f"tcp {local[0]}:{local[1]}->{peer[0]}:{peer[1]}"
        reason = error_text(error.errno)
        return EndpointFailure(f"read {where}: read: {reason}", connecting=True)

    def _send(self, data: bytes, until: float | None) -> None:
        self._wait_at_most(SOCKET_WAIT_S_MAX, until)
        try:
            self._sock.sendall(data)
        except TimeoutError:
            raise TimeUp from None

    def _wait_at_most(self, wait_s: float, until: float | None) -> None:
        if until is not None:
            wait_s = min(wait_s, until - time.monotonic())
        if wait_s <= 0:
            raise TimeUp
        self._sock.settimeout(wait_s)

    def _receive(self, until: float | None) -> bytes:
        """Receive the next bytes, or empty bytes at the end of the connection."""
        while True:
            self._wait_at_most(SIGNAL_WAIT_S_MAX, until)
            try:
                return self._sock.recv(RECEIVE_BYTES)
            except TimeoutError as error:
                if error.errno:  # The kernel has closed the connection.
                    raise TimeUp from None


def _response(reader: ResponseReader, body: bytes) -> Response:
    head = reader.head
    assert head is not None
    fields = {name.decode("latin-1"): value.decode("latin-1") for name, value in head.headers}
    return Response(head.status, fields, body)


def _encoded(request: Request, host: str) -> bytes:
    body = (request.body or "").encode()
    lines = [f"{request.method} {request.target} HTTP/1.1", f"Host: {host}"]
    lines += [f"{name}: {value}" for name, value in request.headers.items()]
    if request.body is not None or request.method in ("PUT", "POST"):
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join([*lines, "User-Agent: etcdctl", "", ""]).encode("latin-1") + body
