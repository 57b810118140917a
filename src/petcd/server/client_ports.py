"""The listeners of the client ports and of the metrics port.

They start before the data is open, and serve health checks, metrics, the member's state and the
console's pages. All other requests wait for `ClientPorts.serve`.
"""

import socket
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from urllib.parse import urlsplit

from petcd.api.console.routes import PublicRoutes
from petcd.api.errors import status_of
from petcd.api.http import STATE_PATH, Facts, HttpEndpoints, Origins, send_text
from petcd.api.json_gateway.origin_policy import OriginPolicy
from petcd.base.memory_budget import MemoryBudget
from petcd.base.scheduler import URGENT, Scheduler
from petcd.core.member.errors import Stopped
from petcd.server.client_services import ClientServices
from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import ServerConfig
from petcd.server.hosting.client_limits import transport_limits
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState
from petcd.server.observability.rejected_callers import RejectedCallers
from petcd.server.process.listen_sockets import ClientPort, address_of
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.rejections import rejections
from petcd.transport.router import Router
from petcd.transport.server_connection import Offer
from petcd.transport.tcp_listening import address_text
from petcd.transport.tls.contexts import ServerTls
from petcd.wire.doctor import DoctorResponse

# How long in-flight calls may take to finish during a graceful shutdown.
STOP_GRACE_S = 1.0


class ClientPorts:
    """`listener` serves the client URLs, and `metrics_listener` serves --listen-metrics-urls."""

    def __init__(
        self,
        *,
        config: ServerConfig,
        state: MemberState,
        facts: Facts,
        metrics: Callable[[], bytes],
        report: Callable[[], Awaitable[DoctorResponse]],
        scheduler: Scheduler,
        memory: MemoryBudget,
        connections_max: int,
        log: Logger,
    ) -> None:
        self._log = log
        self._metrics_urls = config.listen_metrics_urls
        self._client_urls = config.advertise_client_urls
        self._needs_certificate = config.client_tls.requires_client_certificate()
        self._has_console = config.console and config.enable_grpc_gateway
        console = PublicRoutes(
            OriginPolicy(hosts=config.pages.hosts), report, can_log_in=partial(_can_log_in, state)
        )
        self.endpoints = endpoints = HttpEndpoints(
            state=state,
            facts=facts,
            metrics=metrics,
            origins=Origins(config.cors, config.pages.hosts),
            hosts=config.host_whitelist,
            console=console.handle if self._has_console else None,
        )
        connections_max = min(TransportLimits().max_connections, connections_max)
        limits = replace(transport_limits(config), max_connections=connections_max)
        self.listener = listener = Listener(
            Router(), endpoints.handle, limits, scheduler=scheduler, memory=memory
        )
        self.metrics_listener = Listener(
            Router(), self._serve_metrics_port, scheduler=scheduler, priority=URGENT
        )
        listener.holds_http2 = True
        listener.on_refused = self._log_refused_connections
        listener.on_evicted = self._log_eviction
        rejected = RejectedCallers(log, time.monotonic)
        listener.on_rejected = rejected.client_connection
        endpoints.on_rejected = rejected.http_request
        self.metrics_listener.on_rejected = rejections(log.warn)

    async def start(
        self,
        tls: ServerTls | None,
        *,
        clients: list[ClientPort],
        http: list[ClientPort],
        metrics: list[socket.socket],
    ) -> None:
        """Listen on bound sockets. If there are `http` sockets, `clients` serve only gRPC."""
        listener, endpoints = self.listener, self.endpoints
        grpc_only = Offer(listener.router, None, endpoints.handle_grpc_port) if http else None
        for ports, offer in ((clients, grpc_only), (http, Offer(Router(), endpoints.handle))):
            for bound, has_tls, has_plaintext in ports:
                port_tls = tls if has_tls else None
                await listener.start_on(bound, port_tls, offer, allow_plaintext=has_plaintext)
        for bound, url in zip(metrics, self._metrics_urls, strict=True):
            await self.metrics_listener.start_on(bound, tls if is_secure(url) else None)
        for port in (http or clients) if self._has_console else ():
            if port.socket.family != socket.AF_UNIX:
                self._log.info("serving the web console", url=_console_url(port, self._client_urls))

    def serve(self, services: ClientServices) -> None:
        """Serve all requests from now on, starting with the requests that have waited."""
        listener, endpoints = self.listener, self.endpoints
        for method in services.grpc_methods:
            listener.router.add(method)
        listener.serve_http2()
        for request, respond in endpoints.serve_clients(
            v2=services.v2,
            v3=services.json,
            console=services.console,
            audit=services.audit_http,
            meter=services.meter_v2,
        ):
            listener.loop.call_soon(endpoints.resume, request, respond)

    async def drain(self, services: ClientServices) -> None:
        """Reject new requests, end the streams, and give other calls `STOP_GRACE_S` to finish."""
        reason = status_of(Stopped())[1]
        services.close(reason)
        await self.listener.stop(STOP_GRACE_S, reason)

    def _serve_metrics_port(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Keep names, URLs and settings from callers that lack a required certificate."""
        path, _, query = request.target.partition("?")
        has_names = path == "/members" or (path == STATE_PATH and query)
        if has_names and self._needs_certificate and not request.is_tls:
            send_text(respond, 404, "404 page not found\n")
        else:
            self.endpoints.handle_non_client(request, respond)

    def _log_eviction(self, why: str, peer: str) -> None:
        self._log.warn("evicted a stalled client connection", remote_addr=peer, error=why)

    def _log_refused_connections(self, count: int) -> None:
        """Name a host that has most of the connections, because it probably leaks them."""
        hosts = Counter(each.peer.rpartition(":")[0] for each in self.listener.connections)
        fields: dict[str, object] = {
            "advice": "raise the open file limit (ulimit -n) to accept more clients"
        }
        for host, held in hosts.most_common(1):
            if host and 2 * held > hosts.total():
                advice = (
                    "one host has most of the connections: make its client close or reuse them, or "
                    "raise the open file limit (ulimit -n) if it needs them"
                )
                fields = {"source": host, "its_connections": held, "advice": advice}
        limit = self.listener.limits.max_connections
        self._log.warn("refused client connections", count=count, connections_max=limit, **fields)


def _can_log_in(state: MemberState) -> bool:
    return not state.why_not_ready() and bool(state.member and state.member.leader_id)


def _console_url(port: ClientPort, advertised_urls: Sequence[str]) -> str:
    """Return the console's URL on a TCP port. A wildcard address becomes the advertised host."""
    host, number = address_of(port.socket)
    if ip_address(host).is_unspecified:
        hosts = (urlsplit(url).hostname or "" for url in advertised_urls if url.startswith("http"))
        host = next((each for each in hosts if each not in ("", "0.0.0.0", "::")), "localhost")
    return f"{'https' if port.has_tls else 'http'}://{address_text((host, number))}/console/"
