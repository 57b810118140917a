"""Records a tracing span for each sampled gRPC call, with the same attributes as etcd.

    SERVER span "etcdserverpb.KV/Put"   rpc.system, rpc.service, rpc.method, rpc.grpc.status_code

If a client sends `traceparent`, that header decides whether the call is sampled. A sampled call is
wrapped in a `TracedCall`, and any other call is passed on unchanged.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, Protocol

from petcd.transport import grpc_status as status
from petcd.transport.http2.call import Call
from petcd.transport.router import Method

# Status codes that count as server errors.
_FAULTS: Final = frozenset(
    (
        *(status.UNKNOWN, status.DEADLINE_EXCEEDED, status.UNIMPLEMENTED),
        *(status.INTERNAL, status.UNAVAILABLE, status.DATA_LOSS),
    )
)


class Span(Protocol):
    """The tracing span of one sampled call. `end` takes the call's gRPC status code and, if that
    code counts as a server error, the error message."""

    def end(self, code: int, fault: str) -> None: ...


class Tracer(Protocol):
    """Starts and exports spans. `begin` returns None for a call that is not sampled."""

    def begin(self, service: str, method: str, metadata: Mapping[bytes, bytes]) -> Span | None: ...

    def stop(self) -> None:
        """Flush the remaining spans.

        Call this in a worker thread, because it blocks for seconds if the collector does not
        respond.
        """


def traced(tracer: Tracer, method: Method) -> Method:
    """Return a method that traces sampled calls and passes every call to `method`."""
    return method.with_handler(partial(_handle, method, tracer))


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
    """A wrapper around a sampled gRPC call, which the handler receives in place of the call itself.
    The wrapper ends the call's tracing span when the call ends."""

    call: Call
    _span: Span | None

    def __init__(self, call: Call, span: Span) -> None:
        object.__setattr__(self, "call", call)
        object.__setattr__(self, "_span", span)
        call.on_cancel = self._left

    def __getattr__(self, name: str) -> Any:
        return getattr(self.call, name)

    def __setattr__(self, name: str, value: Any) -> None:
        """Set the attribute on the wrapped call.

        A callback assigned to `on_cancel` is wrapped so that the span ends before the callback
        runs.
        """
        setattr(self.call, name, partial(self._left, value) if name == "on_cancel" else value)

    def _left(self, close: Callable[[], Any] | None = None) -> None:
        """End the span because the client disconnected or the call's deadline expired."""
        # A gRPC call stores its final status in `code`. A call that came through the JSON gateway
        # has no such attribute, so its span ends as CANCELLED.
        code = getattr(self.call, "code", 0)
        self.ended(code or status.CANCELLED, self.call.text if code else "")
        if close is not None:
            close()

    def reply(self, body: bytes) -> None:
        """Send the response and end the span."""
        self.call.reply(body)
        self.ended(status.OK, "")

    def reply_parts(self, parts: list[bytes]) -> None:
        """Send a response that consists of several chunks, and end the span."""
        self.call.reply_parts(parts)
        self.ended(status.OK, "")

    def fail(self, code: int, message: str) -> None:
        """Fail the call and end the span."""
        self.call.fail(code, message)
        self.ended(code, message)

    def finish(self, code: int = status.OK, message: str = "") -> None:
        """Finish the call with a status and end the span."""
        self.call.finish(code, message)
        self.ended(code, message)

    def end(self, code: int, message: str) -> None:
        """End the span, then abort the call with a status."""
        # End the span first. Otherwise `call.end` would trigger `on_cancel`, which would end the
        # span as if the client had left.
        self.ended(code, message)
        self.call.end(code, message)

    def ended(self, code: int, message: str) -> None:
        """End the span with a status. Does nothing if the span has already ended."""
        span = self._span
        if span is not None:
            object.__setattr__(self, "_span", None)
            span.end(code, message if code in _FAULTS else "")
