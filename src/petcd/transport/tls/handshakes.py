"""TLS handshakes under way: how many, how long, and how much of a turn they may take.

A handshake is a millisecond or two of arithmetic, a request some microseconds. When all clients of
a server connect at once, as after a restart, their handshakes would keep everybody else waiting for
seconds, and a leader from its heartbeats. So they wait in a line, which gets a third of the loop's
time, and in one turn no more than `TURN_MAX_S`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from time import perf_counter
from typing import Protocol

TIMEOUT_S = 10.0
"""Handshakes that take longer are dropped (GHSA-6vch-q96h-7gc3: etcd had no limit)."""
HANDSHAKES_MAX = 1000
"""Handshakes under way at the same time."""
TURN_MIN_S = 0.002
TURN_MAX_S = 0.02
"""After this the rest of the line waits for the next turn."""
_TOO_SLOW = "the TLS handshake took too long"


class Handshaking(Protocol):
    """One connection."""

    def step(self) -> None:
        """Take the next step with what has come."""

    def time_out(self, why: str) -> None:
        """End it, and report why."""

    def abort(self) -> None:
        """End it."""


class Handshakes:
    """Belongs to one event loop."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, clock: Callable[[], float] = perf_counter
    ) -> None:
        """`clock` goes on within a turn."""
        self._loop = loop
        self._clock = clock
        self._begun: dict[Handshaking, float] = {}  # the oldest first
        self._waiting: dict[Handshaking, None] = {}
        self._scheduled_at: float | None = None

    def __len__(self) -> int:
        return len(self._begun)

    def begin(self, connection: Handshaking) -> None:
        """A client is to show that it speaks TLS. Of too many the one that has taken longest goes,
        for an honest one takes milliseconds."""
        if len(self._begun) >= HANDSHAKES_MAX:
            next(iter(self._begun)).time_out(_TOO_SLOW)
        self._begun[connection] = self._loop.time()

    def queue(self, connection: Handshaking) -> None:
        """Something has come for the next step."""
        self._waiting[connection] = None
        self._schedule()

    def end(self, connection: Handshaking) -> None:
        """It is over, or the client is gone."""
        self._begun.pop(connection, None)
        self._waiting.pop(connection, None)

    def end_slow(self, now: float) -> None:
        """Drop those that began too long before this time of the loop."""
        for connection in [one for one, at in self._begun.items() if now - at > TIMEOUT_S]:
            connection.time_out(_TOO_SLOW)

    def cut(self) -> None:
        """Drop all."""
        for connection in list(self._begun):
            connection.abort()

    def _schedule(self) -> None:
        if self._waiting and self._scheduled_at is None:
            self._scheduled_at = self._clock()
            self._loop.call_soon(self._serve)

    def _serve(self) -> None:
        assert self._scheduled_at is not None
        now = self._clock()
        others_s, self._scheduled_at = now - self._scheduled_at, None
        until = now + min(max(others_s / 2, TURN_MIN_S), TURN_MAX_S)
        while self._waiting:
            connection = next(iter(self._waiting))
            del self._waiting[connection]
            connection.step()
            if self._clock() >= until:
                break
        self._schedule()
