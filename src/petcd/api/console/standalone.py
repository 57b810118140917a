"""The server of `petcd console`: serves the web console locally and forwards requests to members.

With a client certificate, a server on a loopback address acts as the certificate's user, until
someone logs in on the page. These checks keep those permissions with the user who started it:

* A request needs the access key, which is new at each start. The key is in the fragment of the
  printed URL, which browsers do not send. The page keeps it in the tab's storage and sends it in a
  header. A cookie would also go to every other port of this host.
* Other web pages lack the key, and their origin is rejected. So is a rebound DNS name.
* The command starts no browser, because other users can read a process's arguments. A click on the
  URL can expose the key in that way, so on Linux other users are rejected even with the key.
* A browser gets the user only at a random subdomain of `localhost`, which is new at each start. An
  earlier server on this port may have left a service worker or a cached script, but only for an
  origin that it knew. Chrome and Firefox resolve such names to 127.0.0.1 and ::1, so this server
  listens on both. Other programs use the IP address, because many cannot resolve such names.
* A second URL, for browsers that cannot resolve such names, has a key without those permissions.

On any other address, the key crosses the network unencrypted. Requests are then marked as
forwarded, so that the members take the user only from a login.
"""

import asyncio
import errno
import hmac
import json
import secrets
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import aclosing
from ipaddress import ip_address
from typing import Any, Final, NoReturn
from urllib.parse import urlsplit

from petcd.api.console.doctor import MEMBER_TIMEOUT_S, Examinations
from petcd.api.console.files import PROTECTION, protection
from petcd.api.console.forwarding import forwarded
from petcd.api.console.local_users import own_users, socket_owner
from petcd.api.console.recipes import Recipes
from petcd.api.console.routes import PREFIX, ConsoleRoutes
from petcd.api.interceptors import intercepted
from petcd.api.json_gateway.calls import BY_GATEWAY, json_bytes_max
from petcd.api.json_gateway.endpoints import JsonGateway
from petcd.api.json_gateway.origin_policy import OriginPolicy
from petcd.api.json_gateway.plain_mode import PlainMode
from petcd.api.json_gateway.responses import JSON, error_body
from petcd.api.tasks import Tasks
from petcd.client.endpoint import Endpoint, split_host_port
from petcd.client.tls import ClientTls
from petcd.doctor.client_source import ClientSource, Timeouts
from petcd.doctor.examination import examine
from petcd.doctor.findings import Options
from petcd.proxy.grpc.forwarding import PROXIED, GrpcForwarding, metadata_of
from petcd.proxy.log import Log
from petcd.proxy.member_connections import DialSettings, MemberConnections
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.hpack import Field
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Method, Router
from petcd.wire import rpcs
from petcd.wire.doctor import DoctorResponse
from petcd.wire.rpcs import READ, RPCS

KEY_HEADER: Final = b"x-console-key"
KEY_BYTES: Final = 18
HOST_BYTES: Final = 8
HOST_SUFFIX: Final = ".petcd.localhost"
MESSAGE_BYTES_MAX: Final = 16 << 20
"""The largest message that the `petcd console` server accepts. The members that it forwards
requests to also enforce their own limits."""
DIAL_TIMEOUT_S: Final = 3.0
FAILURE_WAIT_S: Final = 1.0
STOP_GRACE_S: Final = 0.2
NO_KEY: Final = "the access key is missing or wrong; open the URL that petcd console printed"
OTHER_HOST: Final = "the hostname is unknown or outdated; open the URL that petcd console printed"
OTHER_USER: Final = "another user of this machine started this console; run petcd console yourself"
IDENTITY_PATH: Final = PREFIX + "/api/identity"
PROBE_PATH: Final = PREFIX + "/probe"
"""A page requests this empty response from the random subdomain before it redirects there."""
_PAGE_PROTECTION: Final = protection(f"'self' http://*{HOST_SUFFIX}:*{PROBE_PATH}".encode())
_WITHOUT_CERTIFICATE: Final = (PROXIED[0], b"authorization", b"token")
_PROXIED_HEADER: Final = (b"grpc-metadata-" + PROXIED[0], PROXIED[1])
_LOOPBACK: Final = ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1"))
_NO_SUCH_ADDRESS: Final = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT)
AUTH_CACHE_S: Final = 10.0
"""etcd appends a Raft entry for each AuthStatus request, so the response is cached."""


