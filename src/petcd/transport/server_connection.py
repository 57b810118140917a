"""One accepted socket: passes input to an HTTP engine, and writes the engine's output in batches.

```
  data_received -> HTTP/2 or HTTP/1.1?  (by ALPN under TLS, else by the first bytes)
                -> engine.receive -> flush -> transport.write    (in `scheduled_connection`)
```

This module also detects whether the client is still reading, and decides how a connection ends:
with a normal close, a TCP reset, or a lingering close. In a lingering close, the server keeps
reading briefly after it has rejected a request, so that the client can receive the error. The
engines make all protocol decisions, and the `Listener` runs the timers.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Any, NamedTuple, cast
from wsgiref.handlers import format_date_time

from petcd.base.memory_budget import MemoryBudget
from petcd.base.scheduler import CLIENT, STEP_S, Scheduler
from petcd.transport.buffer_budget import BufferBudget, Progress
from petcd.transport.delivery import Delivery
from petcd.transport.http import HttpHandler, HttpRequest, HttpResponder, SinkOpener
from petcd.transport.http1.head import HttpError
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.http2.frame_format import (
    ENHANCE_YOUR_CALM,
    INADEQUATE_SECURITY,
    PREFACE,
    Http2Error,
)
from petcd.transport.http2.server import Http2ServerEngine
from petcd.transport.options import TransportLimits
from petcd.transport.rejections import Cause, Rejection
from petcd.transport.router import Router
from petcd.transport.scheduled_connection import ScheduledConnection
from petcd.transport.tcp_listening import address_text
from petcd.transport.tls.handshakes import Handshakes
from petcd.transport.tls.source_addresses import SourceAddresses

_DEADLINE_TICK_S = 0.02
"""The longest time between the start of a call that has a deadline and the listener's first check
of that deadline."""
DEADLINE_GRACE_S = 0.05
"""How long after a call's deadline the server ends the call with DEADLINE_EXCEEDED.

