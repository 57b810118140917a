"""Limits TLS handshakes: their number, their duration, and their share of the event loop.

A handshake takes a millisecond or two of CPU time, and a request takes microseconds. When all
clients connect at once, as after a restart, their handshakes would delay other requests and the
leader's heartbeats for seconds. Connections with handshake input therefore wait in a queue. When
the event loop is busy, the listener spends about a third of the loop's time on this queue, and at
most `BUDGET_MAX_S` per loop iteration.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from time import perf_counter
from typing import Protocol

TIMEOUT_S = 10.0
"""The server closes a connection whose TLS handshake takes longer than this many seconds. etcd's
lack of such a timeout was reported as the vulnerability GHSA-6vch-q96h-7gc3."""
HANDSHAKES_MAX = 1000
"""The most handshakes in progress at one time."""
BUDGET_MIN_S = 0.002
BUDGET_MAX_S = 0.02
"""The minimum and maximum time budget for handshakes in one event-loop iteration. Within these
bounds, the budget is half of the time that the event loop has just spent on other work. Handshakes
that do not fit into the budget wait for the next iteration."""
_TOO_SLOW = "the TLS handshake took too long"


class Handshaking(Protocol):
    """A connection whose handshake is in progress."""

    def step(self) -> None:
        """Advance the handshake with the input received so far."""

    def time_out(self, why: str) -> None:
        """Close the connection and report the reason."""

    def abort(self) -> None:
        """Close the connection without a report."""


class Handshakes:
    """The handshakes in progress on one listener. Not thread-safe."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, clock: Callable[[], float] = perf_counter
    ) -> None:
        """`clock` measures the time spent on handshakes, so it must advance within an event-loop
        iteration, which the loop's own `time()` may not do."""
        self._loop = loop
        self._clock = clock
        self._started_at: dict[Handshaking, float] = {}  # start times, oldest first
        self._waiting: dict[Handshaking, None] = {}
        self._scheduled_at: float | None = None

    def __len__(self) -> int:
        return len(self._started_at)

    def begin(self, connection: Handshaking) -> None:
        """Track a new connection's handshake. If `HANDSHAKES_MAX` handshakes are already in
        progress, first drop the oldest. The oldest is probably stalled, because a normal handshake
        takes milliseconds."""
        if len(self._started_at) >= HANDSHAKES_MAX:
            next(iter(self._started_at)).time_out(_TOO_SLOW)
        self._started_at[connection] = self._loop.time()

    def queue(self, connection: Handshaking) -> None:
        """Queue a connection that has received handshake input, so that its `step` method is called
        in a later event-loop iteration."""
        self._waiting[connection] = None
        self._schedule()

    def end(self, connection: Handshaking) -> None:
        """Stop tracking a connection whose handshake finished or whose client left."""
        self._started_at.pop(connection, None)
        self._waiting.pop(connection, None)

    def end_slow(self, now: float) -> None:
        """Drop handshakes that started more than `TIMEOUT_S` before the loop time `now`."""
        for connection in [one for one, at in self._started_at.items() if now - at > TIMEOUT_S]:
            connection.time_out(_TOO_SLOW)

    def abort_all(self) -> None:
        """Abort every handshake in progress."""
        for connection in list(self._started_at):
            connection.abort()

    def _schedule(self) -> None:
        if self._waiting and self._scheduled_at is None:
            self._scheduled_at = self._clock()
            self._loop.call_soon(self._serve)

    def _serve(self) -> None:
        assert self._scheduled_at is not None
        now = self._clock()
        others_s, self._scheduled_at = now - self._scheduled_at, None
        until = now + min(max(others_s / 2, BUDGET_MIN_S), BUDGET_MAX_S)
        while self._waiting:
            connection = next(iter(self._waiting))
            del self._waiting[connection]
            connection.step()
            if self._clock() >= until:
                break
        self._schedule()
