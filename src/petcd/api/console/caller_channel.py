"""Runs the client library inside the console's server, as the user of one HTTP request.

Each request of the library becomes a call with the headers of that HTTP request, and passes the
same interceptors as a client's call. Permissions, rate limits and the audit log therefore apply.
"""

import asyncio
from collections.abc import Callable
from typing import Any, cast

from petcd.api.console.library_call import LibraryCall
from petcd.api.json_gateway.calls import GatewayCall
from petcd.client import errors as e
from petcd.client.aio.calls import Calls
from petcd.client.aio.channel import Channel
from petcd.client.aio.leases import AsyncLease, Leases
from petcd.client.aio.recipes.context import RecipeClient, RecipeContext
from petcd.client.codecs import BYTES
from petcd.client.durations import Duration
from petcd.client.endpoint import parse_endpoint
from petcd.client.liveness import LongPoll
from petcd.client.methods import Metadata
from petcd.client.requests.view import View
from petcd.transport.router import Router

TIMEOUT_S = 5.0


def caller_context(router: Router, call: GatewayCall) -> RecipeContext[bytes]:
    """Return a context for recipes that neither watch keys nor outlast `call`."""
    channel = _CallerChannel(router, call)
    no_watches = cast(RecipeClient[bytes], None)
    leases = _UnrenewedLeases(channel, TIMEOUT_S)
    return RecipeContext(no_watches, Calls(channel, TIMEOUT_S), View(BYTES), leases)


class _CallerChannel(Channel):
    """Passes unary requests to the handlers of a router."""

    def __init__(self, router: Router, call: GatewayCall) -> None:
        super().__init__(endpoints=[parse_endpoint("console:0")])
        self._router = router
        self._call = call

    async def prepare(self, until: float | None) -> None:
        """Do nothing: there is neither a connection nor a login."""

    async def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
        repeatable: bool = False,
        idempotent: bool | LongPoll = False,
    ) -> bytes:
        """Call a handler, and return its encoded response. Raises ClientError."""
        if (method := self._router.find(path)) is None:
            raise e.Unimplemented(f"unknown method {path.decode()}")
        await asyncio.sleep(0)  # A handler can respond immediately, so let other clients run.
        call = LibraryCall(self._call, method)
        call.count_received(request)
        method.handler(call, request)
        try:
            async with asyncio.timeout(timeout_s):
                return await call.response
        except TimeoutError:
            raise e.out_of_time(e.CONTEXT_DEADLINE, unprocessed=False) from None
        finally:
            if call.response.cancelled():
                call.cancel()


class _UnrenewedLeases(Leases):
    """Grants leases without renewing them, which would need a stream."""

    async def grant(
        self,
        ttl: Duration,
        on_lost: Callable[[AsyncLease], object] | None = None,
        renew: bool = True,
        timeout: Duration | None = None,
        store: Callable[[AsyncLease], Any] | None = None,
    ) -> AsyncLease:
        lease = await super().grant(ttl, None, False, timeout)
        if store is not None:
            store(lease)
        return lease
