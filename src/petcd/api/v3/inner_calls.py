"""Services that are made of others: a call whose handler asks the handlers of KV and Lease.

    call -> steps -> request -> handler -> answer -> steps -> ... -> answer of the call

The steps are a generator. It yields what it waits for, and goes on with the outcome; a refusal is
raised in it. The other handlers see the caller's own credentials, so that rights are asked for
where they always are. When the caller leaves, the steps go on: they may have to tidy up.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Final, TypeVar

from petcd.api.errors import PERMISSION_DENIED, UNAUTHENTICATED, UNAVAILABLE, UNKNOWN, status_of
from petcd.transport.http2.call import LastingCall
from petcd.wire.codec import DecodeError, Message

MessageT = TypeVar("MessageT", bound=Message)
Resume = Callable[[object], None]
# Begins something, and has `resume` called once, now or later, with what came of it.
Wait = Callable[[Resume], None]
Waits = Generator[Wait, Any, Any]
"""The waits of one call, one after the other; not slices of work, which end by themselves."""

# etcd passes refusals on as errors without a code. Those that clients act on by code keep theirs.
_CODES_KEPT: Final = frozenset((UNAVAILABLE, PERMISSION_DENIED, UNAUTHENTICATED))


class Refused(Exception):
    """A request that was made for a call has failed, or the call itself."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code = code
        self.text = text


class InnerCall:
    """A request on behalf of a call; see `petcd.transport.http2.call.UnaryCall`."""

    __slots__ = ("_call", "_resume")

    def __init__(self, call: LastingCall, resume: Resume) -> None:
        self._call = call
        self._resume = resume

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    @property
    def identity(self) -> Any:
        """Whose it is."""
        return self._call.identity

    @identity.setter
    def identity(self, known: Any) -> None:
        self._call.identity = known

    def reply(self, body: bytes) -> None:
        """The answer, encoded."""
        self._resume(body)

    def reply_parts(self, parts: list[bytes]) -> None:
        """The same in parts."""
        self._resume(b"".join(parts))

    def fail(self, code: int, message: str) -> None:
        """A refusal."""
        self._resume(Refused(code, message))


def ask(call: LastingCall, handler: Callable[..., Any], request: Message) -> Wait:
    """Wait for the answer of another service's handler, encoded."""
    return lambda resume: handler(InnerCall(call, resume), request.encode())


def follow(steps: Waits, done: Resume) -> None:
    """Take all steps; `done` gets what they return, or the exception that ended them."""

    def go_on(outcome: object) -> None:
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
            wait(go_on)

    go_on(None)


def answer(call: LastingCall, steps: Waits) -> None:
    """Answer a unary call with the message that the steps return."""

    def done(outcome: object) -> None:
        if isinstance(outcome, Message):
            call.reply(outcome.encode())
        else:
            assert isinstance(outcome, Exception), outcome
            call.fail(*refusal_of(outcome))

    follow(steps, done)


def handler_of(
    kind: type[MessageT], waits: Callable[[LastingCall, MessageT], Waits]
) -> Callable[[LastingCall, bytes], Any]:
    """The handler of a unary method whose request is of this kind."""

    def handle(call: LastingCall, body: bytes) -> None:
        try:
            request = kind.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
        else:
            answer(call, waits(call, request))

    return handle


def refusal_of(error: Exception) -> tuple[int, str]:
    """(gRPC code, text) as etcd's services of this kind answer."""
    code, text = (error.code, error.text) if isinstance(error, Refused) else status_of(error)
    return code if code in _CODES_KEPT else UNKNOWN, text
