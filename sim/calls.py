"""Simulated gRPC calls: a client's connection to one process of one member, without sockets.

    client --(delay)--> service handler in the member's process
    client <--(delay)-- reply, fail, send

The handlers are the production handlers. They receive a `ServerCall` in place of the transport's
call object. Messages on one connection arrive in order. When the member's process exits, the client
is either notified after a delay, or hears nothing until its timeout.
"""

from collections import deque
from collections.abc import Callable, Sequence
from random import Random
from typing import Any, NamedTuple

from petcd.base.scheduler import Share
from petcd.storage.errors import BackendCorrupt
from petcd.transport.http import Header, HttpHandler, HttpRequest
from petcd.transport.router import UNARY, Router
from sim.loop import Process
from sim.network import on_grid

DELAY_S = 0.0002
JITTER_S = 0.0008
FORM = [(b"content-type", b"application/x-www-form-urlencoded")]

Message = Callable[[bytes], object]
Ended = Callable[[int, str], object]
Observer = Callable[[bytes, bytes], Callable[[bool], None] | None]
"""Gets the path and body of an arriving request, and may return a callback for its response.

The callback's argument is whether the request has succeeded.
"""


class Head(NamedTuple):
    """The request headers of a call, which contain at most an auth token."""

    token: bytes

    def first(self, name: bytes) -> bytes | None:
        """Return the value of a header, or None."""
        return self.token or None if name == b"token" else None


class ServerCall:
    """What a handler sees of a call; stands in for `petcd.transport.http2.call.Call`."""

    __slots__ = (
        "_connection",
        "_ended",
        "_held",
        "_held_bytes",
        "_message",
        "_over",
        "_parts",
        "_parts_missing",
        "cancelled",
        "context",
        "head",
        "held_bytes_max",
        "identity",
        "magnified",
        "on_cancel",
        "on_drain",
        "on_half_close",
        "on_message",
        "on_response",
        "read_paused",
        "sent_s",
    )

    def __init__(self, connection: Connection, message: Message, ended: Ended) -> None:
        self._connection = connection
        self._message = message
        self._ended = ended
        self._over = False
        self._held: list[tuple[Callable[..., object], tuple[Any, ...]]] | None = None
        self._held_bytes = 0
        self._parts: list[bytes] = []
        self._parts_missing = 0
        self.held_bytes_max = 0
        self.magnified = 1
        self.cancelled = False
        self.identity: Any = None
        self.context: Any = None
        self.head = Head(connection.token)
        self.read_paused = False
        self.sent_s: deque[float] = deque()
        """The send times of the messages that the client has not received yet."""
        self.on_message: Message | None = None
        self.on_response: Callable[[bool], None] | None = None
        self.on_cancel: Callable[[], object] | None = None
        self.on_half_close: Callable[[], object] | None = None
        self.on_drain: Callable[[], object] | None = None

    def metadata(self) -> dict[bytes, bytes]:
        """Return empty metadata."""
        return {}

    @property
    def peer(self) -> str:
        """The client's address."""
        return f"10.0.{self._connection.number >> 8 & 255}.{self._connection.number & 255}:1"

    @property
    def share(self) -> Share | None:
        """The connection's share of the member's scheduler and proposal queue."""
        return self._connection.share

    @property
    def has_ended(self) -> bool:
        """Whether the call has finished or was cancelled."""
        return self._over or self.cancelled

    def pause_reading(self) -> None:
        """Mark reading as paused. Messages that the client has sent still arrive."""
        self.read_paused = True

    def resume_reading(self) -> None:
        """Undo `pause_reading`."""
        self.read_paused = False

    def reply(self, body: bytes) -> None:
        """Respond to a unary call."""
        self.send(body)
        self._over = True

    def reply_parts(self, parts: list[bytes]) -> None:
        """Respond to a unary call with the concatenation of `parts`."""
        self.reply(b"".join(parts))

    def fail(self, code: int, message: str) -> None:
        """Respond with an error."""
        self.finish(code, message)

    @property
    def queued_bytes(self) -> int:
        """The number of bytes that the client has not read, multiplied by `magnified`."""
        return self._held_bytes * self.magnified

    def send(self, body: bytes) -> None:
        """Send a message to the client."""
        assert not self._parts_missing, "a message was sent in the middle of another message"
        if not self._over and not self.cancelled:
            if self.on_response is not None:
                self.on_response(True)
            self.sent_s.append(self._connection.server_s())
            self._to_client(len(body), self._message, body)

    def send_many(self, bodies: list[bytes]) -> None:
        """Send several messages to the client."""
        for body in bodies:
            self.send(body)

    def begin_message(self, size: int) -> None:
        """Start a message whose bytes follow in `send_part`."""
        assert not self._parts_missing, "a message was started in the middle of another message"
        self._parts, self._parts_missing = [], size

    def send_part(self, data: bytes) -> None:
        """Add to the started message, and send the message when it is complete."""
        assert len(data) <= self._parts_missing, (len(data), self._parts_missing)
        self._parts.append(data)
        self._parts_missing -= len(data)
        if not self._parts_missing:
            self.send(b"".join(self._parts))

    def finish(self, code: int = 0, message: str = "") -> None:
        """Finish the call with a status."""
        if not self._over and not self.cancelled:
            self._over = True
            if code and self.on_response is not None:
                self.on_response(False)
            self._to_client(0, self._ended, code, message)

    def _to_client(self, size: int, callback: Callable[..., object], *args: Any) -> None:
        if self._held is None:
            self._connection.to_client(callback, *args)
            return
        self._held.append((callback, args))
        self._held_bytes += size
        self.held_bytes_max = max(self.held_bytes_max, self._held_bytes)

    def hold(self) -> None:
        """Buffer outgoing messages, because the client has stopped reading."""
        if self._held is None:
            self._held = []

    def release(self) -> None:
        """Deliver the buffered messages, and stop buffering."""
        held, self._held = self._held, None
        self._held_bytes = 0
        for callback, args in held or ():
            self._connection.to_client(callback, *args)
        if self.on_drain is not None and not self._over and not self.cancelled:
            self.on_drain()

    def cancel(self) -> None:
        """Handle cancellation by the client."""
        if not self.cancelled:
            self.cancelled = True
            if self.on_cancel is not None:
                self.on_cancel()

    def take(self, body: bytes) -> None:
        """Pass a message from the client's stream to the handler."""
        if self.on_message is not None and not self._over and not self.cancelled:
            self.on_message(body)


