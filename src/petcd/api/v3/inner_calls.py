"""Support for the Lock and Election services, which work by calling the KV and Lease handlers.

    call -> steps -> request -> handler -> response -> steps -> ... -> response to the call

These services implement each client call as a generator (`steps`). Whenever the generator needs the
result of an operation, such as a KV request, it yields that operation. It is resumed with the
operation's result, or the operation's error is raised at the `yield`. The KV and Lease handlers see
the client's credentials, so they check permissions as if the client had called them directly. The
generator keeps running after the client disconnects, because it may need to clean up.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final, TypeVar

from petcd.api.errors import PERMISSION_DENIED, UNAUTHENTICATED, UNAVAILABLE, UNKNOWN, status_of
from petcd.base.tracebacks import without_frames
from petcd.transport.http2.call import CancellableCall
from petcd.wire.codec import DecodeError, Message

MessageT = TypeVar("MessageT", bound=Message)
Resume = Callable[[object], None]
# An operation that a generator yields. Calling it with a `resume` callback starts the operation,
# which calls `resume` exactly once with its result, immediately or later.
Wait = Callable[[Resume], object]
Waits = Generator[Wait, Any, Any]
"""A generator of the operations that one call waits for.

The generator is resumed only when the operation that it yielded completes. Do not confuse it with
the generators that are passed to `Scheduler.run`, which yield to let the event loop run other work.
"""

# etcd's Lock and Election services replace the code of any error from a KV or Lease request with
# Unknown. petcd does the same, except for the codes in this set, which it passes on because clients
# act on them.
_CODES_KEPT: Final = frozenset((UNAVAILABLE, PERMISSION_DENIED, UNAUTHENTICATED))


class CallError(Exception):
    """A call, or an inner request made for it, failed with a gRPC status code and message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code = code
        self.text = text


class InnerCall:
    """A KV or Lease request that the server makes while serving a client's call (the outer call).

    Implements `transport.http2.call.UnaryCall`.
    """

    __slots__ = ("_call", "_resume")

    def __init__(self, call: CancellableCall, resume: Resume) -> None:
        self._call = call
        self._resume = resume

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    @property
    def cancelled(self) -> bool:
        """Always False: an inner request may be the cleanup after the client has gone."""
        return False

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
    """Return an operation that calls `handler` with `request` on behalf of `call`.

    The operation's result is the encoded response.
    """
    return lambda resume: handler(InnerCall(call, resume), request.encode())


def follow(steps: Waits, done: Resume, outcome: object = None) -> None:
    """Run `steps` to completion, and pass its return value or exception to `done`.

    `outcome` is the result of the operation that `steps` is waiting for, if it has started.
    """
    try:
        wait = steps.throw(outcome) if isinstance(outcome, Exception) else steps.send(outcome)
    except StopIteration as end:
        done(end.value)
    except Exception as error:
        done(error)
        without_frames(error)
    else:
        wait(partial(follow, steps, done))
    if isinstance(outcome, Exception):
        without_frames(outcome)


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
    """Return a unary gRPC handler for a method that is implemented as a generator.

    The handler decodes the request as the message type `kind`, runs the generator `waits(call,
    request)` to completion, and responds with the message that the generator returns.
    """

    def handle(call: CancellableCall, body: bytes) -> None:
        try:
            request = kind.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
        else:
            respond_with(call, waits(call, request))

    return handle


def error_status(error: Exception) -> tuple[int, str]:
    """Return the gRPC code and message that a Lock or Election call reports for an error.

    As in etcd, the code is Unknown, except that the codes in _CODES_KEPT are passed on. An exceeded
    prefix limit, which etcd does not have, also keeps its code.
    """
    code, text = (error.code, error.text) if isinstance(error, CallError) else status_of(error)
    return code if code in _CODES_KEPT or text.startswith("petcd: prefix ") else UNKNOWN, text
