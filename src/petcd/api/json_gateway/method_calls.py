"""Serves an HTTP request by calling a sequence of gRPC methods.

    request -> generator -- method, message --> handler
                         <-- response or error --
               generator -> HTTP response or watch

Each request is handled by a generator that yields gRPC calls and never accesses a member's state
directly. The generator therefore works with any router of gRPC methods: a member's own router, or a
router that forwards calls to a cluster. The gRPC methods receive the HTTP request's credentials, so
permissions, limits, the audit log and metrics apply as they do to a gRPC client.
"""

from __future__ import annotations

from asyncio import AbstractEventLoop
from collections.abc import Callable, Generator, Iterator
from typing import Any, NamedTuple

from petcd.api.json_gateway.calls import JsonSteps, UnaryGatewayCall
from petcd.base.tracebacks import without_frames
from petcd.transport.grpc_status import OK, UNIMPLEMENTED
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.router import Method, Router
from petcd.transport.streamed_body import StreamedBody
from petcd.wire.codec import Message
from petcd.wire.kv import RangeRequest
from petcd.wire.watch import WatchCreateRequest


class Portions(NamedTuple):
    """A response body that is converted from `source` while the client reads it."""

    source: StreamedBody
    portions: Iterator[bytes]


class HttpResponse(NamedTuple):
    """The HTTP response to send to the client."""

    status: int
    headers: list[Header]
    body: bytes | JsonSteps | Portions


class Watch(NamedTuple):
    """The result of an HTTP request that opens a watch instead of getting a single response.

    If `has_missed` is true, the event stream begins with a notice that the client has missed
    events.
    """

    wanted: WatchCreateRequest
    has_missed: bool = False


class MethodError(Exception):
    """A gRPC method failed. Carries the status code and message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


Wait = tuple[bytes, Message]
"""A gRPC call to make: the method's path and the request message."""
Waits = Generator[Wait, Any, HttpResponse | Watch]
"""A generator that serves one HTTP request. It yields gRPC calls and receives their encoded
responses. A large response to a read of several keys arrives as a `StreamedBody` instead. A
failed call raises `MethodError` inside the generator."""


class _MethodCall(UnaryGatewayCall):
    """A unary call that passes its result to a callback.

    Implements the interface of `petcd.transport.http2.call.UnaryCall`.
    """

    __slots__ = ("_done", "_respond", "is_listing")

    def __init__(
        self,
        request: HttpRequest,
        method: Method,
        loop: AbstractEventLoop,
        *,
        respond: HttpResponder,
        done: Callable[[bytes | StreamedBody | MethodError], None],
    ) -> None:
        super().__init__(request, method, loop, respond)
        self._done = done
        self._respond = respond
        self.is_listing = False

    @property
    def has_ended(self) -> bool:
        """Whether the call was cancelled."""
        return self.cancelled

    def reply(self, body: bytes) -> None:
        """Pass the encoded response message to the callback."""
        if not self.cancelled:
            self.count_sent(1, len(body))
            self.conclude(OK)
            self._done(body)

    def reply_parts(self, parts: list[bytes]) -> None:
        """Pass a large encoded response message to the callback."""
        if not self.is_listing:
            self.reply(b"".join(parts))
        elif not self.cancelled:
            self.count_sent(1, sum(map(len, parts)))
            self.conclude(OK)
            self.streamed = StreamedBody(self._respond, parts)
            self._done(self.streamed)

    def fail(self, code: int, message: str) -> None:
        """Pass an error with this gRPC status code and message to the callback."""
        if not self.cancelled:
            self.conclude(code)
            self._done(MethodError(code, message))

    def finish(self, code: int = OK, message: str = "") -> None:
        """Complete the call with a status and no response message."""
        self.fail(code, message)


class CallSequence:
    """Runs the generator that serves one HTTP request, and makes each gRPC call that it yields.

    The calls are made one at a time. No further calls are made after the HTTP client disconnects.
    """

    __slots__ = ("_done", "_loop", "_request", "_respond", "_router", "_waits")

    def __init__(
        self,
        *,
        request: HttpRequest,
        respond: HttpResponder,
        router: Router,
        loop: AbstractEventLoop,
        waits: Waits,
        done: Callable[[HttpResponse | Watch], None],
    ) -> None:
        """Store the request's generator, `waits`. When the generator returns, `done` is called with
        its return value."""
        self._request = request
        self._respond = respond
        self._router = router
        self._loop = loop
        self._waits = waits
        self._done = done

    def resume(self, outcome: bytes | StreamedBody | MethodError | None = None) -> None:
        """Resume the generator with the result of the previous call, and make the next call."""
        self._respond.on_close = None
        try:
            if isinstance(outcome, MethodError):
                path, message = self._waits.throw(outcome)
            elif outcome is None:
                path, message = next(self._waits)
            else:
                path, message = self._waits.send(outcome)
        except StopIteration as end:
            self._done(end.value)
        else:
            self._call(path, message)
        if isinstance(outcome, MethodError):
            without_frames(outcome)

    def _call(self, path: bytes, message: Message) -> None:
        method = self._router.find(path)
        if method is None:
            self.resume(MethodError(UNIMPLEMENTED, f"method {path.decode()} is not available"))
            return
        call = _MethodCall(
            self._request, method, self._loop, respond=self._respond, done=self.resume
        )
        call.is_listing = isinstance(message, RangeRequest) and bool(message.range_end)
        self._respond.on_close = call.cancel
        body = message.encode()
        call.count_received(body)
        method.handler(call, body)
