"""Presents a JSON request to the handler of a streaming gRPC method as a `Call`.

    JSON values, one after another  -> on_message
    send                            -> {"result":{...}}, a line each
    finish                          -> the end, or a last line with the error

The lines go out as pieces of an HTTP answer or through a WebSocket (`Lines`).
"""

from __future__ import annotations

from asyncio import AbstractEventLoop
from typing import Final, Protocol

from petcd.json_gateway.answers import ANSWER, JSON, error_body, error_line, http_status
from petcd.json_gateway.reading import Unreadable, encode_value, read_value, skip_space
from petcd.json_gateway.routes import Route
from petcd.json_gateway.stream_calls import StreamCall
from petcd.json_gateway.writing import write_message
from petcd.transport.grpc_status import INVALID_ARGUMENT, OK, UNKNOWN
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.router import SERVER_STREAM

REQUESTS_A_TURN: Final = 100


class Lines(Protocol):
    """How the lines of an answer are sent."""

    def write(self, lines: list[bytes]) -> None:
        """Some lines, without their ends."""
        ...

    def end(self) -> None:
        """That was all."""
        ...

    def fail(self, code: int, text: str) -> None:
        """The call has failed."""
        ...

    def refuse(self, code: int, text: str) -> None:
        """The first request could not be read."""
        ...

    def read_on(self) -> None:
        """The handler takes requests again."""
        ...


class HttpLines:
    """An HTTP answer that goes on."""

    __slots__ = ("_has_begun", "_more", "_respond")

    def __init__(self, respond: HttpResponder, more: list[Header]) -> None:
        self._respond = respond
        self._more = more
        self._has_begun = False

    def _begin(self, answer: int, headers: list[Header]) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._respond.start(answer, [*self._more, *headers])

    def write(self, lines: list[bytes]) -> None:
        """See `Lines`."""
        self._begin(200, ANSWER)
        self._respond.write(b"\n".join([*lines, b""]))

    def end(self) -> None:
        """See `Lines`."""
        self._begin(200, [JSON])
        self._respond.end()

    def fail(self, code: int, text: str) -> None:
        """See `Lines`."""
        self._begin(http_status(code), [JSON])
        self._respond.write(error_line(code, text))
        self._respond.end()

    def refuse(self, code: int, text: str) -> None:
        """See `Lines`."""
        self._respond.send(http_status(code), [*self._more, JSON], error_body(code, text))

    def read_on(self) -> None:
        """All requests are there already."""


class JsonStream(StreamCall):
    """A call that takes and gives any number of messages. Its method hears of it with the first
    request, for without one there may be none to answer."""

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
        """JSON, and how far the method has taken it."""
        self._is_last = False
        """Nothing comes behind the text."""
        self._has_all = False
        """The method has every request there will be."""
        self._has_opened = self._is_feeding = False

    # -- requests ----------------------------------------------------------------------------------

    def receive(self, text: str, is_last: bool) -> None:
        """Some requests; `is_last`: there will be no more."""
        if self._has_all:
            return
        rest = self._text[self._pos :]
        self._text, self._pos = f"{rest}\n{text}" if rest else text, 0
        self._is_last = is_last
        self._feed()

    def resume_reading(self) -> None:
        """See `MessageStream`."""
        super().resume_reading()
        self._feed()
        if self.takes_more:
            self._lines.read_on()

    @property
    def takes_more(self) -> bool:
        """Whether it is time for more requests."""
        return not (self.read_paused or self._is_feeding)

    def _feed(self) -> None:
        """Hand on what is there, as long as the method takes it; then the end, if this was all.
        After some requests others have their turn."""
        if self._is_feeding:
            return
        self._is_feeding = True
        count = 0
        while not (self.read_paused or self.has_ended or self._has_all):
            message = self._next()
            if message is not None:
                self._take(message)
                count += 1
                if count == REQUESTS_A_TURN:
                    self._loop.call_later(0.0, self._feed_on)
                    return
            elif self._is_last:
                self._has_all = True
                self._end_requests()
            else:
                break
        self._is_feeding = False

    def _feed_on(self) -> None:
        self._is_feeding = False
        self._feed()
        if self.takes_more:
            self._lines.read_on()

    def _next(self) -> bytes | None:
        """The next request. One that cannot be read is the last, and counts only if it is the
        first."""
        start = skip_space(self._text, self._pos)
        if start == len(self._text):
            self._text, self._pos = "", 0
            return None
        try:
            value, self._pos = read_value(self._text, start)
            return encode_value(self._route.request, value)
        except Unreadable as fault:
            self._text, self._pos, self._is_last = "", 0, True
            if not self._has_opened:
                self._refuse(INVALID_ARGUMENT if self._is_single else UNKNOWN, str(fault))
            return None

    def _refuse(self, code: int, text: str) -> None:
        self._is_over = True
        self.count(code)
        self._lines.refuse(code, text)

    @property
    def _is_single(self) -> bool:
        """Whether the method takes one request."""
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
            # The method answers on until the client leaves.
            self._respond.is_endless = True

    # -- answers -----------------------------------------------------------------------------------

    def _write(self, bodies: list[bytes]) -> None:
        shape = self._route.answer
        self._lines.write([b'{"result":%b}' % write_message(shape, body) for body in bodies])

    def _close(self, code: int, text: str) -> None:
        if code == OK:
            self._lines.end()
        else:
            self._lines.fail(code, text)
