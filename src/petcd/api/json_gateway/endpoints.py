"""Dispatches HTTP requests under /v3/ to gRPC methods.

    POST /v3/kv/range            unary method: one response
    POST /v3/watch               streaming method: one JSON line per response
    GET /v3/watch, as WebSocket  unary or streaming method

As in etcd 3.5, every /v3/ path is also served under /v3beta/, but not under /v3alpha/. petcd's
extensions to etcd's gateway are in the `plain_mode` module, which wraps this module.
"""

from asyncio import AbstractEventLoop
from collections.abc import Callable, Sequence
from typing import Final

from petcd.api.json_gateway.call_limit import CallLimit
from petcd.api.json_gateway.calls import JsonCall
from petcd.api.json_gateway.responses import JSON, error_body, send_status
from petcd.api.json_gateway.routes import OLD_PREFIX, PREFIX, Route, never, routes_to
from petcd.api.json_gateway.sockets import open_socket, wants_web_socket
from petcd.api.json_gateway.stream_calls import StreamCall
from petcd.api.json_gateway.streams import HttpLines, JsonStream
from petcd.transport.grpc_status import NOT_FOUND, UNAVAILABLE, UNIMPLEMENTED
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.limits import UNLIMITED_STREAMS
from petcd.transport.router import UNARY, Router
from petcd.wire.rpcs import BLOCKS, json_routes

_BLOCKING_PATHS: Final = {path for path, rpc in json_routes(PREFIX).items() if rpc.timing is BLOCKS}


class JsonGateway:
    """Serves the v3 API as JSON over HTTP, by calling the gRPC methods that are registered in a
    router. `loop` is the member's event loop."""

    def __init__(
        self,
        router: Router,
        loop: AbstractEventLoop,
        message_bytes_max: int,
        *,
        calls_max: int = UNLIMITED_STREAMS,
        has_short_errors: Callable[[], bool] = never,
    ) -> None:
        """At most `calls_max` requests are served concurrently. Further requests wait.

        `has_short_errors` returns whether errors currently have the format of etcd 3.6 and later.
        """
        self._has_short_errors = has_short_errors
        self._limit = CallLimit(loop, calls_max) if calls_max < UNLIMITED_STREAMS else None
        self._routes = routes_to(router, is_plain=False, has_short_errors=has_short_errors)
        self._plain_routes = routes_to(router, is_plain=True, has_short_errors=has_short_errors)
        self.loop = loop
        self._message_bytes_max = message_bytes_max
        self._streams: set[StreamCall] = set()

    def handle(
        self,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        is_plain: bool = False,
    ) -> None:
        """Handle one HTTP request.

        `more` lists the CORS headers to add to the response. If `is_plain` is true, keys and values
        are text instead of base64.
        """
        if self._limit is None:
            self._serve(request, respond, more, is_plain)
        else:
            self._limit.admit(respond, more, lambda: self._serve(request, respond, more, is_plain))

    def _serve(
        self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header], is_plain: bool
    ) -> None:
        headers = list(more)
        path = request.target
        if "?" in path:
            path = path[: path.index("?")]
        if path.startswith(OLD_PREFIX):
            path = PREFIX + path[len(OLD_PREFIX) :]
        route = (self._plain_routes if is_plain else self._routes).get(path)
        if route is None and self._has_short_errors():
            respond.send(404, [*headers, JSON], error_body(NOT_FOUND, "Not Found", True))
        elif route is None:
            send_status(respond, 404, headers)
        elif request.method != "POST":
            self._switch(request, respond, route, headers)
        elif route.method.kind == UNARY:
            if path in _BLOCKING_PATHS and isinstance(respond, Http1Responder):
                respond.is_endless = True  # cancel a Lock or Campaign if the client disconnects
            call = JsonCall(request, respond, route, more=headers, loop=self.loop)
            call.serve(request.body, self._message_bytes_max)
        else:
            lines = HttpLines(respond, headers, has_short_errors=self._has_short_errors())
            stream = JsonStream(request, respond, route, lines=lines, loop=self.loop)
            self.track(stream)
            stream.receive(request.body, True)

    def _switch(
        self, request: HttpRequest, respond: HttpResponder, route: Route, more: list[Header]
    ) -> None:
        """Upgrade to a WebSocket if the request asks for one; otherwise reject the method."""
        if not (wants_web_socket(request) and isinstance(respond, Http1Responder)):
            if self._has_short_errors():
                body = error_body(UNIMPLEMENTED, "Method Not Allowed", True)
                respond.send(501, [*more, JSON], body)
            else:
                send_status(respond, 405, more)
            return
        stream = open_socket(
            request,
            respond,
            route,
            more=more,
            loop=self.loop,
            message_bytes_max=self._message_bytes_max,
        )
        if stream is not None:
            self.track(stream)

    def track(self, stream: StreamCall) -> None:
        """Track a stream so that `close` can end it at shutdown."""
        if not stream.has_ended:
            self._streams.add(stream)
            stream.on_end = self._streams.discard

    def close(self, why: str) -> None:
        """End all open streams with UNAVAILABLE because the server is stopping."""
        if self._limit is not None:
            self._limit.close(why)
        for stream in list(self._streams):
            stream.end(UNAVAILABLE, why)
