"""Proxy mode (etcd's v2 proxy): serves a client port for a cluster without being a member.

```
  HTTP/1.1, non-gRPC HTTP/2  -> HttpForwarding --+
  gRPC                       -> GrpcForwarding --+--> Upstreams: members' client URLs
                                    refresh -----^    (fetched from a member periodically)
```

The proxy serves `/metrics` and `/v2/config/local/proxy` itself, and stores nothing on disk except
the members' last known peer URLs. A read-only proxy responds with 501 to every HTTP request except
GET, and with UNIMPLEMENTED to gRPC calls that write. Member URLs that point to the proxy itself are
ignored.
"""

import asyncio
import json
import random
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

from petcd.proxy.grpc.forwarding import GrpcForwarding
from petcd.proxy.grpc.rewriting import Rejected, Rewriting, unchanged
from petcd.proxy.http_forwarding import HttpForwarding, Timeouts
from petcd.proxy.log import Log
from petcd.proxy.loop_detection import Address, own_address
from petcd.proxy.member_connections import DialSettings, MemberConnections
from petcd.proxy.membership import ClusterFile, MembersUnknown, ask_members
from petcd.proxy.metrics import ProxyMetrics
from petcd.proxy.tls import PLAIN, ProxyTls
from petcd.proxy.upstreams import Upstreams
from petcd.transport.http import CROSS_ORIGIN, Header, HttpRequest, HttpResponder
from petcd.transport.http1.client import HttpClient
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.rejections import rejections
from petcd.wire.rpcs import RPCS, WRITE, Rpc

CONFIG_PATH = "/v2/config/local/proxy"
IDLE_CONNECTIONS_MAX = 128
"""The maximum number of idle HTTP/1.1 connections to one member, as in etcd's proxy."""
EAGER_BELOW_S = 30.0
"""The shortest configured refresh interval, in seconds, for which the proxy retries early. With an
interval at least this long, a proxy that knows no members yet fetches the member list every
`EAGER_S` seconds instead of waiting for the next refresh."""
EAGER_S = 1.0
STOP_GRACE_S = 1.0

_TEXT = (b"content-type", b"text/plain; charset=utf-8")
_NOSNIFF = (b"x-content-type-options", b"nosniff")
METRICS_TYPE = (b"content-type", b"text/plain; version=0.0.4; charset=utf-8")


@dataclass(frozen=True, slots=True)
class ProxySettings:
    """The proxy's configuration. Times are in seconds, and 0 disables a timeout."""

    readonly: bool
    failure_wait_s: float
    refresh_interval_s: float
    dial_timeout_s: float
    write_timeout_s: float
    read_timeout_s: float
    response_timeout_s: float
    limits: TransportLimits


