"""Calls with spans, as etcd's gRPC server has them: a router in front of the services'.

    SERVER span "etcdserverpb.KV/Put"   rpc.system, rpc.service, rpc.method, rpc.grpc.status_code

A client that is traced itself sends `traceparent`, and then decides whether its calls are sampled.
Calls that are not go on to the service as they came. Without traces there is no such router.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, Protocol

from petcd.transport import grpc_status as status
from petcd.transport.http2.call import Call
from petcd.transport.router import Method, Router

# Codes that are the server's fault.
_FAULTS: Final = frozenset(
    (
        *(status.UNKNOWN, status.DEADLINE_EXCEEDED, status.UNIMPLEMENTED),
        *(status.INTERNAL, status.UNAVAILABLE, status.DATA_LOSS),
    )
)


class Span(Protocol):
    """One that is recorded. `end`: the call's status, and an error text where it is a fault."""

    def end(self, code: int, fault: str) -> None: ...


class Tracer(Protocol):
    """Begins spans; None for a call that is not sampled."""

    def begin(self, service: str, method: str, metadata: Mapping[bytes, bytes]) -> Span | None: ...


def traced(router: Router, tracer: Tracer) -> Router:
    """A router whose calls go on to the other one's handlers, whatever these are at the time."""
    front = Router()
    for method in router.methods():
        handler = partial(_handle, method, tracer)
        front.add(Method(method.path, method.kind, handler, method.max_message_bytes))
    return front


def _handle(method: Method, tracer: Tracer, call: Call, *body: bytes) -> None:
    span = tracer.begin(method.service, method.name, call.metadata())
    seen = call if span is None else TracedCall(call, span)
    try:
        method.handler(seen, *body)
    except Exception:
        if isinstance(seen, TracedCall):
            seen.ended(status.INTERNAL, "internal error")
        raise


class TracedCall:
    """A call as its handler sees it; whoever ends it ends the span."""

    call: Call
    _span: Span | None

    def __init__(self, call: Call, span: Span) -> None:
        object.__setattr__(self, "call", call)
        object.__setattr__(self, "_span", span)
        call.on_cancel = self._left

    def __getattr__(self, name: str) -> Any:
        return getattr(self.call, name)

    def __setattr__(self, name: str, value: Any) -> None:
        """What the handler notes belongs to the call; its `on_cancel` comes after ours."""
        setattr(self.call, name, partial(self._left, value) if name == "on_cancel" else value)

    def _left(self, close: Callable[[], Any] | None = None) -> None:
        """The client has left, or somebody else has ended the call with a status: its deadline."""
        code = getattr(self.call, "code", 0)  # calls by JSON have none
        self.ended(code or status.CANCELLED, self.call.text if code else "")
        if close is not None:
            close()

    def reply(self, body: bytes) -> None:
        """See `UnaryCall`."""
        self.call.reply(body)
        self.ended(status.OK, "")

    def reply_parts(self, parts: list[bytes]) -> None:
        """See `UnaryCall`."""
        self.call.reply_parts(parts)
        self.ended(status.OK, "")

    def fail(self, code: int, message: str) -> None:
        """See `UnaryCall`."""
        self.call.fail(code, message)
        self.ended(code, message)

    def finish(self, code: int = status.OK, message: str = "") -> None:
        """See `Call`."""
        self.call.finish(code, message)
        self.ended(code, message)

    def end(self, code: int, message: str) -> None:
        """See `Call`."""
        self.ended(code, message)  # first, since the call then says that the client has left
        self.call.end(code, message)

    def ended(self, code: int, message: str) -> None:
        """Only the first end counts."""
        span = self._span
        if span is not None:
            object.__setattr__(self, "_span", None)
            span.end(code, message if code in _FAULTS else "")
