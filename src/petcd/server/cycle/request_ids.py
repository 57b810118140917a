"""Generates request IDs that are unique across members and restarts.

As in etcd, an ID consists of two bytes of the member ID, five bytes of a time in milliseconds, and
a counter. etcd uses the member's start time. petcd keeps the time current, so every Raft entry
records when it was proposed. Continuous backup uses that time for entries that it applies late.
"""

from collections.abc import Callable
from typing import Final

_SUFFIX_MASK: Final = (1 << 48) - 1
TIME_MASK: Final = (1 << 40) - 1
# The first feature level (see `petcd.core.cluster.kinds`) that keeps the time current.
PROPOSAL_TIME_LEVEL: Final = 4
# The time in an ID is at most this much older than the ID.
RESOLUTION_MS: Final = 50
_RESOLUTION_S: Final = RESOLUTION_MS / 1000


class RequestIds:
    """The request IDs of one member. They increase even if the wall clock goes back."""

    def __init__(
        self, *, member_id: int, wall_ns: Callable[[], int], now_s: Callable[[], float]
    ) -> None:
        """`now_s` is a monotonic clock that is cheaper to read than `wall_ns`."""
        self._prefix = (member_id & 0xFFFF) << 48
        self._wall_ns = wall_ns
        self._now_s = now_s
        self._suffix = 0
        self._current_until_s = float("-inf")

    def take(self) -> int:
        """Return the next ID."""
        now_s = self._now_s()
        if now_s >= self._current_until_s:
            self._current_until_s = now_s + _RESOLUTION_S
            self._suffix = max(self._suffix, self._wall_ns() // 1_000_000 << 8)
        self._suffix += 1
        return self._prefix | self._suffix & _SUFFIX_MASK


def proposal_ms(request_id: int, now_ms: int) -> int:
    """Return the time in a request ID, in milliseconds since the Unix epoch.

    The five bytes overflow every 35 years, so the result is the matching time nearest to `now_ms`.
    """
    half = TIME_MASK // 2
    return now_ms + ((request_id >> 8) - now_ms + half & TIME_MASK) - half
