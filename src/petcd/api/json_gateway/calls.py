"""Wraps a JSON request in an object with the interface of a gRPC call, so that the handler of a
unary gRPC method can serve the request."""

from asyncio import AbstractEventLoop
from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import Any, Final, Protocol, cast

from petcd.api.json_gateway.reading import InvalidMessage, is_light_json, read_message
from petcd.api.json_gateway.responses import JSON, RESPONSE_HEADERS, error_body, http_status
from petcd.api.json_gateway.routes import Route
from petcd.api.json_gateway.stepwise_reading import read_steps
from petcd.api.json_gateway.streamed_json import WHOLE_BYTES_MAX, json_portions
from petcd.api.json_gateway.writing import AT_ONCE_BYTES, write_message, write_steps
from petcd.base.scheduler import Share
from petcd.base.task_start import run_for
from petcd.transport.call_meter import head_of
from petcd.transport.grpc_status import CANCELLED, INVALID_ARGUMENT, OK, UNKNOWN
from petcd.transport.hpack import Field
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http2.request_headers import RequestHeaders
from petcd.transport.http2.stream import prefix_rejection
from petcd.transport.router import UNARY, Method
from petcd.transport.streamed_body import StreamedBody

JsonSteps = Generator[None, None, list[bytes]]
"""A generator that builds a response body in steps and returns the body's parts. It yields after
each step, so that other requests can run."""

# Headers with this prefix are passed to the method as gRPC metadata.
_METADATA: Final = b"grpc-metadata-"
_API_VERSION: Final = _METADATA + b"client-api-version"
_AUTHORIZATION: Final = b"authorization"
# This metadata key tells the gRPC services that the request came through the JSON gateway. The
# services must then not derive the user from the connection, for example from its client
# certificate. A browser sends its certificate with requests from any web page, so a malicious page
# could otherwise act as the certificate's user.
BY_GATEWAY: Final = b"grpcgateway-accept"


def metadata_head(request: HttpRequest) -> RequestHeaders:
    """Return the gRPC metadata carried by the headers of an HTTP request."""
    fields: list[Field] = [(BY_GATEWAY, request.header(b"accept") or b"")]
    for name, value in request.headers:
        if name.startswith(_METADATA) and not name.endswith(b"-bin"):
            fields.append((name[len(_METADATA) :], value))
        elif name == _AUTHORIZATION:
            fields.append((name, value))
    return RequestHeaders(fields)


def json_bytes_max(message_bytes_max: int) -> int:
    """Return the JSON body size limit that corresponds to a protobuf size limit. The JSON limit is
    twice as large, to leave room for base64, which makes keys and values a third longer."""
    return 2 * message_bytes_max


