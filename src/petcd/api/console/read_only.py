"""Implements `petcd console --read-only` by rejecting every method that can write.

Every transaction is rejected, even a transaction that only reads. Logging in is allowed, because it
changes no visible data.
"""

from __future__ import annotations

from typing import Any, Final

from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.router import UNARY, Method
from petcd.wire.rpcs import READ, RPCS

READ_ONLY_MESSAGE: Final = (
    "this console is read-only: to make changes, restart petcd console without --read-only"
)


def reading_only(method: Method) -> Method:
    """Return a method that fails the requests that can write, and passes others to `method`."""
    rpc = RPCS[method.path]

    def unary(call: Any, body: bytes) -> None:
        if rpc.writes(body):
            call.fail(PERMISSION_DENIED, READ_ONLY_MESSAGE)
        else:
            method.handler(call, body)

    if method.kind == UNARY:
        return method.with_handler(unary)
    if rpc.effect is READ:
        return method
    return method.with_handler(lambda call: call.finish(PERMISSION_DENIED, READ_ONLY_MESSAGE))
