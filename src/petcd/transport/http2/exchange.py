"""A plain HTTP request that came over HTTP/2, and its answer (`http.HttpResponder`).

The body is gathered whole, bounded by the listener's limit and by `KEPT_BYTES_MAX` together with
all other requests of the connection. Answers go through flow control like any other stream. Of many
requests a few are served in a turn of the loop (`Exchanges`).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from petcd.transport.hpack import encode_block
from petcd.transport.http import Header, HttpRequest, Share, target_text
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.call import Http2Dispatcher
from petcd.transport.http2.stream import DONE, OPEN, Stream

if TYPE_CHECKING:
    from petcd.transport.http2.request_headers import RequestHead

_DROPPED: Final = frozenset((b"connection", b"keep-alive", b"transfer-encoding", b"upgrade"))


class Http2Exchange(Stream):
    """One request and its answer."""

    __slots__ = (
        "body",
        "closed",
        "engine",
        "exchanges",
        "head",
        "on_close",
        "started_answer",
        "without_body",
    )

    def __init__(
        self, engine: Http2Dispatcher, exchanges: Exchanges, sid: bytes, head: RequestHead
    ) -> None:
        super().__init__(sid, OPEN, engine.now)
        self.engine = engine
        self.exchanges = exchanges
        self.head = head
        self.body = bytearray()
        self.closed = False
        self.started_answer = False
        self.without_body = head.first(b":method") == b"HEAD"
        self.on_close: Callable[[], Any] | None = None

    # -- the request -----------------------------------------------------------------------------

    @property
    def target(self) -> str:
        """As in `HttpRequest`."""
        return target_text(self.head.first(b":path") or b"")

    def feed(self, payload: bytes) -> None:
        self.body += payload
        length, limits = len(self.body), self.engine.limits
        if length > limits.max_http_body_bytes and length > limits.body_bytes_max(self.target):
            self.refuse(413, b"request body too large\n")

    def kept_bytes(self) -> int:
        return len(self.body)

    def drop_request(self) -> None:
        self.body.clear()

    def refuse(self, status: int, text: bytes) -> None:
        """Answer before the request is complete."""
        self.send(status, [(b"content-type", b"text/plain; charset=utf-8")], text)

    def ended(self) -> None:
        length = self.head.first(b"content-length")
        if length is not None and length != b"%d" % len(self.body):
            self.engine.reset(self, f.PROTOCOL_ERROR)
        else:
            self.exchanges.serve(self)

    def take_request(self) -> HttpRequest:
        """The whole request, for the last time."""
        head = self.head
        headers = [field for field in head.fields if field[0][:1] != b":"]
        authority = head.first(b":authority")
        if authority is not None:
            headers = [(b"host", authority), *[h for h in headers if h[0] != b"host"]]
        method = (head.first(b":method") or b"").decode("ascii", "replace")
        target = self.target
        body = bytes(self.body)
        self.body.clear()
        if self.intake is not None:
            self.engine.recount(self, self.intake)
        engine = self.engine
        return HttpRequest(method, target, headers, body, engine.peer, engine.common_name)

    def aborted(self, code: int) -> None:
        self.cancelled = True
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

    # -- the answer ------------------------------------------------------------------------------

    @property
    def on_drain(self) -> Callable[[], None] | None:
        """Called whenever `queued_bytes` has fallen to 16 KiB or less after something was
        queued."""
        return None if self.sender is None else self.sender.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self.engine.sender_of(self).on_drain = callback

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """See `HttpResponder.send`."""
        if self.state == DONE:
            return
        bodiless = self.without_body or status in (204, 304) or not body
        length = [] if status in (204, 304) else [(b"content-length", b"%d" % len(body))]
        self._headers(status, [*headers, *length], bodiless)
        if not bodiless:
            self.engine.send_data(self.engine.sender_of(self), body)
            self.end()

    def start(self, status: int, headers: Sequence[Header]) -> None:
        """See `HttpResponder.start`."""
        if self.state != DONE:
            self._headers(status, headers, self.without_body)

    def _headers(self, status: int, headers: Sequence[Header], last: bool) -> None:
        assert not self.started_answer, "answered twice"
        self.started_answer = True
        fields = [(b":status", b"%d" % status)]
        fields += [field for field in headers if field[0] not in _DROPPED]
        fields.append((b"date", self.engine.http_date()))
        block = self.engine.answers.begin() + encode_block(fields)
        if not last:
            self.engine.send_block(self.sid, 0, block)
            return
        self.state = DONE
        self.engine.send_block(self.sid, f.FLAG_END_STREAM, block)
        self.sent()

    def write(self, data: bytes) -> None:
        """See `HttpResponder.write`."""
        if self.state != DONE and data:
            self.engine.send_data(self.engine.sender_of(self), data)

    def end(self) -> None:
        """See `HttpResponder.end`."""
        if self.state != DONE:
            self.state = DONE
            self.engine.close_sender(self.engine.sender_of(self))

    def cut(self) -> None:
        """See `HttpResponder.cut`."""
        if not self.closed:  # the client is not to blame, so that this is no stream error
            engine = self.engine
            engine.out.append(f.rst_stream(self.sid, f.INTERNAL_ERROR))
            if engine.idle:
                engine.wake()
            engine.abort(self, f.INTERNAL_ERROR)


class Exchanges:
    """The complete requests of one connection: handed to the handler in this turn or a later one.

    What is unsent of answers from earlier turns holds nobody up as long as the connection is not
    full: a client may well ask for more before it reads on.
    """

    __slots__ = ("_engine", "_left_bytes", "_share", "_waiting")

    def __init__(self, engine: Http2Dispatcher) -> None:
        self._engine = engine
        self._share = Share()
        self._left_bytes = 0
        """Queued when the last turn ended."""
        self._waiting: OrderedDict[bytes, Http2Exchange] = OrderedDict()

    def serve(self, exchange: Http2Exchange) -> None:
        """One more."""
        if self._waiting or not self._may_serve():
            self._waiting[exchange.sid] = exchange
        else:
            self._serve(exchange)

    def forget(self, sid: bytes) -> None:
        """A stream is gone."""
        self._waiting.pop(sid, None)

    def begin_turn(self) -> None:
        """Go on with those that wait, if this turn was asked for."""
        if not self._share.begins():
            return
        self._engine.idle = False
        while self._waiting and self._may_serve():
            exchange = self._waiting.popitem(last=False)[1]
            if exchange.state != DONE:
                self._serve(exchange)

    def want_turn(self) -> bool:
        """There is no output left; whether to ask for another turn. Not while the connection is
        full: there would be nothing to do in it."""
        engine = self._engine
        self._left_bytes = engine.queued_bytes
        return not engine.is_full() and self._share.ended()

    def _may_serve(self) -> bool:
        engine = self._engine
        unsent = engine.queued_bytes
        if not engine.is_full():
            unsent += engine.turn_bytes - self._left_bytes
        return self._share.may_serve(unsent)

    def _serve(self, exchange: Http2Exchange) -> None:
        engine = self._engine
        assert engine.http_handler is not None
        self._share.served += 1
        request = exchange.take_request()
        try:
            engine.http_handler(request, exchange)
        except Exception as error:
            engine.on_failure(f"{request.method} {request.target}", error)
            if exchange.started_answer:
                exchange.cut()
            else:
                exchange.send(500, [], b"")
