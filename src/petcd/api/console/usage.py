"""Serves the console's usage requests in `petcd console`, which is in front of a remote cluster.

A petcd member computes the figures itself. For etcd and older petcd members, this module counts
the first keys with Range requests. Those servers cannot report their clients.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from petcd.api.errors import CallError
from petcd.api.usage.range_walk import RangeWalk
from petcd.api.v3.inner_calls import inner_call
from petcd.client import methods
from petcd.transport.grpc_status import CANCELLED, UNIMPLEMENTED
from petcd.wire.kv import RangeResponse
from petcd.wire.maintenance import StatusRequest, StatusResponse
from petcd.wire.usage import USAGE, UsageRequest, UsageResponse

# Limits one request to about 50,000 keys or 10 MB.
PAGES_MAX: Final = 14

# Forwards a unary call: `forward(path, call, body)`.
Forward = Callable[[bytes, Any, bytes], Any]


async def remote_usage(forward: Forward, call: Any, request: UsageRequest) -> UsageResponse:
    """Handle the Usage method."""
    try:
        return UsageResponse.decode(await inner_call(call, partial(forward, USAGE), request))
    except CallError as error:
        if error.code != UNIMPLEMENTED:
            raise
    walk = RangeWalk(request)
    for _ in range(PAGES_MAX):
        if call.has_ended:
            raise CallError(CANCELLED, "the client disconnected")
        if walk.wanted is not None:
            page = await inner_call(call, partial(forward, methods.RANGE), walk.wanted)
            walk.received(RangeResponse.decode(page))
    try:
        status = await inner_call(call, partial(forward, methods.STATUS), StatusRequest())
    except CallError:  # some etcd versions require the root role
        status = b""
    return walk.response(StatusResponse.decode(status))
