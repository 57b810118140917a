"""Checks that run before the handler of a request. `server.client_services` sets their order."""

from collections.abc import Callable, Sequence

from petcd.transport.router import Method, Router
from petcd.wire.rpcs import RPCS

Interceptor = Callable[[Method], Method]
"""Returns the method to serve in place of the given method, or that method if it needs no check.
The leader gate replaces its handlers, so earlier interceptors read `handler` on every call."""


def intercepted(router: Router, interceptors: Sequence[Interceptor | None]) -> Router:
    """Return a router whose calls pass the interceptors in order. None is a disabled interceptor.

    A method without a row in `wire.rpcs` is omitted, so its calls fail with UNIMPLEMENTED.
    """
    front = Router()
    for method in router.methods():
        if method.path in RPCS:
            for intercept in filter(None, reversed(interceptors)):
                method = intercept(method)
            front.add(method)
    return front
