"""The server of `etcd grpc-proxy`: gRPC (see `grpc.services`) and HTTP on one port.

`/metrics` and `/health` are forwarded to a member. `/proxy/metrics` returns the proxy's own
metrics, and `/proxy/health` reports the proxy as healthy if a member is healthy.
"""

import socket
from urllib.parse import urlsplit

from petcd.proxy.grpc.services import DIAL_TIMEOUT_S, GrpcProxySettings, GrpcServices
from petcd.proxy.http_forwarding import HttpForwarding, Timeouts
from petcd.proxy.log import Log
from petcd.proxy.metrics import ProxyMetrics
from petcd.proxy.proxy import METRICS_TYPE, STOP_GRACE_S
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http1.client import HttpClient
from petcd.transport.listener import Listener
from petcd.transport.rejections import rejections
from petcd.transport.router import Router
from petcd.transport.tcp_keepalive import keep_alive
from petcd.transport.tcp_listening import WILDCARDS, address_text, bind_tcp
from petcd.transport.tls.contexts import ServerTls

RESPONSE_TIMEOUT_S = 30.0
KEEPALIVE_S = 30
"""The TCP keepalive interval for client connections, as in etcd's proxy."""
_TEXT = (b"content-type", b"text/plain; charset=utf-8")
_NOSNIFF = (b"x-content-type-options", b"nosniff")


class GrpcProxy:
    """A gRPC proxy on one address. Call `start` and `stop` once each."""

    def __init__(self, settings: GrpcProxySettings, log: Log) -> None:
        self.address = (settings.host, settings.port)
        self._settings = settings
        self._tls = settings.tls
        self._log = log
        self._metrics = ProxyMetrics()
        self._listener: Listener | None = None
        self._metrics_listener: Listener | None = None

    async def start(self) -> None:
        """Start listening and serving. Raises OSError."""
        self._services = GrpcServices(self._settings, self._log)
        await self._services.prepare()
        self._client = HttpClient(DIAL_TIMEOUT_S, self._tls.http)
        timeouts = Timeouts(
            write_s=RESPONSE_TIMEOUT_S, read_s=RESPONSE_TIMEOUT_S, response_s=RESPONSE_TIMEOUT_S
        )
        self._http = HttpForwarding(
            upstreams=self._services.upstreams,
            client=self._client,
            timeouts=timeouts,
            metrics=self._metrics,
            log=self._log,
            rewrite=_omit_tenant_metrics if self._settings.namespace else None,
        )
        self._listener = Listener(self._services.router(), self.handle, self._settings.limits)
        self._listener.on_rejected = rejections(self._log.warn)
        self.address = await _listen(self._listener, *self.address, self._tls.clients)
        if self._settings.metrics_url:
            await self._serve_metrics(self._settings.metrics_url)
        self._services.start()
        self._log.info("started gRPC proxy", address=address_text(self.address))

    async def _serve_metrics(self, url: str) -> None:
        parts = urlsplit(url)
        tls = self._tls.clients if parts.scheme == "https" else None
        self._metrics_listener = Listener(Router(), self.handle, self._settings.limits)
        await _listen(self._metrics_listener, parts.hostname or "", parts.port or 0, tls)
        self._log.info("gRPC proxy listening for metrics", address=url)

    async def stop(self) -> None:
        """Stop serving, after a short grace period for calls in flight."""
        if self._listener is None:
            return
        if self._metrics_listener is not None:
            await self._metrics_listener.stop(0.0)
        await self._listener.stop(STOP_GRACE_S)
        await self._http.stop()
        await self._services.stop()
        await self._client.close()

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one HTTP request."""
        path = request.path()
        if path == "/proxy/metrics":
            respond.send(200, [METRICS_TYPE], self._metrics.render(self._services.families()))
        elif path in ("/metrics", "/health"):
            self._http.handle(request, respond)
        elif path == "/proxy/health":
            request.target = "/health"
            self._http.handle(request, respond)
        else:
            respond.send(404, [_TEXT, _NOSNIFF], b"404 page not found\n")


def _omit_tenant_metrics(body: bytes) -> bytes:
    """Remove the samples whose labels name the key prefixes and users of other tenants."""
    return b"\n".join(line for line in body.split(b"\n") if not line.startswith(b"petcd_tenant_"))


async def _listen(
    listener: Listener, host: str, port: int, tls: ServerTls | None
) -> tuple[str, int]:
    """Listen on every address of a host, and return the first bound address. Raises OSError."""
    sockets = _bind(host, port)
    for bound in sockets:
        await listener.start_on(bound, tls)
    address: tuple[str, int] = sockets[0].getsockname()[:2]
    return address


def _bind(host: str, port: int) -> list[socket.socket]:
    """Bind a socket to each address of a host. Raises OSError.

    Accepted connections inherit the socket's TCP keepalive settings.
    """
    if host in WILDCARDS:
        bound = bind_tcp(host, port)
        keep_alive(bound, KEEPALIVE_S)
        return [bound]
    found = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    spoken = [each for each in found if each[0] == socket.AF_INET or socket.has_dualstack_ipv6()]
    sockets = []
    for family, _, _, _, address in dict.fromkeys(spoken or found):
        sockets.append(socket.create_server(address, family=family))
        keep_alive(sockets[-1], KEEPALIVE_S)
    return sockets
