"""Detects a frozen member within 3 s, independently of how long the member takes for a request.

A connection that waits for the server sends a ping after `SILENCE_S` without data, and is abandoned
if still nothing arrives within `TIMEOUT_S`. A connection that was slow to open waits longer, so a
client that abandons a slow link once can use that link afterwards.

The ping is an empty HTTP/2 SETTINGS frame, which every server must acknowledge (RFC 9113, section
6.5.3). PING frames cannot be used: gRPC servers close a connection that sends them more often than
`--grpc-keepalive-min-time` (5 s by default), with GOAWAY `too_many_pings`.
"""

import sys
from collections.abc import Callable

from petcd.client.errors import Cancelled

SILENCE_S = 0.8
TIMEOUT_S = 2.0
SLOW_MARGIN = 1.5
"""A response may take this many times as long as the last measured round trip."""
LATE_S = 0.25
"""If the client itself checks this much too late, for example because its event loop was blocked,
the server gets this much more time, once."""
UPLOAD_BYTES_MIN = 16 << 10
"""On a slow network, a ping waits behind a large request. The timeout starts again for as long as
at least this many bytes of that backlog reach the server per timeout."""
CHECK_S = 0.2
Check = Callable[[float], None]
"""Called every `CHECK_S` with the time that a request has waited. Raises to end the request."""
UNRESPONSIVE = f"the member did not respond to a ping within {TIMEOUT_S:g} s"


class LongPoll:
    """A request that the member may hold for `wait_s`. It ends once `is_wanted` returns False."""

    def __init__(self, wait_s: float, is_wanted: Callable[[], bool]) -> None:
        self.wait_s = wait_s
        self._is_wanted = is_wanted

    def around(self, overdue: Check | None) -> Check:
        """Return the request's check, which does not count the member's wait as `overdue`."""

        def check(waited_s: float) -> None:
            if not self._is_wanted():
                raise Cancelled("the caller no longer waits")
            if overdue is not None:
                overdue(waited_s - self.wait_s)

        return check


class Liveness:
    """The ping schedule of one connection.

    `ping` sends a ping. `upload` returns how many bytes the connection has written in total, and
    how many of those bytes have not yet reached the server. In all methods, `heard_at` is the time
    at which the server last sent data. `dial_s` is how long it took to open the connection.
    """

    __slots__ = (
        "_backlog",
        "_delivered",
        "_due",
        "_ping",
        "_pinged_at",
        "_upload",
        "_was_late",
        "timeout_s",
    )

    def __init__(
        self,
        *,
        ping: Callable[[], None],
        upload: Callable[[], tuple[int, int]],
        dial_s: float = 0.0,
    ) -> None:
        self.timeout_s = max(TIMEOUT_S, SLOW_MARGIN * dial_s)
        self._ping = ping
        self._upload = upload
        self._pinged_at = float("-inf")
        self._due = 0.0
        self._delivered = 0
        self._backlog = 0
        self._was_late = False

    def due(self, heard_at: float) -> float:
        """Return the time at which `check` must be called next."""
        return self._due if self._pinged_at > heard_at else heard_at + SILENCE_S

    def check(self, now: float, heard_at: float) -> bool:
        """Send a ping if one is due. Return False if the connection must be abandoned."""
        if now < self.due(heard_at):
            return True
        written, backlog = self._upload()
        progress = min(written - backlog - self._delivered, self._backlog)
        if self._pinged_at <= heard_at:
            self._pinged_at, self._due, self._was_late = now, now + self.timeout_s, False
            self._delivered, self._backlog = written - backlog, backlog
            self._ping()
        elif progress >= UPLOAD_BYTES_MIN:
            self._due = now + self.timeout_s
            self._delivered, self._backlog = written - backlog, self._backlog - progress
        elif now > self._due + LATE_S and not self._was_late:
            self._due, self._was_late = now + LATE_S, True
        else:
            return False
        return True


def unacknowledged_bytes(fd: int) -> int:
    """Return how many bytes of a socket's send buffer the peer has not acknowledged, or 0 if the
    operating system does not say."""
    if sys.platform == "linux":
        import fcntl
        import termios

        try:
            return int.from_bytes(fcntl.ioctl(fd, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
        except OSError, ValueError:
            pass
    return 0
