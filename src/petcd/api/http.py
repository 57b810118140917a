"""The HTTP (non-gRPC) endpoints of the client port, such as health, version and metrics.

    /health              {"health":"true","reason":""}, or 503 with the reason
    /livez, /readyz      "ok", or 503 with one line per check; ?verbose, ?exclude=NAME
    /readyz?write        also checks that the member could store a write (petcd only)
    /livez/NAME          a single check
    /version             {"etcdserver":"...","etcdcluster":"...","petcd":"..."}
    /openapi.json        the OpenAPI description of the v3 API, if the JSON gateway is enabled
    /metrics             metrics in the Prometheus text format
    /petcd/state         what the member is doing, its IDs and its log position
    /v2/...              the v2 API, if enabled
    /v3/...              the JSON gateway to the v3 API, if enabled
    /console/...         the web console, if enabled
    /                    redirects a browser to the web console; other clients get etcd's 404

Response bodies and status codes match etcd 3.5. `wire.routes` says which port serves each route,
to whom, and whether a request waits until the member is ready, as in etcd.
"""

import asyncio
import json
import re
from base64 import b64encode
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain
from typing import Protocol
from urllib.parse import parse_qs

from petcd.api.errors import status_of
from petcd.api.json_gateway.origin_policy import OriginPolicy
from petcd.api.proxied import BY_PROXIES
from petcd.api.service_host import Host
from petcd.api.v2.endpoints import PREFIX as V2_PREFIX
from petcd.base.go_text.quoting import shorten
from petcd.transport.http import (
    CROSS_ORIGIN,
    AuditHttp,
    Header,
    HttpHandler,
    HttpRequest,
    HttpResponder,
)
from petcd.version import PETCD_VERSION
from petcd.wire import routes
from petcd.wire.doctor import MemberFacts
from petcd.wire.maintenance import AlarmType
from petcd.wire.routes import CHECKS, LIVEZ, Port, Route, RouteTable, allowed_methods, row_for

STATE_PATH = "/petcd/state"
_TEXT = (b"content-type", b"text/plain; charset=utf-8")
_JSON = (b"content-type", b"application/json")
_NOSNIFF = (b"x-content-type-options", b"nosniff")
_CONDITIONS: Header = (b"access-control-allow-headers", b"if-match, if-none-match")
_METRICS = (b"content-type", b"text/plain; version=0.0.4; charset=utf-8")
_TO_CONSOLE = [(b"location", b"/console/"), (b"cache-control", b"no-store")]
_NOT_FOUND = "404 page not found\n"
_API_VERSION = re.compile(r"/v[0-9][a-z]{0,5}/")
_SAFE_METHODS = ("GET", "HEAD", "OPTIONS")

# The limit on the total size of the requests that wait for a starting member.
WAITING_BYTES_MAX = 32 << 20

# Receives the result of a health check: None on success, otherwise the reason for the failure.
Verdict = Callable[[str | None], None]
# The parsed query string of a request.
Query = dict[str, list[str]]
# Serves a request, and adds the given CORS headers to the response.
Handler = Callable[[HttpRequest, HttpResponder, Sequence[Header]], None]


# The response to a request whose Host header is not in --host-whitelist. Checking that header
# prevents DNS rebinding, by which a malicious site could reach the store through a user's browser.
_BAD_HOST = (
    "host {!r} is not allowed: add it to --host-whitelist, or start etcd without that flag\n"
)
_HOST_AND_PORT = re.compile(r"(?:\[([^][]*)\]|([^][:]*)):[^][:]*")
# Handlers split a URL in one step, so the number of its path segments and parameters is limited.
TARGET_PARTS_MAX = 2048
_TOO_MANY_PARTS = (
    f"the URL has more than {TARGET_PARTS_MAX} path segments and parameters: send fewer\n"
)
# The health endpoints have only a few short parameters, and ignore the rest of a longer query.
_QUERY_CHARACTERS_MAX = 2048


