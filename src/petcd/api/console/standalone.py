"""The server of `petcd console`: serves the web console locally and forwards requests to members.

If a client certificate is configured, this server presents it to the members, so anyone who can use
this server gets that certificate's permissions. Requests to this server therefore need an access
key, which is generated at startup and included in the URL that the command prints. Other users of
the machine and pages from other sites do not know the access key. The access key is in the URL
fragment, which browsers do not send, so it does not appear in request logs. If the cluster requires
a password, the user logs in on the console's web page.
"""

from __future__ import annotations

import asyncio
import hmac
import secrets
import time
from collections.abc import Sequence
from contextlib import aclosing
from ipaddress import ip_address
from typing import Any, Final, NoReturn
from urllib.parse import urlsplit

from petcd.api.console.doctor import MEMBER_TIMEOUT_S, Examinations
from petcd.api.console.files import PROTECTION
from petcd.api.console.forwarding import forwarded
from petcd.api.console.routes import PREFIX, ConsoleRoutes
from petcd.api.interceptors import intercepted
from petcd.api.json_gateway.calls import json_bytes_max
from petcd.api.json_gateway.endpoints import JsonGateway
from petcd.api.json_gateway.origin_policy import OriginPolicy
from petcd.api.json_gateway.plain_mode import PlainMode
from petcd.api.json_gateway.responses import JSON, error_body, send_status
from petcd.api.tasks import Tasks
from petcd.client.endpoint import Endpoint
from petcd.client.tls import ClientTls
from petcd.doctor.client_source import ClientSource, Timeouts
from petcd.doctor.examination import examine
from petcd.doctor.findings import Options
from petcd.proxy.grpc.forwarding import GrpcForwarding, metadata_of
from petcd.proxy.log import Log
from petcd.proxy.member_connections import DialSettings, MemberConnections
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Method, Router
from petcd.wire import rpcs
from petcd.wire.doctor import DoctorResponse
from petcd.wire.rpcs import READ, RPCS

KEY_HEADER: Final = b"x-console-key"
KEY_BYTES: Final = 18
MESSAGE_BYTES_MAX: Final = 16 << 20
"""The largest message that the `petcd console` server accepts. The members that it forwards
requests to also enforce their own limits."""
DIAL_TIMEOUT_S: Final = 3.0
FAILURE_WAIT_S: Final = 1.0
STOP_GRACE_S: Final = 0.2
NO_KEY: Final = "the access key is missing or wrong; open the URL that petcd console printed"
AUTH_CACHE_S: Final = 10.0
"""etcd appends a Raft entry for each AuthStatus request, so the response is cached."""


