"""Plain mode: petcd's extensions to the JSON gateway, for curl and web pages.

    /v3/keys/KEY                          keys as URL paths (`keys`)
    /v3/kv/range?plain=true, and others   the gateway's paths with keys and values as text
    /openapi.json                         the OpenAPI document (`open_api`)
    everything else                       the gateway, as in etcd

Plain mode works with any router of gRPC methods: a member's own router, or one that forwards calls
to a cluster (`petcd.api.console.forwarding`). Cross-origin requests are accepted only from
explicitly allowed origins (`origin_policy`).
"""

from collections.abc import Sequence
from typing import Final
from urllib.parse import parse_qs

from petcd.api.errors import status_of
from petcd.api.json_gateway.calls import send_steps
from petcd.api.json_gateway.endpoints import JsonGateway
from petcd.api.json_gateway.event_streams import EventStream, send_retry
from petcd.api.json_gateway.key_errors import error_response
from petcd.api.json_gateway.key_requests import (
    PARAMETERS,
    PATH,
    PLAIN_TYPE,
    KeyRequest,
    KeyRequestError,
)
from petcd.api.json_gateway.keys import serve_key
from petcd.api.json_gateway.method_calls import HttpResponse, MethodCalls, Portions, Watch
from petcd.api.json_gateway.open_api import PATH as OPEN_API
from petcd.api.json_gateway.open_api import describe_api
from petcd.api.json_gateway.origin_policy import OriginError, OriginPolicy
from petcd.api.json_gateway.responses import JSON, Responder
from petcd.api.tasks import Tasks
from petcd.base.scheduler import CallerGone
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.router import Router

_ALLOW: Final[Header] = (b"allow", ", ".join(PARAMETERS).encode())
WATCH: Final = b"/etcdserverpb.Watch/Watch"
_OWN: Final = (PATH, OPEN_API)
# `plain` is the only parameter of the gateway's paths, so the rest of a long query is ignored.
_QUERY_CHARACTERS_MAX: Final = 2048
_OFF: Final = ("false", "0")


class PlainMode:
    """Dispatches each request under /v3/ to the etcd-compatible gateway or to a petcd extension.

    `router` must be the router that `gateway` uses.
    """

    def __init__(
        self, gateway: JsonGateway, router: Router, origin_policy: OriginPolicy, tasks: Tasks
    ) -> None:
        self._tasks = tasks
        self._gateway = gateway
        self._router = router
        self._origin_policy = origin_policy
        self._description = b""

    def handle(self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]) -> None:
        """Handle one HTTP request. `more` lists the CORS headers to add to the response."""
        target = request.target
        if not (target.startswith(_OWN) or _is_plain(request, target)):
            self._gateway.handle(request, respond, more)
            return
        path = target.partition("?")[0]
        if path == OPEN_API:
            self._describe(request, respond, more)
            return
        is_key = path == PATH or path.startswith(PATH + "/")
        try:
            headers = self._origin_policy.admit(request, more)
        except OriginError as error:
            _send_error(respond, error.status, str(error), [])
            return
        if is_key:
            self._serve_key(request, respond, headers)
        else:
            self._gateway.handle(request, respond, headers, is_plain=True)

    def _describe(
        self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
    ) -> None:
        if request.method not in ("GET", "HEAD"):
            _send_error(respond, 405, "method not allowed: use GET", [*more, (b"allow", b"GET")])
            return
        if not self._description:
            self._description = describe_api(self._router)
        respond.send(200, [JSON, *more], self._description)

    def _serve_key(self, request: HttpRequest, respond: HttpResponder, more: list[Header]) -> None:
        try:
            key_request = KeyRequest(request)
        except KeyRequestError as error:
            allow = [_ALLOW] if error.status == 405 else []
            _send_error(respond, error.status, str(error), [*more, *allow])
            return
        calls = MethodCalls(request, respond, self._router, self._gateway.loop)
        serving = serve_key(calls.call, key_request)
        self._tasks.handle(serving, self._send_result, (request, respond, more))

    def _send_result(
        self,
        context: tuple[HttpRequest, HttpResponder, list[Header]],
        response: HttpResponse | Watch | Exception,
    ) -> None:
        request, respond, more = context
        if isinstance(response, Exception):
            if not isinstance(response, CallerGone):
                _send_error(respond, 500, status_of(response)[1], more)
        elif isinstance(response, Watch):
            self._watch(request, respond, more, response)
        elif isinstance(response.body, Portions):
            source, portions = response.body
            source.send(response.status, [*response.headers, *more], portions)
        elif isinstance(response.body, bytes):
            if not send_retry(request, respond, response, more):
                respond.send(response.status, [*response.headers, *more], response.body)
        else:
            headers = [*response.headers, *more]
            send_steps(respond, response.status, headers, response.body, loop=self._gateway.loop)

    def _watch(
        self, request: HttpRequest, respond: HttpResponder, more: list[Header], watch: Watch
    ) -> None:
        method = self._router.find(WATCH)
        assert method is not None, "a router without watches"
        stream = EventStream(
            request, respond, method, watch=watch, more=more, loop=self._gateway.loop
        )
        self._gateway.track(stream)
        stream.open()


def _is_plain(request: HttpRequest, target: str) -> bool:
    """Return whether a gateway request selects plain mode, by Accept header or by ?plain."""
    if (request.header(b"accept") or b"").find(PLAIN_TYPE) >= 0:  # `in` is slow for bytes
        return True
    if "plain" not in target:
        return False
    query = target.partition("?")[2][:_QUERY_CHARACTERS_MAX]
    return parse_qs(query, keep_blank_values=True).get("plain", _OFF)[-1] not in _OFF


def _send_error(respond: Responder, status: int, text: str, more: list[Header]) -> None:
    response = error_response(status, text)
    assert isinstance(response.body, bytes)
    respond.send(status, [*response.headers, *more], response.body)
