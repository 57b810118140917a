"""The client's one retry schedule: exponential backoff with jitter. No I/O.

The growth is slow, so that a client notices the end of a short outage, such as an election, with a
delay of at most about a third of the outage.
"""

FIRST_S, GROWTH, MAX_S = 0.04, 1.3, 2.0
"""The limit of a pause grows from `FIRST_S` to `MAX_S`. A pause is at least half of its limit."""
NEAR_DEADLINE_S = 0.5
"""The limit is at most half of the time until a deadline, but that never lowers it below this."""
QUIET_S = 2.5
"""The schedule starts over if nothing fails for this long after a pause."""

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Protocol

    class Runtime(Protocol):
        """The part of an `Io` that a schedule uses."""

        def now(self) -> float:
            """Return the monotonic time in seconds."""

        def random(self) -> float:
            """Return a random number in [0, 1)."""


class Backoff:
    """The pauses during one series of failures. Concurrent requests may share an object."""

    __slots__ = ("_grows_at", "_io", "_limit_s", "_max_s")

    def __init__(self, io: Runtime, max_s: float = MAX_S) -> None:
        self._io = io
        self._max_s = max_s
        self.reset()

    def reset(self) -> None:
        """Start the schedule over."""
        self._limit_s, self._grows_at = FIRST_S, float("-inf")

    def pause_s(self, until: float | None = None) -> float:
        """Record a failure, and return the pause before a retry that has the deadline `until`."""
        now = self._io.now()
        if now >= self._grows_at:  # Concurrent failures count as one.
            is_new = now > self._grows_at + self._limit_s + QUIET_S
            self._limit_s = FIRST_S if is_new else min(self._limit_s * GROWTH, self._max_s)
            self._grows_at = now + self._limit_s / 2
        limit_s = self._limit_s
        if until is not None:
            limit_s = min(limit_s, max((until - now) / 2, NEAR_DEADLINE_S))
        return limit_s * (1 + self._io.random()) / 2
