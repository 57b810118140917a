"""Decodes and authenticates the calls of the Usage service, and runs their work in steps.

Any authenticated user may call the service. A user without the root role gets a restricted view.
"""

from collections.abc import Callable, Generator
from typing import Any, Final

from petcd.api.errors import CallError
from petcd.api.service_host import Host
from petcd.api.v3.unary import authorize, run_steps
from petcd.core.auth import Identity
from petcd.transport.grpc_status import INVALID_ARGUMENT, RESOURCE_EXHAUSTED
from petcd.transport.http2.call import UnaryCall
from petcd.wire.codec import Message

REQUEST_BYTES_MAX: Final = 2048
# Each call in progress holds up to a few megabytes.
CALLS_MAX: Final = 16
_TOO_LARGE: Final = f"petcd: the prefix and the separator exceed {REQUEST_BYTES_MAX} bytes"
_TOO_MANY: Final = f"petcd: {CALLS_MAX} usage requests are in progress already; retry later"


class Handler[RequestT: Message]:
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

    async def serve(self, call: UnaryCall, body: bytes) -> Message:
        """Handle a call. The work starts again if the caller may have lost a permission."""
        if len(body) > REQUEST_BYTES_MAX:
            raise CallError(INVALID_ARGUMENT, _TOO_LARGE)
        while True:
            await authorize(self._host, call, self._check)
            auth_state = self._auth_state()
            try:
                response = await self._compute(call, self._kind.decode(body))
            except Exception:
                if self._is_final(call, auth_state):
                    raise
            else:
                if self._is_final(call, auth_state):
                    return response

    def _check(self, who: Identity) -> None:
        self._users.permissions(*who)

    async def _compute(self, call: UnaryCall, request: RequestT) -> Message:
        if self._running >= CALLS_MAX:
            raise CallError(RESOURCE_EXHAUSTED, _TOO_MANY)
        who: Identity | None = call.identity if self._users.enabled else None
        steps = self._steps(request, None if who is None or self._users.is_root(who.user) else who)
        self._running += 1
        try:
            return await run_steps(self._host, steps, name="usage", caller=call)
        finally:
            self._running -= 1

    def _auth_state(self) -> int:
        return self._users.revision if self._users.enabled else 0

    def _is_final(self, call: UnaryCall, auth_state: int) -> bool:
        return auth_state == self._auth_state() or getattr(call, "cancelled", False)
