"""Lets a handler call other gRPC handlers, as the Lock and Election services call KV and Lease.

    call -> coroutine -> request -> handler -> response -> coroutine -> ... -> response to the call

The inner handlers see the client's credentials, so they check permissions as if the client had
called them directly.
"""

from collections.abc import Callable
from typing import Any, Final

from petcd.api.errors import (
    PERMISSION_DENIED,
    PREFIX_LIMIT,
    UNAUTHENTICATED,
    UNAVAILABLE,
    UNKNOWN,
    CallError,
    status_of,
)
from petcd.api.tasks import Promise
from petcd.transport.http2.call import CancellableCall
from petcd.wire.codec import Message

# etcd's Lock and Election services replace the code of any error from a KV or Lease request with
# Unknown. petcd does the same, except for the codes in this set, which it passes on because clients
# act on them.
_CODES_KEPT: Final = frozenset((UNAVAILABLE, PERMISSION_DENIED, UNAUTHENTICATED))


class InnerCall:
    """A KV or Lease request that the server makes while serving a client's call (the outer call).

    Implements `transport.http2.call.UnaryCall`.
    """

    __slots__ = ("_call", "_is_cleanup", "_resume")

    def __init__(self, call: CancellableCall, resume: Callable[[bytes | CallError], None]) -> None:
        self._call = call
        self._resume = resume
        self._is_cleanup = getattr(call, "cancelled", False)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    @property
    def cancelled(self) -> bool:
        """Whether the client has gone. A request made after that is cleanup, and must run."""
        return getattr(self._call, "cancelled", False) and not self._is_cleanup

    @property
    def identity(self) -> Any:
        """The user of the outer call."""
        return self._call.identity

    @identity.setter
    def identity(self, known: Any) -> None:
        self._call.identity = known

    def reply(self, body: bytes) -> None:
        """Resume the outer call with the encoded response."""
        self._resume(body)

    def reply_parts(self, parts: list[bytes]) -> None:
        """Resume the outer call with an encoded response that is given in parts."""
        self._resume(b"".join(parts))

    def fail(self, code: int, message: str) -> None:
        """Resume the outer call with a CallError."""
        self._resume(CallError(code, message))


class InnerTxn(InnerCall):
    """A transaction that is dropped if its client has gone, and whose response stays in parts."""

    __slots__ = ("response",)

    def __init__(self, call: CancellableCall) -> None:
        response = self.response = Promise[list[bytes]]()
        super().__init__(
            call, lambda end: response.resolve([end] if isinstance(end, bytes) else end)
        )

    @property
    def cancelled(self) -> bool:
        """Whether the client has gone."""
        return bool(getattr(self._call, "cancelled", False))

    def reply_parts(self, parts: list[bytes]) -> None:
        """Resume the outer call."""
        self.response.resolve(parts)


def inner_call(
    call: CancellableCall, handler: Callable[..., Any], request: Message
) -> Promise[bytes]:
    """Call `handler` with `request` on behalf of `call`.

    Awaiting the promise returns the encoded response, or raises CallError.
    """
    response: Promise[bytes] = Promise()
    handler(InnerCall(call, response.resolve), request.encode())
    return response


def error_status(error: Exception) -> tuple[int, str]:
    """Return the gRPC code and message that a Lock or Election call reports for an error.

    As in etcd, the code is Unknown, except that the codes in _CODES_KEPT are passed on. An exceeded
    prefix limit, which etcd does not have, also keeps its code.
    """
    code, text = status_of(error)
    return code if code in _CODES_KEPT or text.startswith(PREFIX_LIMIT) else UNKNOWN, text
