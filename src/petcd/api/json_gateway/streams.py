"""Adapts a JSON request to the `Call` interface that streaming gRPC handlers expect.

    each JSON value in the request  -> one call of the handler's `on_message`
    the handler calls `send`        -> {"result":{...}}, one line per message
    the handler calls `finish`      -> end of the response, with an error line on failure

The lines are sent in a streamed HTTP response or over a WebSocket. Both transports implement the
`Lines` protocol.

As in etcd, each line is exactly one HTTP/1.1 chunk or one WebSocket frame, because clients such as
etcd3gw and Vitastor parse each chunk or frame by itself. Both start with their length. A large
watch response is therefore converted twice, part by part: first to measure it, and then to send it
at the client's pace. Its JSON is never held in memory as a whole.
"""

from asyncio import AbstractEventLoop
from collections import deque
from collections.abc import Generator
from typing import Final, Protocol

from petcd.api.json_gateway.reading import InvalidMessage
from petcd.api.json_gateway.responses import (
    JSON,
    RESPONSE_HEADERS,
    error_body,
    error_line,
    http_status,
)
from petcd.api.json_gateway.routes import Route
from petcd.api.json_gateway.shapes import Shape
from petcd.api.json_gateway.shared_json import converted
from petcd.api.json_gateway.stepwise_reading import read_steps
from petcd.api.json_gateway.stream_calls import StreamCall
from petcd.api.json_gateway.writing import write_message
from petcd.base.scheduler import CallerGone
from petcd.base.steps import StepBudget
from petcd.base.task_start import run_for
from petcd.transport.grpc_status import INTERNAL, INVALID_ARGUMENT, OK, UNKNOWN
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.router import SERVER_STREAM

# The cost of delivering one request, apart from its length, in `StepBudget` items.
_REQUEST_ITEMS: Final = 32
_EVENTS: Final = b'"events":['
_EVENTS_END: Final = b"]}}"


class Lines(Protocol):
    """The transport for the JSON lines of a streaming response."""

    def write(self, lines: list[bytes]) -> None:
        """Send lines, which are given without trailing newlines."""
        ...

    def begin_line(self, size: int) -> None:
        """Start a line of `size` bytes, without its newline. `write_part` sends these bytes."""
        ...

    def write_part(self, text: bytes, is_last: bool) -> None:
        """Send the next part of the line that `begin_line` started."""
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

    __slots__ = ("_has_begun", "_has_short_errors", "_more", "_respond")

    def __init__(
        self, respond: HttpResponder, more: list[Header], *, has_short_errors: bool = False
    ) -> None:
        self._respond = respond
        self._has_short_errors = has_short_errors
        self._more = more
        self._has_begun = False

    def _begin(self, status: int, headers: list[Header]) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._respond.start(status, [*self._more, *headers])

    def write(self, lines: list[bytes]) -> None:
        """Send the lines, preceded by the response headers on first use."""
        self._begin(200, RESPONSE_HEADERS)
        for line in lines:
            self._respond.write(line + b"\n")

    def begin_line(self, size: int) -> None:
        """Start a line of `size` bytes, preceded by the response headers on first use."""
        self._begin(200, RESPONSE_HEADERS)
        if isinstance(self._respond, Http1Responder):
            self._respond.begin_chunk(size + 1)

    def write_part(self, text: bytes, is_last: bool) -> None:
        """Send the next part of the started line."""
        self._respond.write(text + b"\n" if is_last else text)

    def end(self) -> None:
        """End the response successfully."""
        self._begin(200, [JSON])
        self._respond.end()

    def fail(self, code: int, text: str) -> None:
        """End the response with an error line, and an error status if no headers were sent yet.

        Only etcd 3.6 and later send a newline after the error.
        """
        self._begin(http_status(code), [JSON])
        line = error_line(code, text, self._has_short_errors)
        self._respond.write(line + b"\n" if self._has_short_errors else line)
        self._respond.end()

    def reject(self, code: int, text: str) -> None:
        """Reject the stream because its first request is malformed.

        The error is sent as a complete HTTP response, in the same format as the error of a unary
        call.
        """
        body = error_body(code, text, self._has_short_errors)
        self._respond.send(http_status(code), [*self._more, JSON], body)

    def resume_reading(self) -> None:
        """Do nothing: the whole request body has already been read."""


