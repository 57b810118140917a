r"""Sets of key ranges, and whether a set covers a given range.

A range is [key, end). In requests and permissions, an empty `end` selects only `key`, and an `end`
of `\0` selects all keys from `key` on. Internally, a single key is stored as [key, key + `\0`), and
a range without an upper bound has None as its end.

Invariant: the ranges of a set are sorted, and overlapping or adjacent ranges are merged. A set
therefore covers a given range only if one stored range contains all of the given range.
"""

from bisect import bisect_right
from collections.abc import Iterable

OPEN_END = b"\0"
Range = tuple[bytes, bytes | None]


def range_of(key: bytes, end: bytes) -> Range:
    """Convert the `key` and `range_end` of a request or permission to a (start, end) pair.

    The returned end is exclusive, and is None if the range has no upper bound.
    """
    if not end:
        return key, key + b"\0"
    return key, None if end == OPEN_END else end


class KeyRanges:
    """A set of keys, stored as merged ranges."""

    __slots__ = ("_ends", "_starts")

    def __init__(self, ranges: Iterable[Range]) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes | None] = []
        for start, end in sorted(ranges, key=lambda one: one[0]):
            if end is not None and end <= start:
                continue
            if self._starts and _reaches(self._ends[-1], start):
                self._ends[-1] = _later(self._ends[-1], end)
            else:
                self._starts.append(start)
                self._ends.append(end)

    def covers(self, key: bytes, end: bytes) -> bool:
        """Whether every key of the range is in the set; an empty range is not covered."""
        at = bisect_right(self._starts, key) - 1
        if at < 0:
            return False
        stop = self._ends[at]
        if not end:
            return stop is None or key < stop
        return stop is None if end == OPEN_END else key < end and _reaches(stop, end)

    def end_of(self, key: bytes) -> bytes | None:
        """Return the first key from `key` on that is not in the set, or None if there is none."""
        at = bisect_right(self._starts, key) - 1
        return _later(self._ends[at], key) if at >= 0 else key


def _reaches(end: bytes | None, start: bytes) -> bool:
    return end is None or end >= start


def _later(one: bytes | None, other: bytes | None) -> bytes | None:
    return None if one is None or other is None else max(one, other)