class Standalone:
    """A console server that listens on one address. Call `start` and `stop` once each.

    `common_name` is that of the client certificate in `tls`, or None without a certificate.
    """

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
        common_name: str | None = None,
    ) -> None:
        self.common_name = common_name
        self.user = ""
        """After `start`, the user of the requests without a login."""
        self._browser_host = ""
        self._ips: set[str] = set()
        self._is_local = self._is_personal = self._knows_owners = False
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
        self._login_key = secrets.token_urlsafe(KEY_BYTES)
        self._listener: Listener | None = None

    @property
    def address(self) -> str:
        """The console's URL, including the access key."""
        return self._url(self._host, self._key)

    @property
    def browser_address(self) -> str:
        """The URL that gives a browser the permissions of `user`, or "" if there is none."""
        return self._browser_host and self._url(self._browser_host, self._key)

    @property
    def login_address(self) -> str:
        """A URL that every browser can open, and that lacks the permissions of `user`."""
        return self._url(self._host, self._login_key)

    def _url(self, host: str, key: str) -> str:
        host = f"[{host}]" if ":" in host else host
        return f"http://{host}:{self._port}{PREFIX}/#key={key}"

    async def start(self) -> None:
        """Start listening. Raises OSError."""
        loop = asyncio.get_running_loop()
        self._connections = MemberConnections(DialSettings(self._dial_timeout_s), self._tls)
        each = [self._forwarding_to([url]) for url in self._urls]
        tasks = Tasks(loop, _raise)  # It runs only handlers, whose errors are never fatal.
        router = forwarded(self._forwarding_to(self._urls), each, tasks)
        doctor = remote_doctor(self._endpoints, self._tls, self._metadata_of, self._is_operator)
        router.serve(rpcs.CONSOLE, Doctor=doctor.handle)
        self._recipes = Recipes(router)
        self._recipes.register(router)
        router = intercepted(router, [reading_only if self._is_read_only else None])
        self._gateway = JsonGateway(router, loop, MESSAGE_BYTES_MAX)
        pages = self._pages = OriginPolicy(hosts=(self._host,))
        self._plain = PlainMode(self._gateway, router, pages, tasks)
        self._routes = ConsoleRoutes(
            router,
            loop,
            MESSAGE_BYTES_MAX,
            pages,
            is_read_only=self._is_read_only,
            file_headers=_PAGE_PROTECTION if self.common_name else PROTECTION,
        )
        limits = TransportLimits(max_http_body_bytes=json_bytes_max(MESSAGE_BYTES_MAX))
        self._listener = Listener(Router(), self.handle, limits)
        await self._listen(self._listener)

    async def _listen(self, listener: Listener) -> None:
        ip, self._port = await listener.start(self._host, self._port)
        self._is_local = ip_address(ip).is_loopback
        self._is_personal = self.common_name is not None and self._is_local
        if not self._is_personal:
            return
        # Clients resolve a name themselves, perhaps to an address where another user listens.
        self._host, self.user = ip, self.common_name or ""
        self._ips = {each for each, port in listener.addresses() if port == self._port}
        self._knows_owners = socket_owner((ip, self._port), (ip, 0)) is not None
        if self.user and await self._listen_on_localhost(listener):
            self._browser_host = f"{secrets.token_hex(HOST_BYTES)}{HOST_SUFFIX}"

    async def _listen_on_localhost(self, listener: Listener) -> bool:
        """Return whether this server now listens on every address of `localhost`."""
        if self._ips.isdisjoint(ip for _, ip in _LOOPBACK):
            return False
        for family, ip in _LOOPBACK:
            try:
                if ip not in self._ips:
                    await listener.start_on(socket.create_server((ip, self._port), family=family))
                    self._ips.add(ip)
            except OSError as error:
                if error.errno not in _NO_SUCH_ADDRESS:
                    return False
        return True

    def _metadata_of(self, fields: Iterable[Field]) -> list[Field]:
        """Return a call's metadata, without the marks that make members ignore the certificate.

        The marks stay on a call with a token, so that an invalid token gains no permissions.
        """
        fields = list(fields)
        marked = metadata_of(fields)
        if not self.user or any(name in _WITHOUT_CERTIFICATE for name, _ in fields):
            return marked
        return [field for field in marked if field[0] not in (PROXIED[0], BY_GATEWAY)]

    def _forwarding_to(self, urls: Sequence[str]) -> GrpcForwarding:
        upstreams = Upstreams(FAILURE_WAIT_S, asyncio.get_running_loop().time, self._log)
        upstreams.replace(urls)
        forwarding = GrpcForwarding(upstreams, self._connections)
        forwarding.metadata_of = self._metadata_of
        return forwarding

    async def stop(self) -> None:
        """Stop serving."""
        if self._listener is None:
            return
        self._gateway.close("the console is stopping")
        self._recipes.stop()
        await self._listener.stop(STOP_GRACE_S)
        await self._connections.stop()

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one request. Static files are public; other requests need the access key."""
        path = request.path()
        has_key = _has_key(request, self._key) or _has_key(request, self._login_key)
        if not self._has_trusted_host(request):
            respond.send(421, [*PROTECTION, JSON], error_body(PERMISSION_DENIED, OTHER_HOST))
        elif request.method == "GET" and path == "/":
            respond.send(307, [*PROTECTION, (b"location", PREFIX.encode() + b"/")], b"")
        elif path == PROBE_PATH and _host_of(request) == self._browser_host:
            respond.send(204, [*PROTECTION, (b"access-control-allow-origin", b"*")], b"")
        elif request.method == "GET" and path.startswith(PREFIX):
            self._routes.handle(request, respond)
        elif self._pages.is_cross_origin(request) or not has_key:
            respond.send(403, [*PROTECTION, JSON], error_body(PERMISSION_DENIED, NO_KEY))
        elif self._is_from_other_user(request):
            respond.send(403, [*PROTECTION, JSON], error_body(PERMISSION_DENIED, OTHER_USER))
        else:
            self._handle_call(request, respond)

    def _handle_call(self, request: HttpRequest, respond: HttpResponder) -> None:
        path, user = request.path(), self.user
        needs_login = not _has_key(request, self._key)
        if user and (needs_login or self._is_from_reused_origin(request)):
            request.headers, user = [*request.headers, _PROXIED_HEADER], ""
        if path == IDENTITY_PATH:
            identity = {"user": user, "host": "" if needs_login else self._browser_host}
            respond.send(200, [*PROTECTION, JSON], json.dumps(identity).encode())
        elif path.startswith(PREFIX):
            self._routes.handle(request, respond)
        else:
            self._plain.handle(request, respond, PROTECTION)

    def _is_operator(self, request: HttpRequest) -> bool:
        """Return whether the sender started this console, and so could run `petcd doctor`."""
        if self.user and self._is_from_reused_origin(request):
            return False
        return self._is_local and _has_key(request, self._key)

    def _is_from_reused_origin(self, request: HttpRequest) -> bool:
        """Return whether a browser may have sent the request to another host than the random one.

        Browsers omit both headers from a GET unless they recognize the host as a loopback host.
        """
        host = _host_of(request)
        if host in (*self._ips, "localhost"):
            return bool(request.header(b"origin") or request.header(b"sec-fetch-site"))
        return host != self._browser_host

    def _is_from_other_user(self, request: HttpRequest) -> bool:
        if not self._is_personal:
            return False
        host, port = split_host_port(request.peer)
        if not self._knows_owners:
            return not ip_address(host).is_loopback
        ips = [ip for ip in self._ips if (":" in ip) == (":" in host)]
        owners = {socket_owner((host, int(port)), (ip, self._port)) for ip in ips} - {None}
        return not (owners and owners <= own_users())

    def _has_trusted_host(self, request: HttpRequest) -> bool:
        """Return whether the Host header is an IP address, localhost or a name of this server.

        Rejecting all other names prevents DNS rebinding.
        """
        host = _host_of(request)
        if host and host in ("localhost", self._host.lower(), self._browser_host):
            return True
        try:
            return bool(ip_address(host))
        except ValueError:
            return False


def _has_key(request: HttpRequest, key: str) -> bool:
    return hmac.compare_digest(request.header(KEY_HEADER) or b"", key.encode())


def _host_of(request: HttpRequest) -> str:
    """Return the Host header without its port, or "" if the header is invalid."""
    text = (request.header(b"host") or b"").decode("latin-1")
    try:
        return urlsplit(f"//{text}").hostname or ""
    except ValueError:
        return ""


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


def remote_doctor(
    endpoints: Sequence[Endpoint],
    tls: ClientTls | None,
    convert: Callable[[Iterable[Field]], list[Field]],
    is_operator: Callable[[HttpRequest], bool],
) -> Examinations:
    """Return the handler of the Doctor method in `petcd console`.

    The method examines the cluster through the client URLs, as the page's user. `convert` returns
    the metadata for the members. Without a leader nobody can log in, so a request that
    `is_operator` then gets the report of the members' open pages.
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
            metadata=tuple(convert(call.head.fields)),
            reports_outage=is_operator(call.engine),
        )
        async with aclosing(source):
            return await examine(source, options)

    return Examinations(examine_for)
