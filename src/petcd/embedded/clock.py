"""The wall clock of an embedded server, which tests can advance."""

import time

NS_PER_S = 1_000_000_000


class WallClock:
    """A clock that reports the real time plus an offset. Advancing the clock increases the offset,
    and the clock keeps running from the new time."""

    def __init__(self) -> None:
        self._ahead_ns = 0

    def advance(self, span_s: float) -> None:
        """Add `span_s` seconds to the offset."""
        self._ahead_ns += int(span_s * NS_PER_S)

    def reset(self) -> None:
        """Return to real time."""
        self._ahead_ns = 0

    def now_ns(self) -> int:
        """Return the Unix time in nanoseconds, including the offset."""
        return time.time_ns() + self._ahead_ns
