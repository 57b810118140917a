"""Non-gRPC HTTP requests over HTTP/2, and their responses.

A request body is buffered completely. Each body must fit within the listener's body size limit, and
all buffered requests of a connection must together fit within `KEPT_BYTES_MAX`. Responses use
normal flow control. `Exchanges` limits how many requests are served per event-loop iteration.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from petcd.base.scheduler import Share
from petcd.transport.call_meter import MeteredRequest
from petcd.transport.hpack import encode_block
from petcd.transport.http import Header, HttpRequest, RequestBudget, request_name, target_text
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.abandoned import Abandoned
from petcd.transport.http2.call import Http2Dispatcher
from petcd.transport.http2.stream import DONE, OPEN, Stream

if TYPE_CHECKING:
    from petcd.transport.http2.request_headers import RequestHeaders

_DROPPED: Final = frozenset((b"connection", b"keep-alive", b"transfer-encoding", b"upgrade"))


def head_name(head: RequestHeaders) -> str:
    """Return a request's gRPC method, or its HTTP method and path, for the log."""
    if head.method is not None:
        return head.method.path.decode()
    method = (head.first(b":method") or b"").decode("ascii", "replace")
    return request_name(method, target_text(head.first(b":path") or b""))


class Http2Exchange(Stream):
    """One non-gRPC HTTP/2 request and its response. Implements `HttpResponder`."""

    __slots__ = (
        "abandoned",
        "body",
        "closed",
        "engine",
        "exchanges",
        "head",
        "metered",
        "on_close",
        "response_started",
        "without_body",
    )

    def __init__(
        self, engine: Http2Dispatcher, exchanges: Exchanges, sid: bytes, head: RequestHeaders
    ) -> None:
        super().__init__(sid, OPEN, engine.now)
        self.engine = engine
        self.exchanges = exchanges
        self.head = head
        self.abandoned: Abandoned | None = None
        self.body = bytearray()
        self.closed = False
        self.response_started = False
        self.without_body = head.first(b":method") == b"HEAD"
        self.on_close: Callable[[], Any] | None = None
        self.metered: MeteredRequest | None = None

    # -- the request -----------------------------------------------------------------------------

    @property
    def target(self) -> str:
        """The request target, still percent-encoded."""
        return target_text(self.head.first(b":path") or b"")

    @property
    def peer(self) -> str:
        """The client's address, `host:port`."""
        return self.engine.peer

    @property
    def request_name(self) -> str:
        """The request's method and path, for the log."""
        return head_name(self.head)

    @property
    def share(self) -> Share | None:
        """The connection's share of the scheduler, or None if the connection has no scheduler."""
        return self.engine.share

    def feed(self, payload: bytes) -> None:
        self.body += payload
        length, limits = len(self.body), self.engine.limits
        if length > limits.max_http_body_bytes and length > limits.body_bytes_max(self.target):
            self.reject(413, b"request body too large\n")

    def kept_bytes(self) -> int:
        return len(self.body)

    def drop_request(self) -> None:
        self.body.clear()

    def reject(self, status: int, text: bytes) -> None:
        """Reject the request with an error status, without waiting for the rest of its body."""
        self.send(status, [(b"content-type", b"text/plain; charset=utf-8")], text)

    def ended(self) -> None:
        length = self.head.first(b"content-length")
        if length is not None and length != b"%d" % len(self.body):
            self.engine.reset(self, f.PROTOCOL_ERROR)
        else:
            self.exchanges.serve(self)

    def take_request(self) -> HttpRequest:
        """Return the complete request and release its buffer. Call this only once."""
        head = self.head
        headers = [field for field in head.fields if field[0][:1] != b":"]
        authority = head.first(b":authority")
        if authority is not None:
            headers = [(b"host", authority), *[h for h in headers if h[0] != b"host"]]
        method = (head.first(b":method") or b"").decode("ascii", "replace")
        target = self.target
        body = bytes(self.body)
        self.body.clear()
        if self.receiver is not None:
            self.engine.recount(self, self.receiver)
        engine = self.engine
        return HttpRequest(
            method, target, headers, body, engine.peer, engine.common_name, is_tls=engine.is_tls
        )

    def aborted(self, code: int) -> None:
        self.cancelled = True
        self.abandoned = self.engine.caller_left()
        self._close()

    def sent(self) -> None:
        self.engine.close(self)
        self._close()

    def _close(self) -> None:
        if not self.closed:
            self.closed = True
            self.exchanges.forget(self.sid)
            if self.cancelled and self.on_close is not None:
                self.on_close()
            self.on_close = None  # Breaks the reference cycle with the handler.

    # -- the response ------------------------------------------------------------------------------

    @property
    def on_drain(self) -> Callable[[], None] | None:
        """Called when `queued_bytes` falls to 16 KiB or less after output was queued."""
        return None if self.sender is None else self.sender.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self.engine.sender_of(self).on_drain = callback

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """Send a complete response with a Content-Length."""
        if self.state == DONE:
            return
        bodiless = self.without_body or status in (204, 304) or not body
        length = [] if status in (204, 304) else [(b"content-length", b"%d" % len(body))]
        self._headers(status, [*headers, *length], bodiless, len(body))
        if not bodiless:
            self.engine.send_data(self.engine.sender_of(self), body)
            self.end()

    def start(self, status: int, headers: Sequence[Header]) -> None:
        """Start a response of unknown length."""
        if self.state != DONE:
            self._headers(status, headers, self.without_body, 0)

    def _headers(self, status: int, headers: Sequence[Header], last: bool, body_bytes: int) -> None:
        assert not self.response_started, "responded twice"
        self.response_started = True
        if self.metered is not None:
            self.metered.responded(body_bytes)
        fields = [(b":status", b"%d" % status)]
        fields += [field for field in headers if field[0] not in _DROPPED]
        fields.append((b"date", self.engine.http_date()))
        block = self.engine.response_blocks.begin() + encode_block(fields)
        if not last:
            self.engine.send_block(self.sid, 0, block)
            return
        self.state = DONE
        self.engine.send_block(self.sid, f.FLAG_END_STREAM, block)
        self.sent()

    def write(self, data: bytes) -> None:
        """Send part of the body, after `start`."""
        if self.state != DONE and data:
            if self.metered is not None:
                self.metered.streamed(len(data))
            self.engine.send_data(self.engine.sender_of(self), data)

    def end(self) -> None:
        """Complete the response, after `start`."""
        if self.state != DONE:
            self.state = DONE
            self.on_close = None
            self.engine.close_sender(self.engine.sender_of(self))

    def cut(self) -> None:
        """Abort a started response by resetting the stream."""
        self.engine.abort_response(self)


