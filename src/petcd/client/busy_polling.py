"""Busy-polls for the response of a member on the same host.

A thread that blocks in `recv` lets its CPU go idle. On a virtual machine, waking that CPU takes
longer than a member needs to handle a request. The client therefore polls its socket for up to
`POLL_S` before blocking. Polling costs CPU time, so the client polls only while all of these hold:

* The environment contains `PETCD_CLIENT_POLL=1`.
* The member is on this host, and the process has no other thread that could need the GIL.
* Nearly all responses arrive within `POLL_S`. Each connection keeps a score, called credit, which
  timely responses raise and late responses (a slow disk, or no free CPU for the member) lower.
  Whenever the credit falls below zero, the client skips polling for a number of requests, and that
  number doubles each time, up to `SKIP_MAX`.
* The connection has already made at least `SKIP_MIN` requests, so a short-lived command never
  polls.
"""

import _thread
import os
from collections.abc import Callable
lazy import socket
lazy from typing import Final

POLL_S: Final = 0.0003
CREDIT_MAX: Final = 24
"""The maximum polling credit. The credit is a per-connection score, and the client suspends polling
when the score falls below zero. Each response that arrives during polling adds 1."""
MISS_COST: Final = 8
"""How much a connection's polling score (its credit) drops when the client busy-polls for a
response and the response does not arrive in time."""
SKIP_MIN: Final = 16
SKIP_MAX: Final = 1024


class BusyPoller:
    """Decides whether one connection should busy-poll for a response, and does the polling.
    `poll(0)` must check the connection's socket for data without blocking."""

    def __init__(self, poll: Callable[[int], object], clock: Callable[[], float]) -> None:
        self._poll = poll
        self._clock = clock
        self._credit = 0
        self._skip = self._skip_left = SKIP_MIN

    def wait(self) -> None:
        """Poll for the response to the request that was just sent.

        Return when the response is ready, or when the caller should block instead.
        """
        if self._skip_left:
            self._skip_left -= 1
            return
        if _thread._count():
            return
        until = self._clock() + POLL_S
        while not self._poll(0):
            if self._clock() >= until:
                self._missed()
                return
        if self._credit < CREDIT_MAX:
            self._credit += 1
        else:
            self._skip = SKIP_MIN

    def _missed(self) -> None:
        self._credit -= MISS_COST
        if self._credit < 0:
            self._credit = 0
            self._skip = self._skip_left = min(2 * self._skip, SKIP_MAX)


def should_busy_poll(sock: socket.socket) -> bool:
    """Return whether the client may busy-poll `sock`: the server must be on this host, and the
    environment must contain `PETCD_CLIENT_POLL=1`."""
    if os.environ.get("PETCD_CLIENT_POLL", "").strip() != "1":
        return False
    try:
        peer = sock.getpeername()
    except OSError:
        return False
    if not isinstance(peer, tuple):  # A Unix domain socket.
        return True
    host: str = peer[0]
    return host.startswith("127.") or host == sock.getsockname()[0]
