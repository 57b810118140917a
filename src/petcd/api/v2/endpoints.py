"""Routes each request under /v2/ to the module that handles it.

    /v2/keys, /v2/keys/...        keys
    /v2/members, /v2/members/...  members
    /v2/machines                  members
    /v2/stats/NAME                stats
    /v2/auth/...                  auth

Paths are percent-decoded as in Go: `+` stays literal, and an invalid escape is rejected with 400. A
path with empty, `.` or `..` segments gets a 301 redirect to the equivalent path without them. In
etcd, Go's HTTP router sends this redirect.

`wire.routes` lists the paths, their methods and who may call them.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final
from urllib.parse import quote

from petcd.api.permission_changes import PermissionChanges
from petcd.api.service_host import Host
from petcd.api.tenants.limits import TenantLimits
from petcd.api.v2 import auth, keys, members, stats
from petcd.api.v2.auth import AuthHandler
from petcd.api.v2.callers import V2Callers
from petcd.api.v2.form import BadEscape, unescape_path
from petcd.api.v2.keys import KeysHandler
from petcd.api.v2.listings import Listings
from petcd.api.v2.members import MembersHandler
from petcd.api.v2.responses import send_not_allowed, send_not_found
from petcd.api.v2.stats import AppendStats, StatsHandler
from petcd.base.go_text.json_strings import replace_surrogates
from petcd.core.auth import Identity
from petcd.core.auth.identity import NOBODY
from petcd.core.member.v2 import paths
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.watch import V2Watchers
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.wire.routes import ROOT, USER, V2, Port, Route, RouteTable, allowed_methods, row_for

PREFIX: Final = "/v2/"
_TABLE: Final = RouteTable(Port.CLIENT, V2)
_HTML: Header = (b"content-type", b"text/html; charset=utf-8")
_TEXT: Header = (b"content-type", b"text/plain; charset=utf-8")
# The characters that Go does not escape in a URL path.
_PATH_SAFE: Final = "/$&+,:;=@-_.~"


class V2Endpoints:
    """Handles all requests under /v2/."""

    def __init__(
        self,
        *,
        host: Host,
        watchers: V2Watchers,
        listings: Listings,
        clock_ns: Callable[[], int],
        appends: AppendStats | None = None,
        with_certificates: bool = False,
        tenants: TenantLimits | None = None,
        allows_guests: bool = True,
    ) -> None:
        """Create the handlers.

        The caller must notify `watchers` and `listings` of every change to the store. `clock_ns`
        returns Unix time in nanoseconds. `appends` provides statistics on Raft append messages, and
        is None if this member has no peers. `with_certificates` is the value of --client-cert-auth:
        if true, the CN of a client certificate identifies the user. `tenants` is None if no
        tenant limits are configured. `allows_guests` is the value of --v2-guest-access.
        """
        self._allows_guests = allows_guests
        self._callers = V2Callers(host, with_certificates)
        self._keys = KeysHandler(
            host=host,
            callers=self._callers,
            access=V2Access(host.member.applier.users, host.member.applier.v2, allows_guests),
            watchers=watchers,
            listings=listings,
            clock_ns=clock_ns,
            tenants=tenants,
        )
        self.refresh = PermissionChanges(host, self._keys.recheck_permissions).refresh
        self._auth = AuthHandler(host, allows_guests)
        self._members = MembersHandler(host)
        self._stats = StatsHandler(host, clock_ns, appends)

    def handle(self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]) -> None:
        """Handle a request under PREFIX, and add the headers in `more` to the response."""
        if self._keys.handle_plain(request, respond, more):
            return
        encoded, _, query = request.target.partition("?")
        try:
            path = unescape_path(encoded.encode())
        except BadEscape:
            respond.send(400, [_TEXT], b"400 Bad Request")
            return
        cleaned = paths.clean(path)
        if path.endswith(b"/") and cleaned != paths.ROOT:
            cleaned += b"/"
        if cleaned != path:
            _redirect(request, respond, cleaned, query, more)
            return
        self._route(path, query.encode(), request, respond, more)

    def _route(
        self,
        path: bytes,
        query: bytes,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
    ) -> None:
        text = replace_surrogates(paths.text_of(path))
        rows = _TABLE.rows(text)
        route = row_for(request.method, rows)
        if not rows:
            send_not_found(respond, more)
        elif route is None:
            send_not_allowed(respond, allowed_methods(rows), more)
        elif text.startswith(keys.PREFIX):
            self._keys.handle(path[len(keys.PREFIX) :], query, request, respond, more)
        elif text.startswith(auth.PREFIX):
            admit = partial(self._admit, route, request, respond, more)
            self._auth.handle(text[len(auth.PREFIX) :], request, respond, more, admit)
        else:
            serve = partial(self._serve_cluster, text, request, respond, more)
            self._admit(route, request, respond, more, serve)

    def _admit(
        self,
        route: Route,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        proceed: Callable[[Identity], None],
    ) -> None:
        """Call `proceed` if the caller may use `route`, and send an error response otherwise."""
        needs_root = route.access is ROOT
        if needs_root or (route.access is USER and not self._allows_guests):
            self._callers.admit_user(request, respond, more, proceed, needs_root=needs_root)
        else:
            proceed(NOBODY)

    def _serve_cluster(
        self,
        path: str,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        who: Identity,
    ) -> None:
        if path.startswith(members.PREFIX):
            self._members.handle(path[len(members.PREFIX) :], request, respond, more)
        elif path == members.MACHINES:
            self._members.machines(respond, more)
        else:
            self._stats.handle(path[len(stats.PREFIX) :], respond, more)


def _redirect(
    request: HttpRequest,
    respond: HttpResponder,
    path: bytes,
    query: str,
    more: Sequence[Header],
) -> None:
    where = quote(path, safe=_PATH_SAFE) + ("?" + query if query else "")
    location = (b"location", where.encode())
    if request.method in ("GET", "HEAD"):
        shown = where.replace("&", "&amp;").replace("'", "&#39;").replace('"', "&#34;")
        shown = shown.replace("<", "&lt;").replace(">", "&gt;")
        body = f'<a href="{shown}">Moved Permanently</a>.\n\n'.encode()
        respond.send(301, [_HTML, location, *more], body)
    else:
        respond.send(301, [location, *more], b"")