class Proxy:
    """The server for proxy mode (etcd's v2 proxy). Call `start` and `stop` once each.

    The `cors` callback returns the CORS headers to add to the response to a request, or None
    if the request comes from a web page that may not send it.
    """

    def __init__(
        self,
        *,
        settings: ProxySettings,
        peer_urls: Sequence[str],
        cluster_file: ClusterFile,
        cors: Callable[[HttpRequest], list[Header] | None],
        log: Log,
        tls: ProxyTls = PLAIN,
    ) -> None:
        loop = asyncio.get_running_loop()
        self._settings = settings
        self._peer_urls = tuple(peer_urls)
        self._cluster_file = cluster_file
        self._cors = cors
        self._log = log
        dial_s = settings.dial_timeout_s or None
        self._tls = tls
        self._peers = HttpClient(dial_s, tls.peers)
        self._client = HttpClient(dial_s, tls.http, IDLE_CONNECTIONS_MAX)
        self._metrics = ProxyMetrics()
        self.upstreams = Upstreams(settings.failure_wait_s, loop.time, log)
        self._http = HttpForwarding(
            upstreams=self.upstreams,
            client=self._client,
            timeouts=Timeouts(
                write_s=settings.write_timeout_s,
                read_s=settings.read_timeout_s,
                response_s=settings.response_timeout_s,
            ),
            metrics=self._metrics,
            log=log,
        )
        self._connections = MemberConnections(DialSettings(dial_s), tls.calls)
        methods, rejection = (READING, READ_ONLY_REJECTION) if settings.readonly else ({}, "")
        self._grpc = GrpcForwarding(self.upstreams, self._connections, methods, rejection)
        self._listener = Listener(self._grpc.router(), self.handle, settings.limits)
        self._listener.on_rejected = rejections(log.warn)
        self._listening: list[Address] = []
        self._refreshing: asyncio.Task[None] | None = None
        self._found = False

    async def start(
        self, sockets: Sequence[socket.socket], secure: Sequence[socket.socket] = ()
    ) -> None:
        """Fetch the member list once, then serve on the bound sockets. Raises OSError.

        The sockets in `secure` use TLS.
        """
        self._listening = [bound.getsockname()[:2] for bound in (*sockets, *secure)]
        await self.refresh()
        for bound in sockets:
            await self._listener.start_on(bound)
        for bound in secure:
            await self._listener.start_on(bound, self._tls.clients)
        self._refreshing = asyncio.get_running_loop().create_task(self._keep_refreshing())

    async def stop(self) -> None:
        """Stop serving, after a short grace period for requests in flight."""
        if self._refreshing is not None:
            self._refreshing.cancel()
            await asyncio.wait((self._refreshing,))
        await self._listener.stop(STOP_GRACE_S if self._listening else 0.0)
        await self._http.stop()
        await self._connections.stop()
        await self._client.close()
        await self._peers.close()

    # -- members ---------------------------------------------------------------------------------

    async def _keep_refreshing(self) -> None:
        interval_s = self._settings.refresh_interval_s
        while True:
            eager = interval_s >= EAGER_BELOW_S and not self.upstreams.urls
            await asyncio.sleep(EAGER_S if eager else interval_s)
            await self.refresh()

    async def refresh(self) -> None:
        """Fetch the member list. If no member responds, keep the current list."""
        try:
            members = await ask_members(self._peers, self._peer_urls)
        except MembersUnknown as error:
            self._log.warn(
                "failed to get cluster from remote peers",
                peer_urls=self._peer_urls,
                error=str(error),
            )
            return
        loop = asyncio.get_running_loop()
        urls = await loop.run_in_executor(None, self._without_own, members.client_urls)
        random.shuffle(urls)
        self.upstreams.replace(urls)
        self._connections.keep_only(urls)
        if urls and not self._found:
            self._found = True
            self._log.info("endpoints found", endpoints=urls)
        if members.peer_urls:
            self._remember(members.peer_urls)

    def _without_own(self, urls: Sequence[str]) -> list[str]:
        return [url for url in urls if not self._leads_back(url)]

    def _leads_back(self, url: str) -> bool:
        parts = urlsplit(url)
        try:
            target = (parts.hostname or "", parts.port or 0)
            own = own_address(target, self._listening)
        except OSError, ValueError:
            # An address that cannot be resolved cannot make the proxy forward to itself.
            return False
        if own is not None:
            self._log.warn("ignored an endpoint that is this proxy", endpoint=url)
        return own is not None

    def _remember(self, peer_urls: tuple[str, ...]) -> None:
        try:
            if peer_urls != self._peer_urls or self._cluster_file.load() != peer_urls:
                self._cluster_file.save(peer_urls)
        except (OSError, ValueError) as error:
            self._log.warn("proxy failed to write cluster file", error=str(error))
        if peer_urls != self._peer_urls:
            self._log.info("proxy updated peer URLs", **{"from": self._peer_urls, "to": peer_urls})
        self._peer_urls = peer_urls

    # -- requests --------------------------------------------------------------------------------

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one HTTP request, locally or by forwarding it."""
        path = request.path()
        if path == "/metrics":
            respond.send(200, [METRICS_TYPE], self._metrics.render())
            return
        if self._settings.readonly and request.method != "GET":
            respond.send(501, [], b"")
            return
        more = self._cors(request)
        if more is None:
            respond.send(403, [_TEXT, _NOSNIFF], CROSS_ORIGIN.encode() + b"\n")
        elif request.method == "OPTIONS":
            respond.send(200, more, b"")
        elif path == CONFIG_PATH:
            self._send_config(request, respond, more)
        else:
            self._http.handle(request, respond, more)

    def _send_config(
        self, request: HttpRequest, respond: HttpResponder, more: list[Header]
    ) -> None:
        if request.method != "GET":
            headers = [*more, (b"allow", b"GET"), _TEXT, _NOSNIFF]
            respond.send(405, headers, b"Method Not Allowed\n")
            return
        known = {"endpoints": self.upstreams.available()}
        respond.send(200, [*more, _TEXT], json.dumps(known, separators=(",", ":")).encode() + b"\n")


# -- --proxy readonly ------------------------------------------------------------------------------
# The gRPC methods that `--proxy readonly` forwards. Every transaction counts as a write.

READ_ONLY_REJECTION = "httpproxy: this proxy is read-only"


def _reject_write(rpc: Rpc, message: bytes) -> bytes:
    if rpc.writes(message):
        rpc.request.decode(message)  # report a malformed request as such
        raise Rejected(READ_ONLY_REJECTION)
    return message


READING = {
    path: Rewriting(partial(_reject_write, rpc), unchanged)
    for path, rpc in RPCS.items()
    if rpc.effect is not WRITE
}
