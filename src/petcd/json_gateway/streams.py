"""Adapts a JSON request to the `Call` interface that streaming gRPC handlers expect.

    each JSON value in the request  -> one call of the handler's `on_message`
    the handler calls `send`        -> {"result":{...}}, one line per message
    the handler calls `finish`      -> end of the response, with an error line on failure

The lines are sent in a streamed HTTP response or over a WebSocket. Both transports implement the
`Lines` protocol.
"""

from __future__ import annotations

from asyncio import AbstractEventLoop
from typing import Final, Protocol

from petcd.json_gateway.reading import InvalidMessage, encode_value, read_value, skip_space
from petcd.json_gateway.responses import JSON, RESPONSE_HEADERS, error_body, error_line, http_status
from petcd.json_gateway.routes import Route
from petcd.json_gateway.stream_calls import StreamCall
from petcd.json_gateway.writing import write_message
from petcd.transport.grpc_status import INVALID_ARGUMENT, OK, UNKNOWN
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.router import SERVER_STREAM

REQUESTS_PER_ITERATION: Final = 100


class Lines(Protocol):
    """The transport for the JSON lines of a streaming response."""

    def write(self, lines: list[bytes]) -> None:
        """Send lines, which are given without trailing newlines."""
        ...

    def end(self) -> None:
        """End the response successfully."""
        ...

    def fail(self, code: int, text: str) -> None:
        """End the response with an error line."""
        ...

    def reject(self, code: int, text: str) -> None:
        """Reject the call because its first request is malformed."""
        ...

    def resume_reading(self) -> None:
        """Resume reading, because the handler accepts requests again."""
        ...


class HttpLines:
    """Sends JSON lines in a streamed HTTP response."""

    __slots__ = ("_has_begun", "_more", "_respond")

    def __init__(self, respond: HttpResponder, more: list[Header]) -> None:
        self._respond = respond
        self._more = more
        self._has_begun = False

    def _begin(self, status: int, headers: list[Header]) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._respond.start(status, [*self._more, *headers])

    def write(self, lines: list[bytes]) -> None:
        """Send the lines, preceded by the response headers on first use."""
        self._begin(200, RESPONSE_HEADERS)
        self._respond.write(b"\n".join([*lines, b""]))

    def end(self) -> None:
        """End the response successfully."""
        self._begin(200, [JSON])
        self._respond.end()

    def fail(self, code: int, text: str) -> None:
        """End the response with an error line, and an error status if no headers were sent yet."""
        self._begin(http_status(code), [JSON])
        self._respond.write(error_line(code, text))
        self._respond.end()

    def reject(self, code: int, text: str) -> None:
        """Reject the stream because its first request is malformed.

        The error is sent as a complete HTTP response, in the same format as the error of a unary
        call.
        """
        self._respond.send(http_status(code), [*self._more, JSON], error_body(code, text))

    def resume_reading(self) -> None:
        """Do nothing: the whole request body has already been read."""


class JsonStream(StreamCall):
    """A streaming call with JSON requests and responses.

    The handler is not started until the first request is decoded or the input ends, so a malformed
    first request is rejected without starting it.
    """

    __slots__ = (
        "_has_all",
        "_has_opened",
        "_is_feeding",
        "_is_last",
        "_lines",
        "_pos",
        "_route",
        "_text",
    )

    def __init__(
        self,
        request: HttpRequest,
        respond: HttpResponder,
        route: Route,
        *,
        lines: Lines,
        loop: AbstractEventLoop,
    ) -> None:
        super().__init__(request, respond, route.method, loop)
        self._route = route
        self._lines = lines
        self._text, self._pos = "", 0
        """The buffered JSON input, and the position of the next request in it."""
        self._is_last = False
        """True if `_text` holds the end of the client's input, so no more will arrive."""
        self._has_all = False
        """True once the handler has received every request."""
        self._has_opened = self._is_feeding = False

    # -- requests ----------------------------------------------------------------------------------

    def receive(self, text: str, is_last: bool) -> None:
        """Buffer JSON input and deliver its requests. `is_last` marks the end of the input."""
        if self._has_all:
            return
        rest = self._text[self._pos :]
        self._text, self._pos = f"{rest}\n{text}" if rest else text, 0
        self._is_last = is_last
        self._feed()

    def resume_reading(self) -> None:
        """Resume delivering request messages, starting with the buffered input."""
        super().resume_reading()
        self._feed()
        if self.takes_more:
            self._lines.resume_reading()

    @property
    def takes_more(self) -> bool:
        """Whether the transport should read more input."""
        return not (self.read_paused or self._is_feeding)

    def _feed(self) -> None:
        """Pass the buffered requests to the gRPC handler, until none is left or it pauses reading.

        After the last request of the input, tell the handler that the client has finished sending
        (a gRPC half-close). Yields to the event loop after every `REQUESTS_PER_ITERATION` requests.
        """
        if self._is_feeding:
            return
        self._is_feeding = True
        count = 0
        while not (self.read_paused or self.has_ended or self._has_all):
            message = self._next()
            if message is not None:
                self._take(message)
                count += 1
                if count == REQUESTS_PER_ITERATION:
                    self._loop.call_later(0.0, self._resume_feed)
                    return
            elif self._is_last:
                self._has_all = True
                self._end_requests()
            else:
                break
        self._is_feeding = False

    def _resume_feed(self) -> None:
        self._is_feeding = False
        self._feed()
        if self.takes_more:
            self._lines.resume_reading()

    def _next(self) -> bytes | None:
        """Return the next buffered request as encoded protobuf, or None if there is none.

        After a malformed request, all further input is ignored. The client gets an error for a
        malformed request only if it is the first request of the stream.
        """
        start = skip_space(self._text, self._pos)
        if start == len(self._text):
            self._text, self._pos = "", 0
            return None
        try:
            value, self._pos = read_value(self._text, start)
            return encode_value(self._route.request, value)
        except InvalidMessage as error:
            self._text, self._pos, self._is_last = "", 0, True
            if not self._has_opened:
                self._reject(INVALID_ARGUMENT if self._is_single else UNKNOWN, str(error))
            return None

    def _reject(self, code: int, text: str) -> None:
        self._is_over = True
        self.count(code)
        self._lines.reject(code, text)

    @property
    def _is_single(self) -> bool:
        """Whether the method takes a single request (server streaming)."""
        return self.method.kind == SERVER_STREAM

    def _take(self, message: bytes) -> None:
        self._open()
        self.method.msg_received += 1
        if self._is_single:
            self._text, self._pos, self._is_last = "", 0, True
        if self.on_message is not None and not self.has_ended:
            self.on_message(message)

    def _open(self) -> None:
        if not self._has_opened:
            self._has_opened = True
            self.method.handler(self)

    def _end_requests(self) -> None:
        if self.has_ended:
            return
        if self._is_single and not self._has_opened:
            self._take(b"")
        self._open()
        if self.has_ended:
            return
        if self.on_half_close is not None:
            self.on_half_close()
        elif isinstance(self._respond, Http1Responder):
            # The method keeps sending responses until the client disconnects.
            self._respond.is_endless = True

    # -- responses ---------------------------------------------------------------------------------

    def _write(self, bodies: list[bytes]) -> None:
        shape = self._route.response
        self._lines.write([b'{"result":%b}' % write_message(shape, body) for body in bodies])

    def _close(self, code: int, text: str) -> None:
        if code == OK:
            self._lines.end()
        else:
            self._lines.fail(code, text)
