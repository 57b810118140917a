"""The keys of one lease, in ascending order, so that no operation has to sort them all at once."""

from bisect import bisect_left

from petcd.base.untracked import untracked
from petcd.core.mvcc.sorted_keys import SortedKeys

# A lease holds up to this many keys in a plain list. Most leases have no key or one key.
LIST_KEYS_MAX = 512


class AttachedKeys:
    """A sorted set of keys that takes little memory while it is small."""

    __slots__ = ("_few", "_many")

    def __init__(self) -> None:
        self._few: list[bytes] = untracked([])
        self._many: SortedKeys | None = None

    def __len__(self) -> int:
        return len(self._few) if self._many is None else len(self._many)

    def add(self, key: bytes) -> None:
        """Add a key. In a large set, the key must not be present yet."""
        if self._many is not None:
            self._many.add(key)
            return
        few = self._few
        at = bisect_left(few, key)
        if at == len(few) or few[at] != key:
            few.insert(at, key)
        if len(few) > LIST_KEYS_MAX:
            self._many, self._few = SortedKeys(few), []

    def discard(self, key: bytes) -> None:
        """Remove a key if it is present."""
        if self._many is not None:
            self._many.discard(key)
            return
        at = bisect_left(self._few, key)
        if at < len(self._few) and self._few[at] == key:
            del self._few[at]

    def first(self, start: bytes, limit: int) -> list[bytes]:
        """Return the first `limit` keys from `start` on."""
        if self._many is not None:
            return self._many.first(start, b"", limit)
        at = bisect_left(self._few, start)
        return self._few[at : at + limit]
