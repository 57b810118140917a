"""The HTTP routes under /console: static files and the console's own API.

    GET  /console/               the page; /console redirects here
    GET  /console/NAME           JavaScript modules and style sheets
    GET  /console/health         the health report of the facts that /petcd/state shows
    POST /console/api/NAME       the methods that have such a route in `wire.rpcs`

Cross-origin requests are always rejected, regardless of `--cors`. The `Origin` header must name
this server by one of its own host names (`json_gateway.origin_policy`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from petcd.api.console.files import INDEX, PROTECTION, READ_ONLY_INDEX, files
from petcd.api.json_gateway.calls import JsonCall
from petcd.api.json_gateway.origin_policy import OriginError, OriginPolicy
from petcd.api.json_gateway.responses import JSON, error_body, send_status
from petcd.api.json_gateway.routes import routes_to
from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.writing import write_message
from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.router import Router
from petcd.wire.doctor import DoctorResponse

PREFIX: Final = "/console"
_PAGE: Final = PREFIX + "/"
ELSEWHERE: Final = "cross-origin requests are not allowed: open the console at its own URL"


class PublicRoutes:
    """Serves the files and the public health `report`. Neither needs a login or a ready member.

    The report queries the other members, so it is served only while nobody `can_log_in`.
    """

    def __init__(
        self,
        pages: OriginPolicy,
        report: Callable[[], Awaitable[DoctorResponse]],
        *,
        can_log_in: Callable[[], bool],
    ) -> None:
        self._pages = pages
        self._report = report
        self._can_log_in = can_log_in
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]) -> None:
        """Handle one request. The response omits the CORS headers in `more`."""
        if not _admit(self._pages, request, respond):
            return
        if request.path() != "/console/health":
            _send_file(request, respond, request.path(), INDEX, PROTECTION)
        elif self._can_log_in():
            respond.send(204, PROTECTION, b"")
        else:
            task = asyncio.create_task(self._send_report(respond))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            respond.on_close = task.cancel

    async def _send_report(self, respond: HttpResponder) -> None:
        body = write_message(shape_of(DoctorResponse), (await self._report()).encode())
        respond.send(200, [*PROTECTION, JSON, (b"cache-control", b"no-store")], body)


class ConsoleRoutes:
    """Handles requests under /console.

    `router` provides the console's methods, and `pages` is the policy that checks the Host and
    Origin headers. If `is_read_only` is true, the web page hides all controls that write.
    `file_headers` are the security headers of the static files.
    """

    def __init__(
        self,
        router: Router,
        loop: asyncio.AbstractEventLoop,
        message_bytes_max: int,
        pages: OriginPolicy,
        *,
        is_read_only: bool = False,
        file_headers: Sequence[Header] = PROTECTION,
    ) -> None:
        self._file_headers = file_headers
        self._index = READ_ONLY_INDEX if is_read_only else INDEX
        self._loop = loop
        self._pages = pages
        self._message_bytes_max = message_bytes_max
        self._routes = routes_to(router, False, prefix=PREFIX)

    def handle(
        self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header] = ()
    ) -> None:
        """Handle one request. The response omits the CORS headers in `more`."""
        path = request.path()
        route = self._routes.get(path)
        if not _admit(self._pages, request, respond):
            return
        if route is None:
            _send_file(request, respond, path, self._index, self._file_headers)
        elif request.method != "POST":
            send_status(respond, 405, [*PROTECTION, (b"allow", b"POST")])
        else:
            if isinstance(respond, Http1Responder):
                # Cancel the call if the client disconnects. The web page aborts a search request
                # when it no longer needs the result.
                respond.is_endless = True
            call = JsonCall(request, respond, route, more=PROTECTION, loop=self._loop)
            call.serve(request.body, self._message_bytes_max)


def _admit(pages: OriginPolicy, request: HttpRequest, respond: HttpResponder) -> bool:
    """Return whether the request's host and origin are allowed. If not, reject the request."""
    try:
        pages.admit(request, ())
    except OriginError as refused:
        text = ELSEWHERE if refused.status == 403 else str(refused)
        respond.send(refused.status, [*PROTECTION, JSON], error_body(PERMISSION_DENIED, text))
        return False
    return True


def _send_file(
    request: HttpRequest, respond: HttpResponder, path: str, index: str, headers: Sequence[Header]
) -> None:
    file = files().get(path.removeprefix(_PAGE) or index)
    if path == PREFIX:
        respond.send(308, [*PROTECTION, (b"location", _PAGE.encode())], b"")
    elif file is None:
        send_status(respond, 404, PROTECTION)
    elif request.method not in ("GET", "HEAD"):
        send_status(respond, 405, [*PROTECTION, (b"allow", b"GET, HEAD")])
    elif request.header(b"if-none-match") == file.tag:
        respond.send(304, [*headers, *file.headers], b"")
    else:
        respond.send(200, [*headers, *file.headers], file.body)