etcd's Go client retries any call, even a write, that gets this status before the client's own timer
has fired. The server therefore waits until the client's timer has fired, allowing for a clock with
millisecond resolution, clock drift and a late timer in the client. Clients enforce their own
deadlines, so the grace period never makes a client wait longer.
"""
_TIMER_SLACK_S = 0.002
"""Extra delay that is added to the timer for call deadlines. uvloop's timers can fire up to 1.5 ms
early. Without this delay, the timer could fire before the deadline and would have to be set again.
"""
_REASONS_MAX = 10
"""The listener reports once a second why it rejected connections. Each report includes at most this
many distinct reasons."""
_SOCKET_BUFFER_BYTES = 256 << 10
"""With more unsent bytes than this, the transport calls `pause_writing`."""
_LINGER_S = 1.0
"""After a protocol error, the server sends its error response and keeps reading for this long.
Closing a socket with unread input would cause a TCP reset, which could destroy the response."""
_CLOSE_TIMEOUT_S = 5.0
"""A closing connection is aborted if its client reads nothing for this long."""
_TLS_HANDSHAKE = b"\x16"
"""The first byte that a TLS client sends."""
_NO_TLS = "the client speaks TLS (https://), this port does not (http://)"
_DETECTION_BYTES = 3
"""How many bytes identify the protocol. The HTTP/2 preface starts with `PRI`, and no supported
HTTP/1.1 request does."""


def _no_http(request: HttpRequest, respond: HttpResponder) -> None:
    respond.send(404, [(b"content-type", b"text/plain; charset=utf-8")], b"404 page not found\n")


class Offer(NamedTuple):
    """The gRPC methods and the HTTP handler that one socket serves. Other requests get an
    unknown-method or not-found error. A socket without `http_handler` passes HTTP/1.1 requests to
    `http1_handler`."""

    router: Router
    http_handler: HttpHandler | None
    http1_handler: HttpHandler | None = None


class ServerConnection(ScheduledConnection):
    """Serves one accepted socket. `engine` is the HTTP/1.1 or HTTP/2 implementation that handles
    the socket's input. It is None until the client's protocol has been detected."""

    def __init__(self, listener: ConnectionGroup, offer: Offer | None = None) -> None:
        """If `offer` is None, the socket serves the listener's gRPC methods and HTTP handler."""
        super().__init__(listener.scheduler, listener.priority, listener.buffers)
        self.listener = listener
        self.offer: Offer | ConnectionGroup = listener if offer is None else offer
        self.time = listener.loop.time
        self.first = b""
        self.since = 0.0
        self.draining = False
        self.progress = Progress()
        self.evicted_until = 0.0  # an evicted client has until this time to read the reason
        self._delivery = Delivery()
        self.taken = 0
        """The value of `Delivery.measure` at the last timeout check (`sweep`). That value grows
        whenever the client receives data, so comparing the two shows whether the client is still
        reading. This attribute is updated only while the socket's send buffer is full or the
        connection is closing."""

    # -- asyncio's callbacks ---------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.since = self.time()
        listener = self.listener
        if listener.is_closed:
            self.transport.abort()
            return
        if len(listener.connections) >= listener.limits.max_connections:
            listener.refused += 1
            self.transport.abort()
            return
        self.transport.set_write_buffer_limits(high=_SOCKET_BUFFER_BYTES)
        listener.connections[self] = None
        name = transport.get_extra_info("peername")
        self.peer = address_text(name) if isinstance(name, tuple) else str(name or "")
        tls = transport.get_extra_info("ssl_object")
        if tls is not None and listener.on_certificate is not None and tls.chain:
            listener.on_certificate(self, self.peer, tls.chain[0])
        if tls is not None and tls.selected_alpn_protocol() == "h2" and not listener.holds_http2:
            self.engine = self._http2()
            if listener.stop_reason:
                self.drain(listener.stop_reason)

    def data_received(self, data: bytes) -> None:
        if self.take_input(data):
            self.flush()

    def eof_received(self) -> bool:
        return False if self._awaits_http2() else super().eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self.listener.forget(self)
        super().connection_lost(exc)

    # -- hooks of the base class -----------------------------------------------------------------

    def consume(self, data: bytes) -> None:
        engine = self.engine
        if engine is None:
            data = self.first + data
            engine = self.engine = self._detect_protocol(data)
            if engine is None:
                self.first = data
                return
            self.first = b""
        engine.receive(data, self.time())
        if self.listener.stop_reason:
            self.drain(self.listener.stop_reason)

    def is_held(self) -> bool:
        return self.listener.held or self._awaits_http2()

    def _awaits_http2(self) -> bool:
        """Whether the client has begun an HTTP/2 preface, to which the server may not respond."""
        if not self.listener.holds_http2 or self.engine is not None:
            return False
        start = self.first + self._input.first[:_DETECTION_BYTES]
        return start.startswith(PREFACE[:_DETECTION_BYTES])

    def on_closing(self) -> None:
        self.since = self.time()
        assert self.transport is not None
        self.taken = self._delivery.measure(self.transport, self.written_bytes)

    # -- protocols -------------------------------------------------------------------------------

    def _detect_protocol(self, data: bytes) -> Http2ServerEngine | Http1ServerEngine | None:
        if data[:_DETECTION_BYTES] == PREFACE[:_DETECTION_BYTES]:
            return self._http2()
        if PREFACE.startswith(data):
            return None
        engine = self._http1()
        if data[:1] == _TLS_HANDSHAKE:
            self.listener.rejected(self.peer, Rejection(_NO_TLS))
            engine.reject(HttpError(400, _NO_TLS))
        return engine

    def _http1(self) -> Http1ServerEngine:
        listener = self.listener
        offer = self.offer
        fallback = None if isinstance(offer, ConnectionGroup) else offer.http1_handler
        handler = offer.http_handler or fallback or _no_http
        engine = Http1ServerEngine(handler, listener.limits, self.peer, listener.date)
        engine.is_tls, engine.common_name = self._tls_peer()
        engine.on_output = self._output
        engine.on_failure = listener.failed
        engine.share, engine.buffers = self.share, self.buffers
        engine.open_sink = listener.open_sink
        return engine

    def _http2(self) -> Http2ServerEngine:
        listener = self.listener
        engine = Http2ServerEngine(
            self.offer.router, listener.limits, self.peer, self.offer.http_handler
        )
        engine.is_tls, engine.common_name = self._tls_peer()
        engine.on_output = self._output
        engine.on_deadline = self._deadline
        engine.on_failure = listener.failed
        engine.http_date = listener.date
        engine.share, engine.buffers = self.share, self.buffers
        engine.clock = self.time
        return engine

    def _tls_peer(self) -> tuple[bool, str]:
        """Return whether the client uses TLS, and the CN of its verified certificate if any."""
        assert self.transport is not None
        tls = self.transport.get_extra_info("ssl_object")
        return (False, "") if tls is None else (True, str(tls.common_name()))

    def _output(self) -> None:
        self.listener.schedule(self)

    def _deadline(self, at: float) -> None:
        self.listener.note_deadline(self, at)

    # -- timeouts and shutdown -------------------------------------------------------------------

    def sweep(self, now: float) -> None:
        """Enforce timeouts. The listener calls this once a second."""
        engine, transport = self.engine, self.transport
        assert transport is not None
        if self.closing or self.paused:
            before, self.taken = self.taken, self._delivery.measure(transport, self.written_bytes)
            if self.taken > before:
                self.since = now
                if isinstance(engine, Http1ServerEngine):
                    engine.taken(now)
        self.progress.check(self._awaited_progress())
        waited = now - max(self.since, self.evicted_until)
        if self.closing:
            if waited > _CLOSE_TIMEOUT_S:
                transport.abort()
            elif waited > _LINGER_S:
                transport.close()
        elif self.can_process or self._awaits_http2():
            return  # the client is not slow: its input waits for the server
        elif engine is None:
            if waited > self.listener.limits.preface_timeout_s:
                transport.abort()
        else:
            engine.tick(now)
            if engine.closed:
                self.write_output()

    def _awaited_progress(self) -> int | None:
        """Return the bytes that count as the client's progress, or None if no transfer is pending.

        While output is unsent, only reading counts, because sending frees no memory.
        """
        engine, transport = self.engine, self.transport
        if engine is None or transport is None or self.closing or self.is_held():
            return None
        if self.paused or engine.queued_bytes:
            return self._delivery.measure(transport, self.written_bytes)
        return self.received_bytes + self.written_bytes if engine.kept_bytes else None

    def evict(self, why: str) -> None:
        """Drop the requests and responses of a stalled client, and close the connection."""
        engine = self.engine
        assert engine is not None
        self.evicted_until = self.time() + self.listener.limits.idle_timeout_s
        if isinstance(engine, Http2ServerEngine):
            engine.fail(Http2Error(ENHANCE_YOUR_CALM, why))
        elif engine.kept_bytes:
            engine.reject(HttpError(429, why))
        else:
            self._reset()  # HTTP/1.1 cannot give a reason in the middle of a response
        self.write_output()

    def reject(self, why: str) -> None:
        """Reject the connection with HTTP 403 or an HTTP/2 GOAWAY, and close it."""
        if self.engine is None:
            self.engine = self._http1()
        if isinstance(self.engine, Http2ServerEngine):
            self.engine.fail(Http2Error(INADEQUATE_SECURITY, why))
        else:
            self.engine.reject(HttpError(403, why))
        self.write_output()

    def drain(self, reason: str) -> None:
        """Start a graceful shutdown of this connection, for `Listener.stop`. Does nothing until the
        client's protocol is known."""
        engine = self.engine
        if engine is None or self.draining:
            return
        if isinstance(engine, Http1ServerEngine) and self.can_process:
            return  # `consume` calls this method again after it has read the request
        self.draining = True
        if isinstance(engine, Http2ServerEngine):
            engine.drain(reason)
        else:
            engine.drain()
        self.flush()

    def end_open_calls(self) -> None:
        """End the remaining gRPC calls when the grace period of a stop is over."""
        if isinstance(self.engine, Http2ServerEngine):
            self.engine.end_open_calls()
            self.write_output()