class HttpClient(NamedTuple):
    """Callbacks for an HTTP response, either complete (`status index body`) or streamed."""

    whole: Message
    began: Callable[[int], object]
    part: Message
    ended: Callable[[], object]


class Responder:
    """Delivers an HTTP handler's response to a simulated client."""

    def __init__(self, connection: Connection, client: HttpClient) -> None:
        self.closed = False
        self.queued_bytes = 0
        self.on_response: Callable[[bool], None] | None = None
        self.on_close: Callable[[], Any] | None = None
        self.on_drain: Callable[[], Any] | None = None
        self._connection = connection
        self._client = client

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """Send a complete response."""
        if self.on_response is not None:
            self.on_response(status in (200, 201, 404))  # a missing key is a result too
        whole = b"%d %d %b" % (status, _index_of(headers), body)
        self._connection.to_client(self._client.whole, whole)

    def start(self, status: int, headers: Sequence[Header]) -> None:
        """Send the headers of a streamed response."""
        self._connection.to_client(self._client.began, _index_of(headers))

    def write(self, data: bytes) -> None:
        """Send a chunk of a streamed response."""
        self._connection.to_client(self._client.part, data)

    def end(self) -> None:
        """Finish a streamed response."""
        self._connection.to_client(self._client.ended)

    def cut(self) -> None:
        """Close the connection without finishing the response."""
        self._connection.break_off(0.0)

    def cancel(self) -> None:
        """Handle the client's disconnection."""
        if not self.closed:
            self.closed = True
            if self.on_close is not None:
                self.on_close()


def _index_of(headers: Sequence[Header]) -> int:
    return next((int(value) for name, value in headers if name == b"x-etcd-index"), 0)


def _ignore(*of: object) -> None:
    """Ignore an event of a streamed response."""