class GatewayCall:
    """Base class of unary and streaming gateway calls. It holds the HTTP request, records metrics
    and handles cancellation.

    `started` is the event loop's time when the call began, in seconds. The method's handler may
    store its own state in `context`.
    """

    __slots__ = (
        "_head",
        "_is_counted",
        "_loop",
        "_request_bytes",
        "_request_head",
        "_response_bytes",
        "cancelled",
        "context",
        "engine",
        "identity",
        "method",
        "on_cancel",
        "share",
        "started",
    )

    def __init__(
        self, request: HttpRequest, method: Method, loop: AbstractEventLoop, respond: object = None
    ) -> None:
        self.engine = request
        """The HTTP request. It is named `engine` so that handlers can read the client's address and
        certificate name as `call.engine.peer` and `call.engine.common_name`, as they do for a gRPC
        call."""
        self.method = method
        self.share: Share | None = getattr(respond, "share", None)
        """The scheduler's share of the connection that `respond` writes to."""
        self.started = loop.time()
        self.identity: Any = None
        self.context: Any = None
        self.cancelled = False
        self.on_cancel: Callable[[], Any] | None = None
        self._loop = loop
        self._head: RequestHeaders | None = None
        self._is_counted = False
        self._request_head = b""
        self._request_bytes = self._response_bytes = 0
        method.calls_of(request.header(_API_VERSION)).count += 1

    @property
    def head(self) -> RequestHeaders:
        """The request's gRPC metadata, in the form of the HTTP/2 headers of a gRPC call."""
        if self._head is None:
            self._head = metadata_head(self.engine)
        return self._head

    def metadata(self) -> dict[bytes, bytes]:
        """Return the request's gRPC metadata as a dict that maps each name to its value."""
        return self.head.metadata()

    @property
    def peer(self) -> str:
        """The client's address, `host:port`."""
        return self.engine.peer

    def count_received(self, message: bytes) -> None:
        """Record a request message in the metrics."""
        method = self.method
        method.msg_received += 1
        self._request_head, self._request_bytes = head_of(message), len(message)
        if method.meter is not None and method.kind != UNARY:
            method.meter.note(self, self._request_head, 1, len(message), 0, 0.0)

    def count_sent(self, messages: int, size_bytes: int) -> None:
        """Record response messages and their total size in the metrics."""
        method = self.method
        method.msg_sent += messages
        self._response_bytes = size_bytes
        if method.meter is not None and method.kind != UNARY:
            method.meter.note(self, self._request_head, 0, 0, size_bytes, 0.0)

    def conclude(self, code: int, message: str = "") -> None:
        """Drop the handler's callbacks, which would form reference cycles, and record the call's
        final status in the metrics. Only the first status is recorded."""
        self.on_cancel = None
        if self._is_counted:
            return
        self._is_counted = True
        method = self.method
        method.handled[code if 0 <= code <= 16 else UNKNOWN] += 1
        if code and method.on_failure is not None:
            method.on_failure(self, code, message)
        if method.observe_s is not None:
            method.observe_s(self._loop.time() - self.started, code)
        if method.meter is not None and method.kind == UNARY:
            head, took_s = self._request_head, self._loop.time() - self.started
            method.meter.note(self, head, 1, self._request_bytes, self._response_bytes, took_s)

    def cancel(self) -> None:
        """Notify the handler that the client disconnected or the server ended the call.

        Calling this method again has no effect.
        """
        if self.cancelled:
            return
        self.cancelled = True
        callback = self.on_cancel
        self.conclude(CANCELLED)
        if callback is not None:
            callback()

    def finish(self, code: int = OK, message: str = "") -> None:
        """Complete the call with a gRPC status code and message."""
        raise NotImplementedError

    def end(self, code: int, message: str) -> None:
        """Abort the call with a gRPC error, on behalf of the server rather than the method's
        handler.

        The client receives the error, and the handler's `on_cancel` callback is called.
        """
        callback, self.on_cancel = self.on_cancel, None
        self.finish(code, message)
        self.cancel()
        if callback is not None:
            callback()


class Responder(Protocol):
    """The part of `HttpResponder` that a unary call needs."""

    on_close: Callable[[], Any] | None

    @property
    def closed(self) -> bool: ...

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None: ...


class UnaryGatewayCall(GatewayCall):
    """Base class of unary gateway calls. `streamed` is the response if it is sent in portions."""

    __slots__ = ("streamed",)

    def __init__(
        self, request: HttpRequest, method: Method, loop: AbstractEventLoop, respond: object
    ) -> None:
        super().__init__(request, method, loop, respond)
        self.streamed: StreamedBody | None = None

    @property
    def queued_bytes(self) -> int:
        """The bytes of a large response that the client has not read yet."""
        return 0 if self.streamed is None else self.streamed.queued_bytes


