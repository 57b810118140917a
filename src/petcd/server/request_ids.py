"""Generates request IDs that are unique across members and restarts."""

from typing import Final

_SUFFIX_MASK: Final = (1 << 48) - 1


class RequestIds:
    """As in etcd, an ID consists of two bytes of the member ID, five bytes of the start time in
    milliseconds, and a counter."""

    def __init__(self, *, member_id: int, wall_ns: int) -> None:
        self._prefix = (member_id & 0xFFFF) << 48
        self._suffix = (wall_ns // 1_000_000 & 0xFF_FFFF_FFFF) << 8

    def take(self) -> int:
        """Return the next ID."""
        self._suffix += 1
        return self._prefix | self._suffix & _SUFFIX_MASK
