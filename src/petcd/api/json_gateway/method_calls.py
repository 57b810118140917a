"""Serves an HTTP request by calling a sequence of gRPC methods.

    request -> coroutine -- method, message --> handler
                         <-- response or error --
               coroutine -> HTTP response or watch

Each request is handled by a coroutine that awaits gRPC calls and never accesses a member's state
directly. The coroutine therefore works with any router of gRPC methods: a member's own router, or a
router that forwards calls to a cluster. The gRPC methods receive the HTTP request's credentials, so
permissions, limits, the audit log and metrics apply as they do to a gRPC client.
"""

from asyncio import AbstractEventLoop
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from petcd.api.errors import CallError
from petcd.api.json_gateway.calls import JsonSteps, UnaryGatewayCall
from petcd.api.tasks import Promise
from petcd.base.scheduler import CallerGone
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


CallMethod = Callable[[bytes, Message], Promise[Any]]
"""Calls the gRPC method at a path with a request message, as `MethodCalls.call` does."""


class _MethodCall(UnaryGatewayCall):
    """A unary call whose outcome resolves the promise `response`.

    Implements the interface of `petcd.transport.http2.call.UnaryCall`.
    """

    __slots__ = ("_respond", "is_listing", "response")

    def __init__(
        self, request: HttpRequest, method: Method, loop: AbstractEventLoop, respond: HttpResponder
    ) -> None:
        super().__init__(request, method, loop, respond)
        self.response: Promise[Any] = Promise()
        self._respond = respond
        self.is_listing = False

    @property
    def has_ended(self) -> bool:
        """Whether the call was cancelled."""
        return self.cancelled

    def reply(self, body: bytes) -> None:
        """Resolve the promise with the encoded response message."""
        if not self.cancelled:
            self.count_sent(1, len(body))
            self.conclude(OK)
            self._resolve(body)

    def reply_parts(self, parts: list[bytes]) -> None:
        """Resolve the promise with a large encoded response message."""
        if not self.is_listing:
            self.reply(b"".join(parts))
        elif not self.cancelled:
            self.count_sent(1, sum(map(len, parts)))
            self.conclude(OK)
            self.streamed = StreamedBody(self._respond, parts)
            self._resolve(self.streamed)

    def fail(self, code: int, message: str) -> None:
        """Fail the promise with this gRPC status code and message."""
        if not self.cancelled:
            self.conclude(code, message)
            self._resolve(CallError(code, message))

    def finish(self, code: int = OK, message: str = "") -> None:
        """Complete the call with a status and no response message."""
        self.fail(code, message)

    def cancel(self) -> None:
        """Notify the handler that the client disconnected, and end the waiting coroutine."""
        super().cancel()
        self.response.resolve(CallerGone())

    def _resolve(self, outcome: bytes | StreamedBody | CallError) -> None:
        self._respond.on_close = None
        self.response.resolve(outcome)


class MethodCalls:
    """Makes the gRPC calls of one HTTP request, one at a time."""

    __slots__ = ("_loop", "_request", "_respond", "_router")

    def __init__(
        self, request: HttpRequest, respond: HttpResponder, router: Router, loop: AbstractEventLoop
    ) -> None:
        self._request = request
        self._respond = respond
        self._router = router
        self._loop = loop

    def call(self, path: bytes, message: Message) -> Promise[Any]:
        """Call the method at `path`, and return a promise of its encoded response.

        A large response to a read of several keys is a `StreamedBody` instead. A failed call raises
        CallError. If the HTTP client disconnects, the error is CallerGone.
        """
        method = self._router.find(path)
        if method is None:
            raise CallError(UNIMPLEMENTED, f"method {path.decode()} is not available")
        call = _MethodCall(self._request, method, self._loop, self._respond)
        call.is_listing = isinstance(message, RangeRequest) and bool(message.range_end)
        self._respond.on_close = call.cancel
        body = message.encode()
        call.count_received(body)
        method.handler(call, body)
        return call.response