class ConnectionGroup:
    """What the connections of one `Listener` share: handlers, limits, batched writes, the deadline
    timer and counters. `Listener` adds the listening sockets and documents the callbacks."""

    def __init__(
        self,
        router: Router,
        http_handler: HttpHandler | None,
        limits: TransportLimits,
        *,
        scheduler: Scheduler | None = None,
        priority: int = CLIENT,
        memory: MemoryBudget | None = None,
    ) -> None:
        self.router = router
        self.http_handler = http_handler
        self.limits = limits
        self.loop = asyncio.get_running_loop()
        self.scheduler = scheduler or Scheduler(self.loop, time.perf_counter)
        self.priority = priority
        self.buffers = None if memory is None else BufferBudget(memory)
        self.on_failure: Callable[[str, Exception], None] = self._log
        self.open_sink: SinkOpener | None = None
        self.on_refused: Callable[[int], None] | None = None
        self.on_evicted: Callable[[str, str], None] | None = None
        self.refused = 0
        self.on_rejected: Callable[[Rejection, str, int], None] | None = None
        self.on_certificate: Callable[[ServerConnection, str, Any], None] | None = None
        self.on_closed: Callable[[ServerConnection], None] | None = None
        self._rejections: dict[Rejection, tuple[str, int]] = {}
        # Unlike a set, a dict has an order that does not depend on memory addresses.
        self.connections: dict[ServerConnection, None] = {}
        self.handshakes = Handshakes(self.loop)
        self.sources = SourceAddresses()
        """Resolves the DNS names in client certificates, to check that a TLS client connects from
        an address that its certificate names."""
        self._dirty: list[ServerConnection] = []
        self._timed: dict[ServerConnection, None] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._gone_received = 0
        self._gone_sent = 0
        self._all_gone: asyncio.Future[None] | None = None
        self.held = False
        self.holds_http2 = False
        """Whether HTTP/2 clients must wait for `Listener.serve_http2`. They get no SETTINGS frame,
        so a gRPC client uses its other endpoints. TLS clients that offer HTTP/1.1 get HTTP/1.1."""
        self.is_closed = False
        """Whether the listener has closed. A socket may be accepted just before the listener
        closes. Its connection then sees this flag in `connection_made`, and aborts."""
        self.stop_reason = ""
        """The reason for a graceful stop in progress, or empty."""
        self._date = b""
        self._date_at = 0

    # -- output ----------------------------------------------------------------------------------

    def schedule(self, connection: ServerConnection) -> None:
        """Flush a connection's new output at the end of this loop iteration."""
        if not self._dirty:
            self.loop.call_soon(self.flush)
        self._dirty.append(connection)

    def flush(self) -> None:
        """Write the pending output of all connections, as far as this iteration's budget allows."""
        dirty, self._dirty = self._dirty, []
        for connection in dirty:
            connection.flush()

    # -- counters --------------------------------------------------------------------------------

    @property
    def message_bytes_received(self) -> int:
        """Bytes of gRPC messages received, on open and closed connections."""
        return self._gone_received + sum(e.message_bytes_received for e in self._engines())

    @property
    def message_bytes_sent(self) -> int:
        """Bytes of gRPC messages sent, on open and closed connections."""
        return self._gone_sent + sum(e.message_bytes_sent for e in self._engines())

    def _engines(self) -> list[Http2ServerEngine]:
        engines = [connection.engine for connection in self.connections]
        return [engine for engine in engines if isinstance(engine, Http2ServerEngine)]

    # -- called by connections -------------------------------------------------------------------

    def forget(self, connection: ServerConnection) -> None:
        """Remove a closed connection, and keep its byte counts."""
        if connection in self.connections:
            del self.connections[connection]
            if self.on_closed is not None:
                self.on_closed(connection)
            self._timed.pop(connection, None)
            engine = connection.engine
            if isinstance(engine, Http2ServerEngine):
                self._gone_received += engine.message_bytes_received
                self._gone_sent += engine.message_bytes_sent
                # `reject` and `evict` have callers that report the reason.
                error = None if connection.evicted_until else engine.error
                if error is not None and error.code != INADEQUATE_SECURITY:
                    self.rejected(connection.peer, Rejection(str(error), Cause.HTTP2))
        is_empty = not self.connections and not self.handshakes
        if is_empty and self._all_gone is not None and not self._all_gone.done():
            self._all_gone.set_result(None)

    def rejected(self, peer: str, why: Rejection) -> None:
        """Count a connection that was rejected or closed with an error, for the next report."""
        if why in self._rejections or len(self._rejections) < _REASONS_MAX:
            first, count = self._rejections.get(why, (peer, 0))
            self._rejections[why] = (first, count + 1)

    def failed(self, what: str, error: Exception) -> None:
        self.on_failure(what, error)

    def _log(self, what: str, error: Exception) -> None:
        self.loop.call_exception_handler(
            {"message": f"handler of {what} failed", "exception": error}
        )

    def date(self) -> bytes:
        """The value of the Date header, cached for a second."""
        second = int(time.time())
        if second != self._date_at:
            self._date_at = second
            self._date = format_date_time(second).encode("ascii")
        return self._date

    # -- time ------------------------------------------------------------------------------------

    def note_deadline(self, connection: ServerConnection, at: float) -> None:
        """Schedule a deadline check for a connection that has a call whose deadline is `at`, a time
        on the event loop's clock."""
        self._timed[connection] = None
        self._set_timer(min(at + DEADLINE_GRACE_S, self.loop.time() + _DEADLINE_TICK_S))

    def _set_timer(self, at: float) -> None:
        if self._timer is not None:
            if self._timer_at <= at:
                return
            self._timer.cancel()
        self._timer_at = at
        self._timer = self.loop.call_at(at, self._expire)

    def _expire(self) -> None:
        self._timer = None
        cutoff = self.loop.time() - DEADLINE_GRACE_S
        timed, self._timed = self._timed, {}
        stopwatch_s = self.scheduler.stopwatch_s
        until_s = stopwatch_s() + STEP_S
        while timed:
            connection, _ = timed.popitem()
            engine = connection.engine
            assert isinstance(engine, Http2ServerEngine)
            following = engine.expire(cutoff)
            if following is not None:
                self._timed[connection] = None
                self._set_timer(following + DEADLINE_GRACE_S + _TIMER_SLACK_S)
            if timed and stopwatch_s() > until_s:
                timed |= self._timed
                self._timed = timed
                self._set_timer(self.loop.time())
                return

    def report_rejections(self) -> None:
        """Report the connections dropped at the connection limit to `on_refused`, and the
        rejected connections to `on_rejected`. Then reset both counts."""
        if self.refused and self.on_refused is not None:
            self.on_refused(self.refused)
        self.refused = 0
        rejections, self._rejections = self._rejections, {}
        if self.on_rejected is not None:
            for why, (peer, count) in rejections.items():
                self.on_rejected(why, peer, count)
