"""Support for services that are implemented by calling the KV and Lease handlers.

    call -> steps -> request -> handler -> response -> steps -> ... -> response to the call

Such a service implements each call as a generator (`steps`) that yields each operation to wait for.
The generator resumes with the operation's result, or the operation's error is raised inside it. The
KV and Lease handlers see the caller's credentials, so they check permissions as usual. The
generator keeps running after the client disconnects, because it may need to clean up.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Final, TypeVar

from petcd.api.errors import PERMISSION_DENIED, UNAUTHENTICATED, UNAVAILABLE, UNKNOWN, status_of
from petcd.transport.http2.call import CancellableCall
from petcd.wire.codec import DecodeError, Message

MessageT = TypeVar("MessageT", bound=Message)
Resume = Callable[[object], None]
# Starts an operation and calls `resume` exactly once with the result, immediately or later.
Wait = Callable[[Resume], None]
Waits = Generator[Wait, Any, Any]
"""A generator of the operations that one call waits for. Unlike time-sliced work, it does not
advance until the current operation completes."""

# etcd's Lock and Election services report errors from KV and Lease requests with the code Unknown.
# petcd preserves these codes, because clients act on them.
_CODES_KEPT: Final = frozenset((UNAVAILABLE, PERMISSION_DENIED, UNAUTHENTICATED))


class CallError(Exception):
    """A call, or an inner request made for it, failed with a gRPC status code and message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code = code
        self.text = text


class InnerCall:
    """A request made on behalf of another call. Implements `transport.http2.call.UnaryCall`."""

    __slots__ = ("_call", "_resume")

    def __init__(self, call: CancellableCall, resume: Resume) -> None:
        self._call = call
        self._resume = resume

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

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


def inner_call(call: CancellableCall, handler: Callable[..., Any], request: Message) -> Wait:
    """Return an operation that calls another service's handler and yields the encoded response."""
    return lambda resume: handler(InnerCall(call, resume), request.encode())


def follow(steps: Waits, done: Resume) -> None:
    """Run `steps` to completion, and pass its return value or exception to `done`."""

    def proceed(outcome: object) -> None:
        try:
            if isinstance(outcome, Exception):
                wait = steps.throw(outcome)
            else:
                wait = steps.send(outcome)
        except StopIteration as end:
            done(end.value)
        except Exception as error:
            done(error)
        else:
            wait(proceed)

    proceed(None)


def respond_with(call: CancellableCall, steps: Waits) -> None:
    """Run `steps`, and respond to a unary call with the message that it returns."""

    def done(outcome: object) -> None:
        if isinstance(outcome, Message):
            call.reply(outcome.encode())
        else:
            assert isinstance(outcome, Exception), outcome
            call.fail(*error_status(outcome))

    follow(steps, done)


def handler_of(
    kind: type[MessageT], waits: Callable[[CancellableCall, MessageT], Waits]
) -> Callable[[CancellableCall, bytes], Any]:
    """Return a unary handler that decodes a request of type `kind` and runs `waits` on it."""

    def handle(call: CancellableCall, body: bytes) -> None:
        try:
            request = kind.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
        else:
            respond_with(call, waits(call, request))

    return handle


def error_status(error: Exception) -> tuple[int, str]:
    """Return the gRPC code and message for an error, as etcd's Lock and Election services do."""
    code, text = (error.code, error.text) if isinstance(error, CallError) else status_of(error)
    return code if code in _CODES_KEPT else UNKNOWN, text
