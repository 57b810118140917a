"""Limits the number and the duration of TLS handshakes.

A handshake takes a millisecond or two of CPU time, so each handshake runs as a job in its
connection's share of the scheduler: see `server_socket`.
"""

from __future__ import annotations

import asyncio
from typing import Protocol

TIMEOUT_S = 10.0
"""The server closes a connection whose TLS handshake takes longer than this many seconds. etcd's
lack of such a timeout was reported as the vulnerability GHSA-6vch-q96h-7gc3."""
HANDSHAKES_MAX = 1000
"""The most handshakes in progress at one time."""
_TOO_SLOW = "the TLS handshake took too long"


class Handshaking(Protocol):
    """A connection whose handshake is in progress."""

    def time_out(self, why: str) -> None:
        """Close the connection and report the reason."""

    def abort(self) -> None:
        """Close the connection without a report."""


class Handshakes:
    """The handshakes in progress on one listener. Not thread-safe."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._started_at: dict[Handshaking, float] = {}  # start times, oldest first

    def __len__(self) -> int:
        return len(self._started_at)

    def begin(self, connection: Handshaking) -> None:
        """Track a new connection's handshake. If `HANDSHAKES_MAX` handshakes are already in
        progress, first drop the oldest. The oldest is probably stalled, because a normal handshake
        takes milliseconds."""
        if len(self._started_at) >= HANDSHAKES_MAX:
            next(iter(self._started_at)).time_out(_TOO_SLOW)
        self._started_at[connection] = self._loop.time()

    def end(self, connection: Handshaking) -> None:
        """Stop tracking a connection whose handshake finished or whose client left."""
        self._started_at.pop(connection, None)

    def end_slow(self, now: float) -> None:
        """Drop handshakes that started more than `TIMEOUT_S` before the loop time `now`."""
        for connection in [one for one, at in self._started_at.items() if now - at > TIMEOUT_S]:
            connection.time_out(_TOO_SLOW)

    def abort_all(self) -> None:
        """Abort every handshake in progress."""
        for connection in list(self._started_at):
            connection.abort()
