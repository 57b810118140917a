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

    def children(self, prefix: str) -> tuple[list[str], list[str]]:
        """Return the keys and the folders that continue `prefix` without a slash.

        A folder is the part of a key before the next slash. Its keys are not visited.
        """
        keys, leaves, folders = self._keys, [], []
        position = bisect_left(keys, prefix)
        while position < len(keys) and (key := keys[position]).startswith(prefix):
            if (slash := key.find("/", len(prefix))) < 0:
                leaves.append(key)
                position += 1
            else:
                folders.append(key[:slash])
                position = bisect_left(keys, key[:slash] + "0", position)  # "0" follows "/".
        return leaves, folders