class Responder(Protocol):
    """The subset of HttpResponder that these endpoints use."""

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None: ...


class State(Protocol):
    """What the member is doing."""

    def why_not_ready(self) -> str: ...

    def describe(self, query: Query) -> dict[str, object]: ...


class Facts(Protocol):
    """What the member reports to `petcd doctor`."""

    @property
    def may_have_auth(self) -> bool: ...

    def user_of(self, common_name: str, token: str) -> str: ...

    def relay(self, member_id: int, done: Callable[[int, bytes], None]) -> None: ...

    def note_exit(self, notice: bytes) -> None: ...

    def check_write(self, verdict: Verdict) -> None: ...

    def refresh(self, done: Callable[[], None]) -> None: ...

    def shown_to(
        self, *, is_trusted: bool, is_root: bool, addresses: Sequence[str]
    ) -> MemberFacts: ...


class _Probe:
    """One /livez or /readyz request. `wanted` names the checks that have not started yet."""

    def __init__(
        self, kind: str, wanted: list[str], respond: Responder, *, is_verbose: bool
    ) -> None:
        self.kind = kind
        self.wanted = wanted
        self.respond = respond
        self.is_verbose = is_verbose
        self.report = ""
        self.has_failed = False


class _Awaited:
    """A responder whose body is a future."""

    def __init__(self) -> None:
        self.body: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        self.body.set_result(body)