class JsonStream(StreamCall):
    """A streaming call with JSON requests and responses.

    The handler is not started until the first request is decoded or the input ends, so a malformed
    first request is rejected without starting it. A later malformed request ends the stream with an
    error line. etcd only logs that error, and ignores the rest of the input.
    """

    __slots__ = (
        "_fault",
        "_has_all",
        "_has_opened",
        "_input",
        "_is_feeding",
        "_is_last",
        "_lines",
        "_measured_bytes",
        "_pos",
        "_route",
        "_separator",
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
        self._separator = b""
        self._measured_bytes = 0
        """The JSON size of the next large response's events, with one comma after each part."""
        self._input: deque[bytes] = deque()
        """The buffered JSON input. Each item holds any number of complete requests."""
        self._pos = 0
        """The position of the next request in the first item of `_input`."""
        self._fault = ""
        """The error of a malformed request after the first request, which ends the stream."""
        self._is_last = False
        """True if `_input` holds the end of the client's input, so no more will arrive."""
        self._has_all = False
        """True once the handler has received every request."""
        self._has_opened = self._is_feeding = False

    # -- requests ----------------------------------------------------------------------------------

    def receive(self, data: bytes, is_last: bool) -> None:
        """Buffer JSON input and deliver its requests. `is_last` marks the end of the input."""
        if not self._is_last:
            self._input.append(data)
            self._is_last = is_last
            self._feed()

    def resume_reading(self) -> None:
        """Resume delivering request messages, starting with the buffered input."""
        super().resume_reading()
        self._feed()

    @property
    def takes_more(self) -> bool:
        """Whether the transport should read more input."""
        return not (self.read_paused or self._is_feeding)

    def _feed(self) -> None:
        if not self._is_feeding:
            self._is_feeding = True
            run_for(self, self._feed_steps(), self._fed, None, name="decode JSON stream")

    def _feed_steps(self) -> Generator[None]:
        """Pass the buffered requests to the gRPC handler, until none is left or it pauses reading.

        After the last request of the input, tell the handler that the client has finished sending
        (a gRPC half-close).
        """
        budget = StepBudget()
        while not (self.read_paused or self.has_ended or self._has_all):
            if not self._input:
                if self._is_last:
                    self._has_all = True
                    self._end_requests()
                return
            start, shape = self._pos, self._route.request
            try:
                message, self._pos = yield from read_steps(shape, self._input[0], start)
            except InvalidMessage as error:
                self._stop_at_fault(str(error))
                continue
            items = _REQUEST_ITEMS + abs(self._pos - start)
            if self._pos:
                self._take(message)
            else:
                self._input.popleft()
            if budget.spend(items):
                yield

    def _fed(self, _: None, error: Exception | None) -> None:
        self._is_feeding = False
        if error is not None and not isinstance(error, CallerGone):
            self.end(INTERNAL, "internal error")
            raise error
        if self.takes_more:
            self._lines.resume_reading()

    def _stop_at_fault(self, fault: str) -> None:
        """Ignore all input after a malformed request, and report the error to the client."""
        self._drop_input()
        if not self._has_opened:
            self._reject(INVALID_ARGUMENT if self._is_single else UNKNOWN, fault)
        elif self.on_half_close is None:
            self.end(INVALID_ARGUMENT, fault)
        else:
            self._fault = fault  # the handler first responds to the earlier requests

    def _drop_input(self) -> None:
        self._input.clear()
        self._pos, self._is_last = 0, True

    def _reject(self, code: int, text: str) -> None:
        self._is_over = True
        self.conclude(code, text)
        self._lines.reject(code, text)

    @property
    def _is_single(self) -> bool:
        """Whether the method takes a single request (server streaming)."""
        return self.method.kind == SERVER_STREAM

    def _take(self, message: bytes) -> None:
        self._open()
        self.count_received(message)
        if self._is_single:
            self._drop_input()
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
        if self.method.name == "Watch":
            self._lines.write([converted(_line, shape, body) for body in bodies])
        else:
            self._lines.write([_line(shape, body) for body in bodies])

    def measure_part(self, data: bytes) -> None:
        """Measure events. Every part with events must be measured before `begin_message`."""
        self._measured_bytes += len(converted(_events, self._route.response, data)) + 1

    def _write_part(self, data: bytes, is_first: bool, is_last: bool) -> None:
        shape = self._route.response
        if is_first:
            text, self._separator = _line(shape, data), b""
            text = text.removesuffix(b"}}").removesuffix(b"," + _EVENTS + b"]") + b"," + _EVENTS
            assert self._measured_bytes > 0, "the events were not measured"
            self._lines.begin_line(len(text) + self._measured_bytes - 1 + len(_EVENTS_END))
            self._measured_bytes = 0
        else:
            text, self._separator = self._separator + converted(_events, shape, data), b","
        self._lines.write_part(text + _EVENTS_END if is_last else text, is_last)

    def _close(self, code: int, text: str) -> None:
        if code == OK and self._fault:
            self._lines.fail(INVALID_ARGUMENT, self._fault)
        elif code == OK:
            self._lines.end()
        else:
            self._lines.fail(code, text)


def _line(shape: Shape, body: bytes) -> bytes:
    return b'{"result":%b}' % write_message(shape, body)


def _events(shape: Shape, part: bytes) -> bytes:
    """Convert the events of a watch response to the elements of a JSON array."""
    return write_message(shape, part).partition(_EVENTS)[2].removesuffix(b"]}")