class Exchanges:
    """Passes a connection's complete non-gRPC HTTP requests to the handler. Only a limited number
    of requests are served per event-loop iteration.

    Responses from earlier iterations may still be unsent. They delay new requests only if their
    total size exceeds the connection's output limit. If new requests had to wait until every
    earlier response was sent, the connection could deadlock, because a client may send more
    requests before it reads any response.
    """

    __slots__ = ("_budget", "_left_bytes", "_waiting")

    def __init__(self) -> None:
        self._budget = RequestBudget()
        self._left_bytes = 0
        """The connection's unsent output (`queued_bytes`) at the end of the previous event-loop
        iteration."""
        self._waiting: OrderedDict[bytes, Http2Exchange] = OrderedDict()

    def serve(self, exchange: Http2Exchange) -> None:
        """Serve a complete request now. Queue it instead if other requests are waiting, or if the
        connection has reached its limit of requests or output for this event-loop iteration."""
        if self._waiting or not self._may_serve(exchange.engine):
            self._waiting[exchange.sid] = exchange
        else:
            self._serve(exchange)

    def forget(self, sid: bytes) -> None:
        """Remove a closed stream from the queue."""
        self._waiting.pop(sid, None)

    def begin_iteration(self, engine: Http2Dispatcher) -> None:
        """Serve queued requests at the start of an event-loop iteration. Does nothing unless
        `wants_iteration` returned True at the end of the previous iteration."""
        if not self._budget.begins():
            return
        engine.idle = False
        while self._waiting and self._may_serve(engine):
            exchange = self._waiting.popitem(last=False)[1]
            if exchange.state != DONE:
                self._serve(exchange)

    def wants_iteration(self, engine: Http2Dispatcher) -> bool:
        """Return whether queued requests need another event-loop iteration. The engine calls this
        when its output is empty. The result is False while the connection exceeds its output limit,
        because no request could be served."""
        self._left_bytes = engine.queued_bytes
        return not engine.is_full() and self._budget.ended()

    def _may_serve(self, engine: Http2Dispatcher) -> bool:
        unsent = engine.queued_bytes
        if not engine.is_full():
            unsent += engine.iteration_bytes - self._left_bytes
        return self._budget.may_serve(unsent, engine.share)

    def _serve(self, exchange: Http2Exchange) -> None:
        engine = exchange.engine
        assert engine.http_handler is not None
        self._budget.served += 1
        engine.last_head = exchange.head
        request = exchange.take_request()
        try:
            engine.http_handler(request, exchange)
        except Exception as error:
            engine.on_failure(f"{request.method} {request.target}", error)
            if exchange.response_started:
                exchange.cut()
            else:
                exchange.send(500, [], b"")
