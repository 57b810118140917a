"""Applies `--max-concurrent-streams` to the JSON gateway.

etcd's gateway sends all its calls over one gRPC connection, so the flag limits the gateway's
concurrent calls across all clients, and further requests wait. petcd behaves alike, but bounds the
number of waiting requests.
"""

from asyncio import AbstractEventLoop
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from petcd.api.json_gateway.responses import JSON, error_body, http_status
from petcd.transport.grpc_status import RESOURCE_EXHAUSTED, UNAVAILABLE
from petcd.transport.http import Header, HttpResponder

WAITING_MAX: Final = 1000
STARTS_PER_POLL: Final = 16
# A responder does not report the end of its response, so the limit polls the open calls while
# requests wait. The interval grows with the number of open calls, to keep polling cheap.
POLL_S: Final = 0.001
POLL_S_PER_CALL: Final = 0.000005
_TOO_MANY: Final = (
    "petcd: too many JSON requests are waiting; retry later, or raise --max-concurrent-streams"
)


class CallLimit:
    """Starts requests in the order of arrival, at most `calls_max` at a time."""

    def __init__(self, loop: AbstractEventLoop, calls_max: int) -> None:
        self._loop = loop
        self._calls_max = calls_max
        self._open: list[HttpResponder] = []
        self._waiting: deque[tuple[HttpResponder, Sequence[Header], Callable[[], None]]] = deque()
        self._is_polling = False

    def admit(
        self, respond: HttpResponder, more: Sequence[Header], serve: Callable[[], None]
    ) -> None:
        """Call `serve` now or once another call has ended. `more` lists the headers to add to a
        rejection."""
        if not self._waiting and self._has_room():
            self._open.append(respond)
            serve()
            return
        if len(self._waiting) >= WAITING_MAX:
            _reject(respond, more, RESOURCE_EXHAUSTED, _TOO_MANY)
            return
        self._waiting.append((respond, more, serve))
        self._poll_later()

    def close(self, why: str) -> None:
        """Reject the waiting requests with UNAVAILABLE because the server is stopping."""
        while self._waiting:
            respond, more, _ = self._waiting.popleft()
            _reject(respond, more, UNAVAILABLE, why)

    def _has_room(self) -> bool:
        if len(self._open) >= self._calls_max:
            self._open = [respond for respond in self._open if not respond.closed]
        return len(self._open) < self._calls_max

    def _poll_later(self) -> None:
        if not self._is_polling:
            self._is_polling = True
            self._loop.call_later(POLL_S + POLL_S_PER_CALL * len(self._open), self._poll)

    def _poll(self) -> None:
        self._is_polling = False
        self._waiting = deque(waiter for waiter in self._waiting if not waiter[0].closed)
        if self._waiting:
            self._poll_later()
        for _ in range(STARTS_PER_POLL):
            if not self._waiting or not self._has_room():
                return
            respond, _more, serve = self._waiting.popleft()
            self._open.append(respond)
            try:
                serve()
            except Exception:
                respond.cut()  # frees the slot; the event loop logs the error
                raise


def _reject(respond: HttpResponder, more: Sequence[Header], code: int, text: str) -> None:
    respond.send(http_status(code), [*more, JSON], error_body(code, text))
