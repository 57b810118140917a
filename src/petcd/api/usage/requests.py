"""Decodes and authenticates the calls of the Usage service, and runs their work in steps.

Any authenticated user may call the service. A user without the root role gets a restricted view.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Final, Generic, TypeVar

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.core.auth import Identity
from petcd.transport.grpc_status import INVALID_ARGUMENT, RESOURCE_EXHAUSTED
from petcd.transport.http2.call import UnaryCall
from petcd.wire.codec import DecodeError, Message

REQUEST_BYTES_MAX: Final = 2048
# Each call in progress holds up to a few megabytes.
CALLS_MAX: Final = 16
_TOO_LARGE: Final = f"petcd: the prefix and the separator exceed {REQUEST_BYTES_MAX} bytes"
_TOO_MANY: Final = f"petcd: {CALLS_MAX} usage requests are in progress already; retry later"

RequestT = TypeVar("RequestT", bound=Message)


class Handler(Generic[RequestT]):
    """The handler of one method.

    `steps(request, who)` computes the response. `who` is the caller if the caller's view is
    restricted, and None otherwise.
    """

    def __init__(
        self,
        host: Host,
        kind: type[RequestT],
        steps: Callable[[RequestT, Identity | None], Generator[Any, None, Message]],
    ) -> None:
        self._host = host
        self._users = host.member.applier.users
        self._kind = kind
        self._steps = steps
        self._running = 0

    def __call__(self, call: UnaryCall, body: bytes) -> None:
        """Handle a call."""
        if len(body) > REQUEST_BYTES_MAX:
            call.fail(INVALID_ARGUMENT, _TOO_LARGE)
        elif self._host.callers.are_checked:
            self._host.callers.admit(
                call,
                self._check,
                lambda: self._start(call, body),
                lambda rejection: call.fail(*status_of(rejection)),
            )
        else:
            self._start(call, body)

    def _check(self, who: Identity) -> None:
        self._users.permissions(*who)

    def _start(self, call: UnaryCall, body: bytes) -> None:
        try:
            request = self._kind.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        if self._running >= CALLS_MAX:
            call.fail(RESOURCE_EXHAUSTED, _TOO_MANY)
            return
        who: Identity | None = call.identity if self._users.enabled else None
        steps = self._steps(request, None if who is None or self._users.is_root(who.user) else who)
        self._running += 1
        context = (call, body, self._auth_state())
        self._host.scheduler.run(steps, self._respond, context, name="usage", caller=call)

    def _auth_state(self) -> int:
        return self._users.revision if self._users.enabled else 0

    def _respond(self, context: tuple[UnaryCall, bytes, int], outcome: object) -> None:
        call, body, auth_state = context
        self._running -= 1
        if auth_state != self._auth_state() and not getattr(call, "cancelled", False):
            self(call, body)  # the caller may have lost a permission meanwhile
        elif isinstance(outcome, Message):
            call.reply(outcome.encode())
        else:
            assert isinstance(outcome, Exception), outcome
            call.fail(*status_of(outcome))