class Connection:
    """A client's connection to one member process. `number` is unique in the simulation run."""

    def __init__(
        self,
        number: int,
        member: int,
        client: Process,
        server: Process,
        router: Router,
        http: HttpHandler,
        random: Random,
    ) -> None:
        self.number = number
        self.member = member
        self.broken = False
        self.token = b""
        self.share = server.shares[number % len(server.shares)] if server.shares else None
        self.on_broken: Callable[[], object] = lambda: None
        self.observe: Observer = lambda path, body: None
        self._client = client
        self._server = server
        self._router = router
        self._http = http
        self._random = random.random
        self._calls: list[ServerCall | Responder] = []
        self._sent: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._client_due_s = 0.0
        self._server_due_s = 0.0

    def server_s(self) -> float:
        """Return the global time that the member's process has reached."""
        return self._server.now_s()

    def call(self, path: bytes, body: bytes, message: Message, ended: Ended) -> ServerCall:
        """Start a unary call, or open a stream with its first message."""
        call = ServerCall(self, message, ended)
        self._to_server(self._begin, call, path, body)
        return call

    def put(self, target: bytes, body: bytes, message: Message) -> None:
        """Send an HTTP PUT with a form body."""
        self.http("PUT", target.decode(), body, message)

    def http(self, method: str, target: str, body: bytes, whole: Message) -> None:
        """Send an HTTP request whose response is not streamed."""
        request = HttpRequest(method, target, FORM, body, "")
        client = HttpClient(whole, _ignore, _ignore, _ignore)
        self._to_server(self._begin_http, target, request, Responder(self, client))

    def http_stream(self, target: str, client: HttpClient) -> None:
        """Send a GET whose response may be streamed until either side disconnects."""
        request = HttpRequest("GET", target, [], b"", "")
        responder = Responder(self, client)
        self._calls.append(responder)
        self._to_server(self._http, request, responder)

    def send(self, call: ServerCall, body: bytes) -> None:
        """Send another message on a stream."""
        self._to_server(call.take, body)

    def hold(self, call: ServerCall) -> None:
        """The client stops reading a stream, until `release`."""
        self._to_server(call.hold)

    def release(self, call: ServerCall) -> None:
        """Resume reading a stream."""
        self._to_server(call.release)

    def close(self) -> None:
        """Close the connection from the client's side."""
        if not self.broken:
            self.broken = True
            self._to_server(self._cancel_all)

    def delay(self, span_s: float) -> None:
        """Hold back what either side sends during the next `span_s` seconds."""
        until_s = self._client.now_s() + span_s
        self._client_due_s = max(self._client_due_s, until_s)
        self._server_due_s = max(self._server_due_s, until_s)

    def half_close(self) -> None:
        """Make the member cancel the open calls. The client notices nothing until its timeout."""
        self._to_server(self._cancel_all)

    def break_off(self, after_s: float) -> None:
        """Notify the client after `after_s` seconds that the member has exited."""
        self._client.call_later(after_s, self._broken)

    def to_client(self, callback: Callable[..., object], *args: Any) -> None:
        """Run a callback in the client after the network delay, unless the connection closed."""
        due_s = self._server.now_s() + DELAY_S + JITTER_S * self._random()
        due_s = self._client_due_s = max(on_grid(due_s), self._client_due_s)
        self._client.call_at_global(due_s, self._arrive, callback, args)

    def _arrive(self, callback: Callable[..., object], args: tuple[Any, ...]) -> None:
        if not self.broken:
            callback(*args)

    def _to_server(self, callback: Callable[..., object], *args: Any) -> None:
        due_s = self._client.now_s() + DELAY_S + JITTER_S * self._random()
        due_s = self._server_due_s = max(on_grid(due_s), self._server_due_s)
        self._sent.append((callback, args))
        self._server.call_at_global(due_s, self._serve_oldest)

    def _serve_oldest(self) -> None:
        """An event at the end of a stall can overtake those that waited, but a request cannot."""
        callback, args = self._sent.popleft()
        try:
            callback(*args)
        except BackendCorrupt:  # The transport fails the request, and the member stops by itself.
            self.break_off(0.0)

    def _begin(self, call: ServerCall, path: bytes, body: bytes) -> None:
        method = self._router.find(path)
        assert method is not None, path
        self._calls.append(call)
        call.on_response = self.observe(path, body)
        if method.kind == UNARY:
            method.handler(call, body)
        else:
            method.handler(call)
            call.take(body)

    def _begin_http(self, target: str, request: HttpRequest, responder: Responder) -> None:
        responder.on_response = self.observe(target.encode(), request.body)
        self._http(request, responder)

    def _cancel_all(self) -> None:
        for call in self._calls:
            call.cancel()

    def _broken(self) -> None:
        if not self.broken:
            self.broken = True
            self.on_broken()
