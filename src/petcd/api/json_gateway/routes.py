"""Connects the JSON routes of `wire.rpcs` to the methods of a router."""

from collections.abc import Callable
from functools import cached_property
from typing import Final

from petcd.api.json_gateway.shapes import Shape, shape_of
from petcd.transport.router import Method, Router
from petcd.wire.rpcs import Rpc, json_routes

PREFIX: Final = "/v3/"
# The prefix that etcd 3.3 used instead of /v3/.
OLD_PREFIX: Final = "/v3beta/"


def never() -> bool:
    """The default for `Route.has_short_errors`."""
    return False


class Route:
    """Describes one gateway URL path: the gRPC method that serves it, and the JSON form of that
    method's request and response. The shapes are built on first use, to shorten the start.

    `has_short_errors` returns whether errors currently have the format of etcd 3.6 and later.
    """

    def __init__(
        self, method: Method, rpc: Rpc, is_plain: bool, has_short_errors: Callable[[], bool]
    ) -> None:
        self.method = method
        self.has_short_errors = has_short_errors
        self._rpc = rpc
        self._is_plain = is_plain

    @cached_property
    def request(self) -> Shape:
        """The shape of the method's request."""
        return shape_of(self._rpc.request, self._is_plain)

    @cached_property
    def response(self) -> Shape:
        """The shape of the method's response."""
        return shape_of(self._rpc.response, self._is_plain)


def routes_to(
    router: Router,
    is_plain: bool,
    has_short_errors: Callable[[], bool] = never,
    prefix: str = PREFIX,
) -> dict[str, Route]:
    """Return the routes for a router's methods, by path. If `is_plain` is true, the routes
    represent keys and values as text instead of base64."""
    routes: dict[str, Route] = {}
    for path, rpc in json_routes(prefix).items():
        method = router.find(rpc.path)
        if method is not None:
            routes[path] = Route(method, rpc, is_plain, has_short_errors)
    return routes
