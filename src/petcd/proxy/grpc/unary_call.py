"""Forwards one unary call to a member and lets the proxy process the response before the client
gets it.

If a member certainly did not process the request, the request goes to the next member. Any other
failure is returned to the client.
"""

from collections.abc import Callable

from petcd.client.aio.connection import Connection
from petcd.proxy.grpc.deadlines import client_status, member_timeout_s
from petcd.proxy.grpc.forwarding import GrpcForwarding, metadata_of, plain_fields
from petcd.proxy.route import Route
from petcd.transport.grpc_status import INTERNAL, UNAVAILABLE
from petcd.transport.http2.call import Call
from petcd.transport.http2.client_call import ClientCall


class UnaryForwarder:
    """Forwards one unary call to a member, with failover. The constructor starts the call.

    The `on_response` callback receives the response and the member's URL, and must complete the
    client's call. `last` names a member that is tried only if no other member responds. The
    `on_no_response` callback runs if no response arrives, in which case a member may still have
    processed the request. If `on_no_response` returns True, it is responsible for ending the
    client's call.
    """

    __slots__ = (
        "_call",
        "_forwarding",
        "_is_over",
        "_on_no_response",
        "_on_response",
        "_path",
        "_request",
        "_route",
        "_upstream",
    )

    def __init__(
        self,
        *,
        forwarding: GrpcForwarding,
        call: Call,
        path: bytes,
        request: bytes,
        on_response: Callable[[bytes, str], None],
        last: str = "",
        on_no_response: Callable[[], bool] | None = None,
    ) -> None:
        self._forwarding = forwarding
        self._call = call
        self._path = path
        self._request = request
        self._on_response = on_response
        self._on_no_response = on_no_response
        self._route = Route(forwarding.upstreams, forwarding.connections, call.peer, last=last)
        self._upstream: ClientCall | None = None
        self._is_over = False
        call.on_cancel = self._client_left
        self._next()

    def _next(self) -> None:
        self._route.next(self._put, self._no_member_left)

    def _put(self, connection: Connection) -> None:
        if self._is_over:
            return
        call = self._call
        left_s = member_timeout_s(call.deadline, self._forwarding.time())
        metadata = metadata_of(call.head.fields)
        upstream = connection.engine.unary(self._path, self._request, metadata, left_s)
        self._upstream = upstream
        if upstream.status is None:
            upstream.on_end = self._ended
        else:
            self._ended()

    def _ended(self) -> None:
        upstream = self._upstream
        if self._is_over or upstream is None or upstream.status is None:
            return
        if upstream.unprocessed:
            self._next()
            return
        self._is_over = True
        if upstream.status == 0 and upstream.messages:
            self._on_response(upstream.messages[0], self._route.url)
            return
        if self._on_no_response is not None and self._on_no_response():
            return
        self._call.trailers = plain_fields(upstream.trailers)
        code = upstream.status or INTERNAL
        details = upstream.details or "the member sent no response"
        self._call.fail(*client_status(code, details, self._call.deadline, self._forwarding.time()))

    def _no_member_left(self, reason: str) -> None:
        if not self._is_over:
            self._is_over = True
            if self._on_no_response is not None and self._on_no_response():
                return
            self._call.fail(UNAVAILABLE, f"httpproxy: {reason}")

    def _client_left(self) -> None:
        was_over, self._is_over = self._is_over, True
        if self._upstream is not None:
            self._upstream.cancel()
        if not was_over and self._on_no_response is not None:
            self._on_no_response()
