"""Serves the gateway paths over a WebSocket, with one unfragmented message for each JSON line.

    GET /v3/watch, Upgrade: websocket    101
    {"create_request":{"key":"Zm9v"}}    {"result":{...,"created":true}}
                                         {"result":{...,"events":[...]}}
    {"cancel_request":{...}}             ...

Each client message must contain complete JSON values. Browsers cannot set `Authorization` on a
WebSocket, so they pass the token as a subprotocol: `new WebSocket(url, ["Bearer", token])`.
`api.http.Origins` rejects cross-origin handshakes. Source: RFC 6455, etcd's gateway.
"""

from asyncio import AbstractEventLoop
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from petcd.api.json_gateway.calls import JsonCall, json_bytes_max
from petcd.api.json_gateway.responses import error_body, error_line, send_status
from petcd.api.json_gateway.routes import Route
from petcd.api.json_gateway.streams import JsonStream
from petcd.transport.http import Header, HttpRequest
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.http1.web_socket import (
    CLOSE,
    NORMAL,
    PING,
    PONG,
    TEXT,
    WebSocketError,
    WebSocketReader,
    accept_key,
    close_frame,
    frame,
    frame_header,
)
from petcd.transport.router import UNARY

_VERSION: Final = b"13"
_BEARER: Final = b"Bearer"


def wants_web_socket(request: HttpRequest) -> bool:
    """Return whether a request asks for an upgrade to WebSocket."""
    return (request.header(b"upgrade") or b"").lower() == b"websocket"


def open_socket(
    request: HttpRequest,
    respond: Http1Responder,
    route: Route,
    *,
    more: list[Header],
    loop: AbstractEventLoop,
    message_bytes_max: int,
) -> JsonStream | None:
    """Perform the WebSocket handshake and start serving `route` on the connection.

    `more` lists the CORS headers for the request. Return the streaming call, or None if the method
    is unary or the handshake is rejected.
    """
    key = request.header(b"sec-websocket-key")
    if request.method != "GET" or not key or request.header(b"sec-websocket-version") != _VERSION:
        send_status(respond, 400, more)
        return None
    headers = [
        (b"upgrade", b"websocket"),
        (b"connection", b"Upgrade"),
        (b"sec-websocket-accept", accept_key(key)),
    ]
    token = _token(request)
    if token is not None:
        headers.append((b"sec-websocket-protocol", _BEARER))
        request.headers = [*request.headers, (b"authorization", token)]
    socket = _Socket(request, respond, route, loop=loop, message_bytes_max=message_bytes_max)
    stream = None
    if route.method.kind != UNARY:
        stream = JsonStream(request, respond, route, lines=socket, loop=loop)
    respond.switch(headers, partial(socket.take, stream))
    return stream


def _token(request: HttpRequest) -> bytes | None:
    """Return the token that follows `Bearer` in the subprotocol list, if any."""
    protocols = (request.header(b"sec-websocket-protocol") or b"").split(b",", 1)
    return protocols[1].strip() if len(protocols) == 2 and protocols[0] == _BEARER else None


class _Socket:
    """One WebSocket connection, which carries a single gRPC call.

    A streaming call writes to it through the `Lines` protocol. A unary call uses it in place of an
    HTTP responder.
    """

    __slots__ = (
        "_has_request",
        "_is_in_frame",
        "_loop",
        "_message_bytes_max",
        "_pong",
        "_reader",
        "_request",
        "_respond",
        "_route",
        "share",
    )

    def __init__(
        self,
        request: HttpRequest,
        respond: Http1Responder,
        route: Route,
        *,
        loop: AbstractEventLoop,
        message_bytes_max: int,
    ) -> None:
        self._request = request
        self._respond = respond
        self.share = respond.share
        self._route = route
        self._loop = loop
        self._message_bytes_max = message_bytes_max
        self._reader = WebSocketReader(json_bytes_max(message_bytes_max))
        self._has_request = False
        self._is_in_frame = False
        """Whether a frame is partly sent. No control frame can interrupt its payload."""
        self._pong = b""
        """The response to the latest ping, until the partly sent frame is complete."""

    # -- from the client ---------------------------------------------------------------------------

    def take(self, stream: JsonStream | None, data: bytes) -> None:
        """Process bytes received from the client. `stream` is None for a unary method."""
        try:
            messages = self._reader.feed(data)
        except WebSocketError as error:
            self._abort(error.status, str(error))
            return
        for opcode, payload in messages:
            if self._respond.closed:
                return
            if opcode == CLOSE:
                self._abort(NORMAL)
            elif opcode == PING and self._is_in_frame:
                self._pong = frame(PONG, payload)
            elif opcode == PING:
                self._respond.write(frame(PONG, payload))
            elif opcode != PONG:
                self._handle_message(stream, payload)

    def _handle_message(self, stream: JsonStream | None, payload: bytes) -> None:
        if stream is not None:
            stream.receive(payload, False)
            if not stream.takes_more:
                self._respond.take_more(False)
        elif not self._has_request:
            self._has_request = True
            call = JsonCall(self._request, self, self._route, more=[], loop=self._loop)
            call.serve(payload, self._message_bytes_max)

    def _abort(self, status: int, why: str = "") -> None:
        """Close the socket and cancel the call after a close frame or a protocol violation."""
        on_close = self._respond.on_close
        self._close(status, why)
        if on_close is not None:
            on_close()

    def _close(self, status: int, why: str = "") -> None:
        if self._is_in_frame:
            self._respond.cut()
        else:
            self._respond.write(close_frame(status, why))
            self._respond.end()

    # -- to the client -----------------------------------------------------------------------------

    def write(self, lines: list[bytes]) -> None:
        """Send each line as a text message."""
        self._respond.write(b"".join([frame(TEXT, line) for line in lines]))

    def begin_line(self, size: int) -> None:
        """Start a text frame of `size` bytes."""
        self._is_in_frame = True
        self._respond.write(frame_header(TEXT, size))

    def write_part(self, text: bytes, is_last: bool) -> None:
        """Send the next part of the started frame."""
        self._respond.write(text)
        if is_last:
            self._respond.write(self._pong)
            self._is_in_frame, self._pong = False, b""

    def end(self) -> None:
        """Close the WebSocket normally."""
        self._close(NORMAL)

    def fail(self, code: int, text: str) -> None:
        """Send a stream error and close the WebSocket."""
        self.write([error_line(code, text, self._route.has_short_errors())])
        self._close(NORMAL)

    def reject(self, code: int, text: str) -> None:
        """Send an error for the client's malformed first request, and close the WebSocket."""
        self.write([error_body(code, text, self._route.has_short_errors())])
        self._close(NORMAL)

    def resume_reading(self) -> None:
        """Resume reading from the connection."""
        self._respond.take_more(True)

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """Send the response of a unary call as one message, and close the WebSocket.

        `status` and `headers` are ignored, because a WebSocket message cannot carry them.
        """
        self.write([body])
        self._close(NORMAL)

    @property
    def closed(self) -> bool:
        """Whether the connection is closed."""
        return self._respond.closed

    @property
    def on_close(self) -> Callable[[], Any] | None:
        """The callback to run when the client disconnects."""
        return self._respond.on_close

    @on_close.setter
    def on_close(self, callback: Callable[[], Any] | None) -> None:
        self._respond.on_close = callback
