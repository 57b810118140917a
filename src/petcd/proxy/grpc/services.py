"""The gRPC services of `etcd grpc-proxy`: which calls the proxy handles and which it forwards.

| calls | handling |
| --- | --- |
| Watch, LeaseKeepAlive | many clients share one stream to a member |
| Range, Put, DeleteRange, Txn, Take | `kv_calls`, with a cache for serializable ranges |
| MemberList | lists the proxies instead of the members |
| all others | forwarded to a member individually, unless `namespace` excludes them |
"""

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from petcd.base.prometheus import Family
from petcd.client.aio.client import AsyncClient
from petcd.client.codecs import BYTES
from petcd.client.errors import ClientError
from petcd.client.settings import Tls
from petcd.proxy.grpc.forwarding import GrpcForwarding
from petcd.proxy.grpc.kv_calls import KvCalls, credentials_of
from petcd.proxy.grpc.leasing import Leasing
from petcd.proxy.grpc.namespace import NAMESPACE_REJECTION, Namespace
from petcd.proxy.grpc.registry import Registry
from petcd.proxy.grpc.renewal_calls import RenewalCalls
from petcd.proxy.grpc.watch_calls import WATCH, WatchCalls
from petcd.proxy.log import Log
from petcd.proxy.member_connections import DialSettings, MemberConnections
from petcd.proxy.member_list import MEMBER_LIST, MemberList
from petcd.proxy.route import read_from_any
from petcd.proxy.tls import PLAIN, ProxyTls
from petcd.proxy.upstreams import Upstreams
from petcd.transport.http2.call import Call
from petcd.transport.options import TransportLimits
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.cluster import MemberListRequest, MemberListResponse
from petcd.wire.codec import DecodeError

FAILURE_WAIT_S = 1.0
"""How long, in seconds, the proxy skips a member after failing to connect to it. The time is short
so that a member that restarts quickly is soon used again."""
DIAL_TIMEOUT_S = 5.0
DIALLING = DialSettings(DIAL_TIMEOUT_S)


@dataclass(frozen=True, slots=True, kw_only=True)
class GrpcProxySettings:
    """The gRPC proxy's configuration. The fields are named after the command-line flags."""

    urls: Sequence[str]
    """The members' endpoints, each with its URL scheme."""
    host: str
    port: int
    limits: TransportLimits
    dialing: DialSettings = DIALLING
    tls: ProxyTls = PLAIN
    files: Tls | None = None
    """The TLS settings that the proxy's own `AsyncClient` uses to connect to members."""
    metrics_url: str = ""
    """An additional URL that serves `/metrics` and `/health`."""
    namespace: bytes = b""
    advertise_client_url: str = ""
    """The address that MemberList reports for this proxy. If empty, MemberList returns the members'
    own addresses."""
    resolver_prefix: str = ""
    resolver_ttl_s: int = 0
    auto_sync_interval_s: float = 0.0
    serializable_ordering: bool = False
    leasing_prefix: str = ""


