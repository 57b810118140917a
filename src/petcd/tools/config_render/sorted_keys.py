"""Finds the keys with a prefix by bisection, so that a lookup costs as much as its result."""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping


class SortedKeys:
    """`values` with an index of its keys."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self.values = values
        self._keys = sorted(values)

    def starting_with(self, prefix: str) -> list[str]:
        """Return the keys that start with `prefix`, in order."""
        first = bisect_left(self._keys, prefix)
        end = bisect_right(self._keys, prefix, first, key=lambda key: key[: len(prefix)])
        return self._keys[first:end]
