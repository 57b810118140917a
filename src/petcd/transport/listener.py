"""The asyncio layer of a server: accepts sockets, runs timers, and batches writes.

A `Listener` creates a `ServerConnection` for each accepted socket. Output produced while input is
handled is written at the end of that `data_received` call. Other output, such as responses to a
commit batch or watch events, is written by `flush`, with one write per connection. The listener
schedules `flush` with `call_soon`, and callers may also run it directly.

One timer serves all call deadlines. A sweep each second handles keepalive and the limits on slow
clients. The HTTP engines make all protocol decisions.
"""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable
from email.utils import formatdate
from typing import Any, cast

from petcd.transport.http import HttpHandler, SinkOpener
from petcd.transport.http2.server import Http2ServerEngine
from petcd.transport.options import TransportLimits
from petcd.transport.router import Router
from petcd.transport.server_connection import Offer, ServerConnection
from petcd.transport.tls.contexts import ServerTls
from petcd.transport.tls.handshakes import Handshakes
from petcd.transport.tls.server_socket import TlsSocket
from petcd.transport.tls.source_addresses import SourceAddresses

_DEADLINE_TICK_S = 0.02
"""The timer checks new deadlines within this time."""
DEADLINE_GRACE_S = 0.05
"""How long after its deadline a call is ended with DEADLINE_EXCEEDED.

etcd's Go client retries any call, even a write, that gets this status before the client's own timer
has fired. The grace period covers a millisecond clock, clock drift and a late timer in the client.
Clients enforce their deadlines themselves, so none waits longer because of it."""
_TIMER_SLACK_S = 0.002
"""uvloop's timers can fire 1.5 ms early, and the timer would then have to be set again."""
_SWEEP_S = 1.0
_BACKLOG = 1024
_REASONS_MAX = 10
"""The most distinct rejection reasons that are reported per second."""
_SILENT_S = 0.5
"""How long a graceful stop waits for connected clients that have sent nothing yet. Their first call
may already be in transit."""
_FINAL_STATUS_S = 0.1
"""How long clients get to read their calls' final status after the grace period."""


