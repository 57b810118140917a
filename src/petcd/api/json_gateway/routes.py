"""Connects the JSON routes of `wire.rpcs` to the methods of a router."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from petcd.api.json_gateway.shapes import Shape, shape_of
from petcd.transport.router import Method, Router
from petcd.wire.rpcs import json_routes

PREFIX: Final = "/v3/"
# The prefix that etcd 3.3 used instead of /v3/.
OLD_PREFIX: Final = "/v3beta/"


def never() -> bool:
    """The default for `Route.has_short_errors`."""
    return False


class Route(NamedTuple):
    """Describes one gateway URL path: the gRPC method that serves it, and the JSON form of that
    method's request and response."""

    method: Method
    request: Shape
    response: Shape
    has_short_errors: Callable[[], bool] = never
    """Returns whether errors currently have the format of etcd 3.6 and later."""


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
            shapes = shape_of(rpc.request, is_plain), shape_of(rpc.response, is_plain)
            routes[path] = Route(method, *shapes, has_short_errors)
    return routes