class Standalone:
    """A console server that listens on one address. Call `start` and `stop` once each."""

    def __init__(
        self,
        *,
        endpoints: Sequence[Endpoint],
        tls: ClientTls | None,
        host: str,
        port: int,
        log: Log,
        is_read_only: bool = False,
        dial_timeout_s: float = DIAL_TIMEOUT_S,
    ) -> None:
        self._dial_timeout_s = dial_timeout_s
        self._is_read_only = is_read_only
        self._urls = [
            one.text if "://" in one.text else f"http{'s' * one.tls}://{one.address}"
            for one in endpoints
        ]
        self._endpoints = endpoints
        self._tls = tls
        self._host, self._port = host, port
        self._log = log
        self._key = secrets.token_urlsafe(KEY_BYTES)
        self._listener: Listener | None = None

    @property
    def address(self) -> str:
        """The URL to open in a browser, including the access key."""
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"http://{host}:{self._port}{PREFIX}/#key={self._key}"

    async def start(self) -> None:
        """Start listening. Raises OSError."""
        loop = asyncio.get_running_loop()
        self._connections = MemberConnections(DialSettings(self._dial_timeout_s), self._tls)
        each = [self._forwarding_to([url]) for url in self._urls]
        tasks = Tasks(loop, _raise)  # It runs only handlers, whose errors are never fatal.
        router = forwarded(self._forwarding_to(self._urls), each, tasks)
        router.serve(rpcs.CONSOLE, Doctor=remote_doctor(self._endpoints, self._tls).handle)
        router = intercepted(router, [reading_only if self._is_read_only else None])
        self._gateway = JsonGateway(router, loop, MESSAGE_BYTES_MAX)
        pages = self._pages = OriginPolicy(hosts=(self._host,))
        self._plain = PlainMode(self._gateway, router, pages, tasks)
        self._routes = ConsoleRoutes(
            router, loop, MESSAGE_BYTES_MAX, pages, is_read_only=self._is_read_only
        )
        limits = TransportLimits(max_http_body_bytes=json_bytes_max(MESSAGE_BYTES_MAX))
        self._listener = Listener(Router(), self.handle, limits)
        _, self._port = await self._listener.start(self._host, self._port)

    def _forwarding_to(self, urls: Sequence[str]) -> GrpcForwarding:
        upstreams = Upstreams(FAILURE_WAIT_S, asyncio.get_running_loop().time, self._log)
        upstreams.replace(urls)
        return GrpcForwarding(upstreams, self._connections)

    async def stop(self) -> None:
        """Stop serving."""
        if self._listener is None:
            return
        self._gateway.close("the console is stopping")
        await self._listener.stop(STOP_GRACE_S)
        await self._connections.stop()

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one request. Static files are public; other requests need the access key."""
        path = request.path()
        if not self._has_trusted_host(request):
            send_status(respond, 421, PROTECTION)
        elif request.method == "GET" and path == "/":
            respond.send(307, [*PROTECTION, (b"location", PREFIX.encode() + b"/")], b"")
        elif request.method == "GET" and path.startswith(PREFIX):
            self._routes.handle(request, respond)
        elif self._pages.is_cross_origin(request) or not self._has_key(request):
            respond.send(403, [*PROTECTION, JSON], error_body(PERMISSION_DENIED, NO_KEY))
        elif path.startswith(PREFIX):
            self._routes.handle(request, respond)
        else:
            self._plain.handle(request, respond, PROTECTION)

    def _has_key(self, request: HttpRequest) -> bool:
        return hmac.compare_digest(request.header(KEY_HEADER) or b"", self._key.encode())

    def _has_trusted_host(self, request: HttpRequest) -> bool:
        """Return whether the Host header is an IP address, localhost or the host that this server
        listens on.

        Rejecting all other names prevents DNS rebinding.
        """
        text = (request.header(b"host") or b"").decode("latin-1")
        try:
            host = urlsplit(f"//{text}").hostname or ""
            return host in ("localhost", self._host.lower()) or bool(ip_address(host))
        except ValueError:
            return False


def _raise(error: BaseException) -> NoReturn:
    raise error


# -- --read-only -----------------------------------------------------------------------------------
# `petcd console --read-only` rejects every method that can write.
#
# Every transaction is rejected, even a transaction that only reads. Logging in is allowed, because
# it changes no visible data.

READ_ONLY_MESSAGE: Final = (
    "this console is read-only: to make changes, restart petcd console without --read-only"
)


def reading_only(method: Method) -> Method:
    """Return a method that fails the requests that can write, and passes others to `method`."""
    rpc = RPCS[method.path]

    def unary(call: Any, body: bytes) -> None:
        if rpc.writes(body):
            call.fail(PERMISSION_DENIED, READ_ONLY_MESSAGE)
        else:
            method.handler(call, body)

    if method.kind == UNARY:
        return method.with_handler(unary)
    if rpc.effect is READ:
        return method
    return method.with_handler(lambda call: call.finish(PERMISSION_DENIED, READ_ONLY_MESSAGE))


def remote_doctor(endpoints: Sequence[Endpoint], tls: ClientTls | None) -> Examinations:
    """Return the handler of the Doctor method in `petcd console`.

    The method examines the cluster through the client URLs, with the token of the page's user.
    """
    page_tls = None if tls is None else tls.with_protocol("http/1.1")
    auth: bool | None = None
    auth_until_s = 0.0

    class Source(ClientSource):
        async def has_auth(self) -> bool | None:
            nonlocal auth, auth_until_s
            if auth is None or time.monotonic() > auth_until_s:
                auth, auth_until_s = await super().has_auth(), time.monotonic() + AUTH_CACHE_S
            return auth

    async def examine_for(call: Any, options: Options) -> DoctorResponse:
        source = Source(
            endpoints=endpoints,
            tls=tls,
            page_tls=page_tls,
            timeouts=Timeouts(MEMBER_TIMEOUT_S, MEMBER_TIMEOUT_S),
            metadata=tuple(metadata_of(call.head.fields)),
        )
        async with aclosing(source):
            return await examine(source, options)

    return Examinations(examine_for)
