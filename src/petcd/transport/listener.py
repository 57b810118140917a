"""The asyncio layer of a server: accepts sockets, runs timers, and batches writes.

A `Listener` creates a `ServerConnection` for each accepted socket. Output produced while input is
handled is written at the end of that `data_received` call. Other output, such as watch events or
the responses to writes that Raft committed together, is written by `flush`, with one write per
connection. The listener schedules `flush` with `call_soon`, and callers may also run it directly.
Input and output that exceed the budget of a loop iteration wait: see `scheduled_connection`.

One timer serves all call deadlines. A second timer checks every connection once a second for
keepalive and slow-client timeouts. The HTTP engines make all protocol decisions.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Any, cast

from petcd.base import steps
from petcd.base.memory_budget import MemoryBudget
from petcd.base.scheduler import CLIENT, Job, Scheduler
from petcd.transport.event_loop import finish_accepts, stop_accepting
from petcd.transport.http import HttpHandler
from petcd.transport.options import TransportLimits
from petcd.transport.router import Router
from petcd.transport.server_connection import ConnectionGroup, Offer, ServerConnection
from petcd.transport.tls.contexts import ServerTls
from petcd.transport.tls.server_socket import TlsSocket

_SWEEP_S = 1.0
_BACKLOG = 1024
_SILENT_S = 0.5
"""How long a graceful stop waits for connected clients that have sent nothing yet. Such a client's
first call may already be in transit."""
_FINAL_STATUS_S = 0.1
"""When the grace period of a graceful stop is over, the listener ends the remaining calls. It then
waits this long, so that clients can read the final status of those calls."""


class Listener(ConnectionGroup):
    """Serves a `Router`'s methods over gRPC, and an `HttpHandler` over HTTP, on any number of
    sockets.

    Create it inside a running event loop. The owner may set these callbacks:

    * `on_failure(what, error)` receives exceptions from handlers.
    * `on_refused(count)` reports, once a second, the connections dropped at the connection limit.
    * `on_rejected(why, peer, count)` reports, once a second for each reason, the connections
      rejected or closed with an HTTP/2 error. `peer` is the first such client's address.
    * `on_evicted(why, peer)` reports a stalled connection that was closed to free memory.
    * `on_certificate(connection, peer, certificate)` reports a verified client certificate.
    * `on_closed(connection)` reports the end of each connection.
    * `open_sink(request, responder, more_wanted)` may return a `BodySink`, which then receives the
      body of an HTTP/1.1 request in chunks as it arrives.
    """

    def __init__(
        self,
        router: Router,
        http_handler: HttpHandler | None = None,
        limits: TransportLimits | None = None,
        *,
        scheduler: Scheduler | None = None,
        priority: int = CLIENT,
        memory: MemoryBudget | None = None,
    ) -> None:
        """Each connection gets a share of `scheduler` with the given `priority`. If `scheduler` is
        None, the listener creates a scheduler of its own. If `memory` is given, the connections'
        buffers count toward that budget."""
        limits = limits or TransportLimits()
        super().__init__(
            router, http_handler, limits, scheduler=scheduler, priority=priority, memory=memory
        )
        self._unswept: list[ServerConnection] = []
        self._stalled: dict[object, ServerConnection] = {}  # found by this sweep, by holder
        share = self.scheduler.common_share(priority)
        self._sweeping = Job(share, "connection timeouts", self._sweep_step)
        self._sweeper: asyncio.TimerHandle | None = None
        self._servers: list[asyncio.Server] = []
        self._with_crl: set[ServerTls] = set()

    # -- start and stop --------------------------------------------------------------------------

    async def start(self, host: str, port: int, tls: ServerTls | None = None) -> tuple[str, int]:
        """Listen on an address and return the bound address. Port 0 picks a free port. Raises
        OSError."""
        factory = self._factory(tls)
        server = await self.loop.create_server(factory, host, port, backlog=_BACKLOG)
        self._started(server)
        # The cast is needed because uvloop's `sockets` is a list, while asyncio's type annotation
        # says tuple. Code compiled by mypyc checks the type at run time and would fail.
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

        If `offer` is given, the socket serves the offer's gRPC methods and HTTP handler instead of
        the listener's. With `allow_plaintext`, a TLS socket also serves clients that do not use
        TLS.
        """
        # Two sockets can bind the same port, and the conflict appears only in `listen`. uvloop
        # hides that error, so call `listen` here first.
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

    def addresses(self) -> list[tuple[str, int]]:
        """Return the IP address and the port of each listening TCP socket."""
        bound = [each for server in self._servers for each in cast(Any, server).sockets]
        return [each.getsockname()[:2] for each in bound if each.family != socket.AF_UNIX]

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
            self.handshakes.start()
            if tls.settings.crl_file:
                self._with_crl.add(tls)
            return lambda: TlsSocket(
                self, tls, ServerConnection(self, offer), allow_plaintext=allow_plaintext
            )
        return self.protocol_factory if offer is None else lambda: ServerConnection(self, offer)

    async def stop(self, grace_s: float, reason: str = "the server is stopping") -> None:
        """Stop gracefully: accept no new work, give calls in flight `grace_s` seconds, then
        `close`.

        Open-ended gRPC streams such as watches end immediately with UNAVAILABLE and `reason`. Calls
        that do not finish within `grace_s` also end with UNAVAILABLE and `reason`.
        """
        stop_accepting(self._servers)  # no await here: the caller has already ended its streams
        if (self.connections or self.handshakes) and grace_s > 0:
            self.stop_reason = reason
            self._all_gone = self.loop.create_future()
            for connection in list(self.connections):
                connection.drain(reason)
            silent = self.loop.call_later(min(_SILENT_S, grace_s), self._abort_silent)
            await asyncio.wait([self._all_gone], timeout=grace_s)
            silent.cancel()
            for connection in list(self.connections):
                connection.end_open_calls()
            await asyncio.wait([self._all_gone], timeout=_FINAL_STATUS_S)
        await self.close()

    def _abort_silent(self) -> None:
        self.handshakes.abort_all()
        for connection in list(self.connections):
            if connection.engine is None and connection.transport is not None:
                connection.transport.abort()

    def hold(self) -> None:
        """Ignore all client input, like a suspended process, until `resume` is called."""
        self.held = True

    def resume(self) -> None:
        """Undo `hold`, and process the input that arrived meanwhile."""
        self.held = False
        for connection in list(self.connections):
            connection.settle()

    def serve_http2(self) -> None:
        """Clear `holds_http2`, and serve the clients that have waited."""
        self.holds_http2 = False
        for connection in list(self.connections):
            connection.settle()

    async def close(self) -> None:
        """Stop listening and abort every connection."""
        self.is_closed = True
        stop_accepting(self._servers)
        for timer in (self._sweeper, self._timer):
            if timer is not None:
                timer.cancel()
        self._sweeper = self._timer = None
        self.handshakes.close()
        for connection in list(self.connections):
            if connection.transport is not None:
                connection.transport.abort()
        self._servers.clear()
        self.report_rejections()
        await finish_accepts()
        await asyncio.sleep(0)  # lets the transports call `connection_lost`

    def _sweep(self) -> None:
        self._sweeper = self.loop.call_later(_SWEEP_S, self._sweep)
        now = self.loop.time()
        self.handshakes.end_slow(now)
        self.report_rejections()
        for tls in self._with_crl:
            tls.context()  # reloads a changed CRL, although no client connects
        if not self._unswept:
            self._unswept = list(self.connections)
        if self._sweep_step():
            self._sweeping.start()

    def _sweep_step(self) -> bool:
        now, batch = self.loop.time(), self._unswept[-steps.STEP_ROWS :]
        del self._unswept[-steps.STEP_ROWS :]
        for connection in batch:
            if connection in self.connections:
                connection.sweep(now)
                transport = connection.transport
                if self._with_crl and transport and transport.get_extra_info("is_revoked"):
                    transport.abort()
                if connection.progress.is_stalled:
                    self._stalled[connection.share] = connection
        if not self._unswept:
            self._evict_stalled()
        return bool(self._unswept)

    def _evict_stalled(self) -> None:
        stalled, self._stalled = self._stalled, {}
        if self.buffers is None:
            return
        holders = [holder for holder in stalled if not stalled[holder].closing]
        for holder, why in self.buffers.memory.choose_evictions(holders).items():
            stalled[holder].evict(why)
            if self.on_evicted is not None:
                self.on_evicted(why, stalled[holder].peer)