class HttpEndpoints:
    """Handles the HTTP requests that are not gRPC.

    Attributes:
        host: The member, or None until its data is loaded.
        on_rejected: Receives the reason and the client's address if the settings reject a request.
    """

    def __init__(
        self,
        *,
        state: State,
        metrics: Callable[[], bytes],
        facts: Facts | None = None,
        origins: Origins | None = None,
        hosts: tuple[str, ...] = ("*",),
        console: Handler | None = None,
    ) -> None:
        """`origins` enforces --cors, and `hosts` is the value of --host-whitelist. `console` serves
        the console's routes other than its API."""
        self.host: Host | None = None
        self.on_rejected: Callable[[str, str], None] = lambda why, address: None
        self._state, self._facts = state, facts
        self._is_starting = True
        self._waiting: dict[HttpRequest, HttpResponder] = {}
        self._waiting_bytes = 0
        self._metrics = metrics
        self._origins = origins or Origins(())
        self._hosts = frozenset(hosts or ("*",))
        self._any_host = "*" in self._hosts
        self._audit: AuditHttp | None = None
        self._meter: HttpHandler | None = None
        self._handlers: dict[Route, Handler] = dict.fromkeys(routes.MONITORING, self._monitor)
        if console is not None:
            self._handlers.update(dict.fromkeys(routes.CONSOLE, console))
            self._handlers.update(dict.fromkeys(routes.HOME, self._home))
        self._handlers[routes.EXIT_NOTICE] = partial(_note_exit, facts)
        self._tables = {port: RouteTable(port, self._handlers) for port in Port}
        self._client_table = self._tables[Port.CLIENT]
        self._monitors: dict[str, Callable[[str, Query, Responder], None]] = {
            "/health": self._health,
            "/version": self._version,
            "/metrics": self._show_metrics,
            "/members": self._list_members,
            STATE_PATH: lambda path, query, respond: send_state(state, query, respond),
            **dict.fromkeys(CHECKS, self._checks),
        }
        self.healthy_total = 0
        self.unhealthy_total = 0
        # How often each health check had each result. The key is ("livez" or "readyz", check name,
        # "success" or "error").
        self.checks: dict[tuple[str, str, str], int] = {}
        self.checks_ok: dict[tuple[str, str], bool] = {}

    def serve_clients(
        self,
        *,
        v2: Handler | None = None,
        v3: Handler | None = None,
        console: Handler | None = None,
        audit: AuditHttp | None = None,
        meter: HttpHandler | None = None,
    ) -> list[tuple[HttpRequest, HttpResponder]]:
        """Serve all routes from now on. An argument is None if its feature is disabled.

        `meter` is called before each request of the v2 API. Returns the requests that have waited,
        which the caller must pass to `resume`.
        """
        served: list[tuple[Sequence[Route], Handler | None]] = [
            ([*routes.V2, *routes.V2_OTHER], v2),
            (routes.GATEWAY, v3),
            ([routes.CONSOLE_API], console),
        ]
        for rows, handler in served:
            if handler is not None:
                self._handlers.update(dict.fromkeys(rows, handler))
        self._client_table = RouteTable(Port.CLIENT, self._handlers)
        self._audit, self._meter, self._is_starting = audit, meter, False
        waiting, self._waiting = self._waiting, {}
        for respond in waiting.values():
            respond.on_close = None
        return list(waiting.items())

    def resume(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle a request that has waited, unless its client has left."""
        if not respond.closed:
            self.handle(request, respond)

    @property
    def _host(self) -> Host:
        assert self.host is not None
        return self.host

    def _wait(self, request: HttpRequest, respond: HttpResponder) -> None:
        size = len(request.body) + len(request.target) + sum(map(len, chain(*request.headers)))
        if self._waiting_bytes + size > WAITING_BYTES_MAX:
            send_text(respond, 503, self._not_ready() + "\n")
            return
        self._waiting[request] = respond
        self._waiting_bytes += size
        respond.on_close = partial(self._forget, request, size)

    def _forget(self, request: HttpRequest, size: int) -> None:
        del self._waiting[request]
        self._waiting_bytes -= size

    def _not_ready(self) -> str:
        return f"the member is not ready ({self._state.why_not_ready()})"

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one request on the client port."""
        self._handle_client(self._client_table, request, respond)

    def handle_grpc_port(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one request on a gRPC-only port."""
        table = self._tables[Port.GRPC]
        if table.rows(request.path()):
            self._handle_client(table, request, respond)
        else:
            respond.send(404, [_TEXT], _NOT_FOUND.encode())

    def handle_non_client(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one request on the metrics port."""
        rows = self._tables[Port.METRICS].rows(request.path())
        if rows and self._must_wait(rows):
            send_text(respond, 503, self._not_ready() + "\n")
        elif rows and rows[0].access is routes.IF_NO_AUTH and self._has_authentication():
            send_text(respond, 404, _NOT_FOUND)
        else:
            self._dispatch(row_for(request.method, rows), rows, request, respond, ())

    def _has_authentication(self) -> bool:
        return self._host.member.applier.users.enabled

    def _must_wait(self, rows: Sequence[Route]) -> bool:
        return self._is_starting and (not rows or rows[0].startup is routes.LATE)

    def _handle_client(
        self, table: RouteTable, request: HttpRequest, respond: HttpResponder
    ) -> None:
        # As in etcd, the whitelist does not apply with TLS: a browser rejects the member's
        # certificate for the name of another site.
        if not (self._any_host or request.is_tls or _host_of(request) in self._hosts):
            self.on_rejected("the Host header is not in --host-whitelist", request.peer)
            send_text(respond, 421, _BAD_HOST.format(shorten(_host_of(request))))
            return
        if len(request.target) > TARGET_PARTS_MAX and _has_too_many_parts(request.target):
            send_text(respond, 414, _TOO_MANY_PARTS)
            return
        rows = table.rows(request.path())
        if self._must_wait(rows):
            if routes.CONSOLE_API in rows:
                send_text(respond, 503, self._not_ready() + "\n")
            else:
                self._wait(request, respond)
            return
        route, more = row_for(request.method, rows), self._origins.admit(request)
        if request.method == "OPTIONS" and route not in routes.CONSOLE:
            respond.send(200, more or [], b"")
            return
        if self._meter is not None and request.target.startswith(V2_PREFIX):
            self._meter(request, respond)
        if self._audit is not None and rows and (route or rows[0]).audit is routes.AUDITED:
            respond = self._audit(request, respond)
        if more is None:
            self.on_rejected("the origin is not in --cors", request.peer)
            send_text(respond, 403, CROSS_ORIGIN + "\n")
        else:
            self._dispatch(route, rows, request, respond, more)

    def _dispatch(
        self,
        route: Route | None,
        rows: Sequence[Route],
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
    ) -> None:
        """Serve `route`, which is the row of the request's method among the `rows` of its path."""
        if route is not None:
            self._handlers[route](request, respond, more)
        elif rows:
            allow = (b"allow", allowed_methods(rows).encode())
            send_text(respond, 405, "Method Not Allowed\n", allow, *more)
        else:
            if api := _API_VERSION.match(request.target):
                self.on_rejected(f"this port does not serve the API {api[0]}", request.peer)
            send_text(respond, 404, _NOT_FOUND, *more)

    def _monitor(
        self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
    ) -> None:
        path, _, text = request.target.partition("?")
        query = parse_qs(text[:_QUERY_CHARACTERS_MAX], keep_blank_values=True)
        responder = WithHeaders(respond, more) if more else respond
        if path == STATE_PATH and "facts" in query and self._facts is not None:
            _send_facts(self._facts, request, query, responder)
        else:
            self._monitors[path](path, query, responder)

    async def get(self, target: str) -> str:
        """Return the body of a monitoring page, for a caller in this process."""
        path, _, text = target.partition("?")
        respond = _Awaited()
        self._monitors[path](path, parse_qs(text, keep_blank_values=True), respond)
        return (await asyncio.shield(respond.body)).decode()

    def _home(self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]) -> None:
        if request.target == "/" and _is_navigation(request):
            respond.send(307, _TO_CONSOLE, b"")
        elif self._is_starting:
            self._wait(request, respond)  # as in etcd: a script may take any response as readiness
        else:
            send_text(respond, 404, _NOT_FOUND, *more)

    def _list_members(self, path: str, query: Query, respond: Responder) -> None:
        members = [member.to_json() for member in self._host.member.membership.members()]
        respond.send(200, [_JSON], b"[" + b",".join(members) + b"]\n")

    def _show_metrics(self, path: str, query: Query, respond: Responder) -> None:
        respond.send(200, [_METRICS], self._metrics())

    # -- version ------------------------------------------------------------------------------

    def _version(self, path: str, query: Query, respond: Responder) -> None:
        membership = self._host.member.membership
        body = {
            "etcdserver": membership.server_version,
            "etcdcluster": membership.version or "not_decided",
            **(
                {"storage": membership.storage_version} if membership.etcd_version >= (3, 6) else {}
            ),
            "petcd": PETCD_VERSION,
        }
        respond.send(200, [_JSON], json.dumps(body, separators=(",", ":")).encode())

    # -- /health ------------------------------------------------------------------------------

    def _health(self, path: str, query: Query, respond: Responder) -> None:
        serializable = query.get("serializable") == ["true"]
        excluded = set(query.get("exclude", ()))
        member = None if self.host is None else self.host.member
        for alarm in [] if member is None else member.alarms.get():
            name = {AlarmType.NOSPACE: "NOSPACE", AlarmType.CORRUPT: "CORRUPT"}.get(
                alarm.alarm, "UNKNOWN"
            )
            if name not in excluded:
                self._respond_health(respond, f"ALARM {name}")
                return
        if not serializable and (member is None or not member.leader_id):
            self._respond_health(respond, "RAFT NO LEADER")
        elif serializable:
            self._respond_health(respond, None)
        elif self._is_starting:
            self._respond_health(respond, self._not_ready())
        else:
            self._host.read(self._health_read, respond)

    def _health_read(self, respond: Responder, rejection: Exception | None) -> None:
        reason = None if rejection is None else f"RANGE ERROR:{status_of(rejection)[1]}"
        self._respond_health(respond, reason)

    def _respond_health(self, respond: Responder, reason: str | None) -> None:
        healthy = reason is None
        body = json.dumps(
            {"health": "true" if healthy else "false", "reason": reason or ""},
            separators=(",", ":"),
        )
        if healthy:
            self.healthy_total += 1
            respond.send(200, [_TEXT], body.encode())
        else:
            self.unhealthy_total += 1
            send_text(respond, 503, body + "\n")

    # -- /livez and /readyz -------------------------------------------------------------------

    def _checks(self, path: str, query: Query, respond: Responder) -> None:
        _, kind, *one = path.split("/")
        excluded = set() if one else set(query.get("exclude", ()))
        wanted = [name for name in CHECKS[path] if name not in excluded]
        if path == "/readyz" and "write" in query:
            wanted.append("write")
        self._next_check(_Probe(kind, wanted, respond, is_verbose="verbose" in query))

    def _next_check(self, probe: _Probe) -> None:
        if probe.wanted:
            name = probe.wanted.pop(0)
            self._run_check(name, lambda reason: self._note_check(probe, name, reason))
        elif probe.has_failed:
            send_text(probe.respond, 503, probe.report + "\n")
        else:
            body = (probe.report if probe.is_verbose else "") + "ok\n"
            probe.respond.send(200, [_TEXT, _NOSNIFF], body.encode())

    def _note_check(self, probe: _Probe, name: str, reason: str | None) -> None:
        probe.has_failed = probe.has_failed or reason is not None
        self._count_check(probe.kind, name, reason is None)
        probe.report += f"[+]{name} ok\n" if reason is None else f"[-]{name} failed: {reason}\n"
        self._next_check(probe)

    def _count_check(self, kind: str, name: str, ok: bool) -> None:
        key = (kind, name, "success" if ok else "error")
        self.checks[key] = self.checks.get(key, 0) + 1
        self.checks_ok[kind, name] = ok

    def _run_check(self, name: str, verdict: Verdict) -> None:
        if self.host is None or (self._is_starting and name == "linearizable_read"):
            verdict(None if name in LIVEZ else self._not_ready())
            return
        member = self._host.member
        if name == "data_corruption":
            verdict("alarm activated: CORRUPT" if member.alarms.corrupt else None)
        elif name == "non_learner":
            local = member.membership.local
            learner = local is not None and local.is_learner
            verdict("not supported for learner" if learner else None)
        elif name == "write" and self._facts is not None:
            self._facts.check_write(verdict)
        elif name == "linearizable_read":
            self._host.read(
                lambda _, rejection: verdict(
                    None if rejection is None else status_of(rejection)[1]
                ),
                None,
            )
        else:
            verdict(None)


class WithHeaders:
    """Wraps a responder and adds fixed headers to every response."""

    def __init__(self, respond: Responder, headers: Sequence[Header]) -> None:
        self._respond = respond
        self._headers = headers

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """Send a complete response with the additional headers."""
        self._respond.send(status, [*headers, *self._headers], body)


class Origins:
    """Enforces --cors: the `origins` whose pages may use this server. `*` allows every origin.

    A browser sends a form POST or a WebSocket handshake to any server without a preflight, so CORS
    headers alone would let every page write. `hosts` are the names under which this server's own
    pages, such as the console, are loaded.
    """

    def __init__(self, origins: Sequence[str], hosts: Iterable[str] = ()) -> None:
        self._origins = frozenset(origins)
        self._for_any = cors_headers("*") if "*" in self._origins else None
        self._policy = OriginPolicy(hosts=hosts)

    def admit(self, request: HttpRequest) -> list[Header] | None:
        """Return the CORS headers for the response, or None if the request must be rejected.

        As in etcd, a read from an unlisted origin is served without CORS headers, so that the
        browser hides the response from the page.
        """
        found = self._for_any
        if found is None:
            origin = (request.header(b"origin") or b"").decode("latin-1")
            if origin not in self._origins:
                is_read = request.method in _SAFE_METHODS and request.header(b"upgrade") is None
                return [] if is_read or not self._policy.is_cross_origin(request) else None
            found = cors_headers(origin)
        # Requests to /v3/keys, a petcd extension, may also send the headers If-Match and
        # If-None-Match. To permit these two, add a second Access-Control-Allow-Headers header to
        # the response. Browsers merge it with the first one.
        return [*found, _CONDITIONS] if request.target.startswith("/v3/keys") else found


def cors_headers(origin: str) -> list[Header]:
    """Return the CORS headers that let a browser show a response to a page from `origin`."""
    return [
        (b"access-control-allow-methods", b"POST, GET, OPTIONS, PUT, DELETE"),
        (b"access-control-allow-origin", origin.encode("latin-1")),
        (b"access-control-allow-headers", b"accept, content-type, authorization"),
    ]


def send_state(state: State, query: Query, respond: Responder) -> None:
    """Respond to a request for `STATE_PATH`."""
    try:
        body = json.dumps(state.describe(query), separators=(",", ":"))
    except ValueError:
        send_text(respond, 400, "the parameter member must be a hexadecimal member ID\n")
    else:
        respond.send(200, [_JSON], body.encode() + b"\n")


def _user_of(facts: Facts, request: HttpRequest) -> str:
    # A proxy's certificate says nothing about the proxy's client.
    is_direct = all(request.header(name) is None for name in BY_PROXIES)
    token = (request.header(b"authorization") or b"").decode(errors="replace")
    return facts.user_of(request.common_name if is_direct else "", token)


def _send_facts(facts: Facts, request: HttpRequest, query: Query, respond: Responder) -> None:
    """Send this member's facts, or those of the peer that the parameter `of` names to a user."""
    user = _user_of(facts, request) if facts.may_have_auth else "root"
    if user and re.fullmatch("[0-9a-f]{1,16}", peer := query.get("of", [""])[0]):
        facts.relay(int(peer, 16), partial(_send_encoded, respond))
    else:
        addresses = query["facts"][0].split(",")
        shown = partial(facts.shown_to, is_trusted=bool(user), is_root=user == "root")
        facts.refresh(lambda: _send_encoded(respond, 200, shown(addresses=addresses).encode()))


def _send_encoded(respond: Responder, status: int, body: bytes) -> None:
    respond.send(200, [_JSON], b'{"facts":"%b"}\n' % b64encode(body if status == 200 else b""))


def _note_exit(
    facts: Facts | None, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
) -> None:
    if facts is None or (facts.may_have_auth and _user_of(facts, request) != "root"):
        send_text(respond, 401, "only root may send an exit notice\n", *more)
    else:
        facts.note_exit(request.body)
        respond.send(204, more, b"")


def _is_navigation(request: HttpRequest) -> bool:
    """Whether a browser sent the request to load a page.

    The Accept header alone is not enough: Java's HttpURLConnection also asks for text/html.
    """
    return (
        request.method == "GET"
        and b"text/html" in (request.header(b"accept") or b"")
        and (request.header(b"user-agent") or b"").startswith(b"Mozilla/")
    )


def _has_too_many_parts(target: str) -> bool:
    """Count the separators in a URL. The v2 API also splits a path at escaped slashes."""
    escaped = target.lower().count("%2f") if target.startswith(V2_PREFIX) else 0
    return target.count("/") + target.count("&") + escaped > TARGET_PARTS_MAX


def _host_of(request: HttpRequest) -> str:
    """Return the host of a `host:port` Host header, and any other header whole, as etcd does."""
    host = (request.header(b"host") or b"").decode("latin-1")
    parts = _HOST_AND_PORT.fullmatch(host)
    return host if parts is None else parts[1] or parts[2] or ""


def send_text(respond: Responder, status: int, text: str, *more: tuple[bytes, bytes]) -> None:
    """Send a plain-text response with the header `nosniff`, as Go's http.Error does."""
    respond.send(status, [_TEXT, _NOSNIFF, *more], text.encode())