class GrpcServices:
    """The proxy's gRPC services.

    Create this object inside a running event loop, and call `start` and `stop` once each.
    """

    def __init__(self, settings: GrpcProxySettings, log: Log) -> None:
        self._settings = settings
        self._log = log
        self.upstreams = Upstreams(FAILURE_WAIT_S, asyncio.get_running_loop().time, log)
        self.upstreams.replace(settings.urls)
        self._connections = MemberConnections(settings.dialing, settings.tls.calls)
        rewritings = Namespace(settings.namespace).methods if settings.namespace else {}
        rejection = NAMESPACE_REJECTION if settings.namespace else ""
        self._forwarding = GrpcForwarding(self.upstreams, self._connections, rewritings, rejection)
        self._kv = KvCalls(self._forwarding, rewritings, is_ordered=settings.serializable_ordering)
        self._forwarding.passed = self._kv.passed
        self._watches = WatchCalls(
            upstreams=self.upstreams,
            connections=self._connections,
            rewriting=rewritings.get(WATCH),
            fragment_bytes_max=settings.limits.max_message_bytes,
            saw=self._kv.saw,
        )
        self._renewals = RenewalCalls(self.upstreams, self._connections)
        self._clients: list[AsyncClient[bytes]] = []
        self._registry = self._registry_of(settings) if settings.resolver_prefix else None
        if settings.leasing_prefix:
            prefix = os.fsencode(settings.leasing_prefix)
            self._kv.leasing = Leasing(self._kv, self._client(), prefix, log)
        self._syncing: asyncio.Task[None] | None = None

    def _client(self) -> AsyncClient[bytes]:
        """Create a client for the keys that the proxy itself writes (registration and leasing). The
        client prefixes its keys with `--namespace`, as the proxy does for the requests that it
        forwards."""
        given = self._settings
        # A client with TLS settings accepts no plaintext endpoint.
        urls = [url for url in given.urls if given.files is None or url.startswith("https://")]
        client = AsyncClient(urls, codec=BYTES, tls=given.files, namespace=given.namespace)
        self._clients.append(client)
        return client

    def _registry_of(self, settings: GrpcProxySettings) -> Registry:
        return Registry(
            self._client(),
            prefix=settings.resolver_prefix,
            address=settings.advertise_client_url,
            ttl_s=settings.resolver_ttl_s,
            log=self._log,
        )

    def router(self) -> Router:
        """Return a router for all gRPC methods."""
        router = self._forwarding.router()
        self._kv.register(router)
        router.serve(rpcs.WATCH, Watch=self._watches.watch)
        router.serve(rpcs.LEASE, LeaseKeepAlive=self._keep_alive)
        if self._settings.advertise_client_url:
            members = MemberList(self._settings.advertise_client_url, self._registry)
            router.serve(rpcs.CLUSTER, MemberList=members.response)
        return router

    def _keep_alive(self, call: Call) -> None:
        """Route a LeaseKeepAlive call. Clients without an auth token share a stream to a member. A
        client with a token gets a dedicated stream, because a member that denies one renewal for
        lack of permission ends the whole stream."""
        handle = self._forwarding.handle if credentials_of(call) else self._renewals.keep_alive
        handle(call)

    async def prepare(self) -> None:
        """With `--experimental-serializable-ordering`, read the cluster's current revision. Call
        this method before serving clients."""
        if self._settings.serializable_ordering:
            await self._kv.recover_order(self._log)

    def start(self) -> None:
        """Start the background tasks: registration, leasing and endpoint synchronization."""
        if self._registry is not None:
            self._registry.start()
        if self._kv.leasing is not None:
            self._kv.leasing.start()
        interval_s = self._settings.auto_sync_interval_s
        if interval_s > 0:
            sync = EndpointSync(
                upstreams=self.upstreams,
                connections=self._connections,
                clients=self._clients,
                interval_s=interval_s,
                log=self._log,
            )
            self._syncing = asyncio.get_running_loop().create_task(sync.run())

    async def stop(self) -> None:
        """Stop the background tasks and disconnect from the members."""
        if self._syncing is not None:
            self._syncing.cancel()
            await asyncio.wait((self._syncing,))
        if self._registry is not None:
            await self._registry.stop()
        if self._kv.leasing is not None:
            await self._kv.leasing.stop()
        self._watches.stop()
        self._renewals.stop()
        await self._connections.stop()

    def families(self) -> list[Family]:
        """Return etcd's `etcd_grpc_proxy_*` metrics."""
        cache = self._kv.cache
        return [
            _family("cache_hits", "gauge", "cache hits", cache.hits),
            _family("cache_keys", "gauge", "keys/ranges cached", len(cache)),
            _family("cache_misses", "gauge", "cache misses", cache.misses),
            _family("events_coalescing", "counter", "events coalescing", self._joined_events()),
            _family(
                "watchers_coalescing",
                "gauge",
                "current watchers coalescing",
                self._watches.joined_watches(),
            ),
        ]

    def _joined_events(self) -> int:
        return self._watches.joined_events()


def _family(name: str, kind: str, what: str, value: int) -> Family:
    text = f"Total number of {what}"
    return Family(f"etcd_grpc_proxy_{name}_total", text, kind, (), [((), value)])


# -- endpoint sync ---------------------------------------------------------------------------------
# Keeps a gRPC proxy's endpoints in sync with the cluster (`--endpoints-auto-sync-interval`).


class EndpointSync:
    """Every `interval_s` seconds, refreshes the endpoints that the proxy forwards to, and the
    endpoints of the proxy's internal `clients`."""

    def __init__(
        self,
        *,
        upstreams: Upstreams,
        connections: MemberConnections,
        clients: Sequence[AsyncClient[bytes]],
        interval_s: float,
        log: Log,
    ) -> None:
        self._upstreams = upstreams
        self._connections = connections
        self._clients = clients
        self._interval_s = interval_s
        self._log = log

    async def run(self) -> None:
        """Synchronize periodically until cancelled."""
        while True:
            await asyncio.sleep(self._interval_s)
            urls = await self._ask()
            if urls and set(urls) != set(self._upstreams.urls):
                self._log.info("endpoints found", endpoints=urls)
                self._upstreams.replace(urls)
                self._connections.keep_only(urls)
            for client in self._clients:
                # Ignore the error here: `_ask` already logs when the member list cannot be fetched.
                with suppress(ClientError):
                    await client.members.sync()

    async def _ask(self) -> list[str]:
        """Return the members' client URLs, or an empty list if no member responds."""
        request = MemberListRequest().encode()
        try:
            response = await read_from_any(self._upstreams, self._connections, MEMBER_LIST, request)
            return urls_of(MemberListResponse.decode(response))
        except (ClientError, DecodeError) as error:
            self._log.warn("failed to fetch the member list", error=str(error))
            return []


def urls_of(response: MemberListResponse) -> list[str]:
    """Return the client URLs of all started members except learners, which do not serve clients."""
    members = [member for member in response.members if member.name and not member.isLearner]
    return [url for member in members for url in member.clientURLs]