class Listener:
    """Serves a `Router`'s methods over gRPC, and an `HttpHandler` over HTTP, on any number of
    sockets.

    Create it inside a running event loop. The owner may set these callbacks:

    * `on_failure(what, error)` receives exceptions from handlers.
    * `after_receive()` runs after the input of one socket read is handled and before responses are
      written, so that batched work can be finished.
    * `on_refused(count)` reports, once a second, the connections dropped at the connection limit.
    * `on_rejected(why, peer, count)` reports, once a second for each reason, the connections
      rejected before their first request. `peer` is the first such client's address.
    * `open_sink` can stream the body of an HTTP/1.1 request.
    """

    def __init__(
        self,
        router: Router,
        http_handler: HttpHandler | None = None,
        limits: TransportLimits | None = None,
    ) -> None:
        self.router = router
        self.http_handler = http_handler
        self.limits = limits or TransportLimits()
        self.loop = asyncio.get_running_loop()
        self.on_failure: Callable[[str, Exception], None] = self._log
        self.after_receive: Callable[[], None] | None = None
        self.open_sink: SinkOpener | None = None
        self.on_refused: Callable[[int], None] | None = None
        self.refused = 0
        self.on_rejected: Callable[[str, str, int], None] | None = None
        self._rejections: dict[str, tuple[str, int]] = {}
        self.connections: set[ServerConnection] = set()
        self.handshakes = Handshakes(self.loop)
        self.sources = SourceAddresses()
        """DNS lookups for the check of TLS clients' source addresses."""
        self.receiving: ServerConnection | None = None
        """The connection that `after_receive` runs for. It flushes itself afterwards."""
        self._dirty: list[ServerConnection] = []
        self._timed: set[ServerConnection] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._sweeper: asyncio.TimerHandle | None = None
        self._servers: list[asyncio.Server] = []
        self._gone_received = 0
        self._gone_sent = 0
        self._all_gone: asyncio.Future[None] | None = None
        self.held = False
        self.is_closed = False
        """Also checked by sockets that were accepted just before `close` and arrive later."""
        self.stop_reason = ""
        """The reason for a graceful stop in progress, or empty."""
        self._date = b""
        self._date_at = 0

    # -- start and stop --------------------------------------------------------------------------

    async def start(self, host: str, port: int, tls: ServerTls | None = None) -> tuple[str, int]:
        """Listen on an address and return the bound address. Port 0 picks a free port. Raises
        OSError."""
        factory = self._factory(tls)
        server = await self.loop.create_server(factory, host, port, backlog=_BACKLOG)
        self._started(server)
        # uvloop returns a list where asyncio's annotation promises a tuple, and mypyc checks that.
        name = cast(Any, server).sockets[0].getsockname()
        return name[0], name[1]

    async def start_on(
        self,
        bound: socket.socket,
        tls: ServerTls | None = None,
        offer: Offer | None = None,
        *,
        allow_plaintext: bool = False,
    ) -> None:
        """Listen on an already bound socket. Raises OSError.

        `offer` restricts what the socket serves. With `allow_plaintext`, a TLS socket also serves
        clients that do not use TLS.
        """
        # Two sockets can bind one port until one of them listens, and uvloop hides that error.
        try:
            bound.listen(_BACKLOG)
        except OSError as error:
            where = ":".join(map(str, bound.getsockname()[:2]))
            raise OSError(f"listen tcp {where}: {(error.strerror or '').lower()}") from None
        is_file = bound.family == socket.AF_UNIX
        create = self.loop.create_unix_server if is_file else self.loop.create_server
        factory = self._factory(tls, offer, allow_plaintext)
        server = await create(factory, sock=bound, backlog=_BACKLOG)
        self._started(server)

    def _started(self, server: asyncio.Server) -> None:
        self._servers.append(server)
        if self._sweeper is None:
            self._sweeper = self.loop.call_later(_SWEEP_S, self._sweep)

    def protocol_factory(self) -> asyncio.Protocol:
        """Create the protocol for an accepted plaintext socket."""
        return ServerConnection(self)

    def _factory(
        self, tls: ServerTls | None, offer: Offer | None = None, allow_plaintext: bool = False
    ) -> Callable[[], asyncio.Protocol]:
        if tls is not None:
            return lambda: TlsSocket(
                self, tls, ServerConnection(self, offer), allow_plaintext=allow_plaintext
            )
        return self.protocol_factory if offer is None else lambda: ServerConnection(self, offer)

    async def stop(self, grace_s: float, reason: str = "the server is stopping") -> None:
        """Stop gracefully: accept no new work, give calls in flight `grace_s`, then `close`.

        Open-ended gRPC streams end immediately with UNAVAILABLE and `reason`. Calls that do not
        finish within `grace_s` end with the same status.
        """
        for server in self._servers:
            server.close()
        if (self.connections or self.handshakes) and grace_s > 0:
            self.stop_reason = reason
            self._all_gone = self.loop.create_future()
            for connection in list(self.connections):
                connection.drain(reason)
            silent = self.loop.call_later(min(_SILENT_S, grace_s), self._abort_silent)
            await asyncio.wait([self._all_gone], timeout=grace_s)
            silent.cancel()
            for connection in list(self.connections):
                connection.give_up()
            await asyncio.wait([self._all_gone], timeout=_FINAL_STATUS_S)
        await self.close()

    def _abort_silent(self) -> None:
        self.handshakes.abort_all()
        for connection in list(self.connections):
            if connection.engine is None and connection.transport is not None:
                connection.transport.abort()

    def hold(self) -> None:
        """Ignore all client input, like a suspended process, until `go_on` is called."""
        self.held = True

    def go_on(self) -> None:
        """Undo `hold`, and process the input that arrived meanwhile."""
        self.held = False
        for connection in list(self.connections):
            connection.go_on()

    async def close(self) -> None:
        """Stop listening and abort every connection."""
        self.is_closed = True
        for server in self._servers:
            server.close()
        for timer in (self._sweeper, self._timer):
            if timer is not None:
                timer.cancel()
        self._sweeper = self._timer = None
        self.handshakes.abort_all()
        for connection in list(self.connections):
            if connection.transport is not None:
                connection.transport.abort()
        self._servers.clear()
        self.report_rejections()
        await asyncio.sleep(0)  # lets the transports call `connection_lost`

    # -- output ----------------------------------------------------------------------------------

    def schedule(self, connection: ServerConnection) -> None:
        """Flush a connection's new output at the end of this loop iteration."""
        if not self._dirty:
            self.loop.call_soon(self.flush)
        self._dirty.append(connection)

    def has_lone_answer(self) -> bool:
        """During `after_receive`: whether the input was a single call that already has its
        response."""
        engine = None if self.receiving is None else self.receiving.engine
        return isinstance(engine, Http2ServerEngine) and engine.has_lone_answer()

    def flush(self) -> None:
        """Write the pending output of all connections now."""
        if self.receiving is not None:
            receiving, self.receiving = self.receiving, None
            receiving.flush()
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
            self.connections.discard(connection)
            self._timed.discard(connection)
            engine = connection.engine
            if isinstance(engine, Http2ServerEngine):
                self._gone_received += engine.message_bytes_received
                self._gone_sent += engine.message_bytes_sent
        is_empty = not self.connections and not self.handshakes
        if is_empty and self._all_gone is not None and not self._all_gone.done():
            self._all_gone.set_result(None)

    def rejected(self, peer: str, why: str) -> None:
        """Count a connection that was rejected before its first request, for the next report."""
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
            self._date = formatdate(second, usegmt=True).encode("ascii")
        return self._date

    # -- time ------------------------------------------------------------------------------------

    def note_deadline(self, connection: ServerConnection, at: float) -> None:
        """Register a call on the connection whose deadline is the loop time `at`."""
        self._timed.add(connection)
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
        timed, self._timed = self._timed, set()
        for connection in timed:
            engine = connection.engine
            assert isinstance(engine, Http2ServerEngine)
            following = engine.expire(cutoff)
            if following is not None:
                self._timed.add(connection)
                self._set_timer(following + DEADLINE_GRACE_S + _TIMER_SLACK_S)

    def report_rejections(self) -> None:
        """Pass the counts of dropped and rejected connections to their callbacks, and reset the
        counts."""
        if self.refused and self.on_refused is not None:
            self.on_refused(self.refused)
        self.refused = 0
        rejections, self._rejections = self._rejections, {}
        if self.on_rejected is not None:
            for why, (peer, count) in rejections.items():
                self.on_rejected(why, peer, count)

    def _sweep(self) -> None:
        self._sweeper = self.loop.call_later(_SWEEP_S, self._sweep)
        now = self.loop.time()
        self.handshakes.end_slow(now)
        self.report_rejections()
        for connection in list(self.connections):
            connection.sweep(now)