class JsonCall(UnaryGatewayCall):
    """A unary call with a JSON request and response.

    The constructor's `more` argument lists extra headers to add to the HTTP response.
    """

    __slots__ = ("_more", "_respond", "_route")

    def __init__(
        self,
        request: HttpRequest,
        respond: Responder,
        route: Route,
        *,
        more: list[Header],
        loop: AbstractEventLoop,
    ) -> None:
        super().__init__(request, route.method, loop, respond)
        self._respond = respond
        self._more = more
        self._route = route
        respond.on_close = self.cancel

    def serve(self, body: bytes, message_bytes_max: int) -> None:
        """Decode the request and call the handler. Reject malformed or oversized requests."""
        if not is_light_json(body):
            steps = read_steps(self._route.request, body, 0)
            run_for(self, steps, self._decoded, message_bytes_max, name="decode JSON")
            return
        try:
            message = read_message(self._route.request, body)
        except InvalidMessage as error:
            self.fail(INVALID_ARGUMENT, str(error))
            return
        self._call_handler(message, message_bytes_max)

    def _decoded(self, message_bytes_max: int, outcome: tuple[bytes, int] | Exception) -> None:
        if isinstance(outcome, tuple):
            self._call_handler(outcome[0], message_bytes_max)
        else:
            self.fail(
                INVALID_ARGUMENT if isinstance(outcome, InvalidMessage) else UNKNOWN, str(outcome)
            )

    def _call_handler(self, message: bytes, message_bytes_max: int) -> None:
        method = self.method
        if len(message) > message_bytes_max:
            rejection = prefix_rejection(0, len(message), message_bytes_max, False)
            assert rejection is not None
            self.fail(*rejection)
            return
        self.count_received(message)
        method.handler(self, message)

    @property
    def has_ended(self) -> bool:
        """Whether the response was sent or the client disconnected."""
        return self._respond.closed

    def reply(self, body: bytes) -> None:
        """Send the encoded response message as JSON. A large message is converted over several
        event-loop iterations."""
        if self._respond.closed:
            return
        self.count_sent(1, len(body))
        self.conclude(OK)
        self._respond.on_close = None  # breaks a reference cycle
        if len(body) > AT_ONCE_BYTES:
            steps = write_steps(self._route.response, body, 0, len(body))
            send_steps(self._respond, 200, self._more + RESPONSE_HEADERS, steps, loop=self._loop)
        else:
            self._respond.send(
                200, self._more + RESPONSE_HEADERS, write_message(self._route.response, body)
            )

    def reply_parts(self, parts: list[bytes]) -> None:
        """Send a response message that is given as a list of encoded parts.

        A large message is converted while the client reads it. A WebSocket needs it whole.
        """
        respond = self._respond
        if sum(map(len, parts)) <= WHOLE_BYTES_MAX or not hasattr(respond, "cut"):
            self.reply(b"".join(parts))
        elif not respond.closed:
            self.count_sent(1, sum(map(len, parts)))
            self.conclude(OK)
            respond.on_close = None
            body = self.streamed = StreamedBody(cast(HttpResponder, respond), parts)
            body.send(200, self._more + RESPONSE_HEADERS, json_portions(self._route.response, body))

    def fail(self, code: int, message: str) -> None:
        """Send an error response with a gRPC status code and message."""
        if self._respond.closed:
            return
        self.conclude(code, message)
        self._respond.on_close = None
        body = error_body(code, message, self._route.has_short_errors())
        self._respond.send(http_status(code), [*self._more, JSON], body)

    def finish(self, code: int = OK, message: str = "") -> None:
        """Complete the call with a status and no response message."""
        self.fail(code, message)


def send_steps(
    respond: Responder,
    status: int,
    headers: list[Header],
    steps: JsonSteps,
    *,
    loop: AbstractEventLoop,
) -> None:
    """Build a large response by running one step of `steps` per event-loop iteration, and send the
    response when it is complete."""
    if respond.closed:
        return
    try:
        next(steps)
    except StopIteration as end:
        respond.send(status, headers, b"".join(end.value))
    else:
        loop.call_later(0.0, partial(send_steps, respond, status, headers, steps, loop=loop))
