"""Tracks the rows that the v2 API writes for its own bookkeeping, which v3 clients must not see.

    revisions   key -> the revisions of its hidden rows, ascending
    live        sorted list of the keys whose current value is hidden

Hidden rows remain in the key bucket, in hashes and in snapshots, because that data must match the
data of members that do not hide rows, such as etcd members. The rows are omitted only from
responses: ranges, counts, events and previous values. Transaction comparisons and deletes do see
hidden rows, because a write must have the same effect on every member.

Invariants: a hidden row is a put, or the tombstone that directly follows a hidden put. A put is
visible unless ``hide`` is called for it, even if it overwrites a hidden value. If there are no
hidden rows, this feature costs reads and writes only a check for an empty dictionary.

Which rows are hidden is tracked only in memory. The v2 API layer (``petcd.core.member.v2``) decides
which rows to hide, and hides them again after a restart.
"""

from sortedcontainers import SortedList

from petcd.core.mvcc.index import KeyIndex
from petcd.core.mvcc.revision import Change


class HiddenRows:
    """The rows that the v2 API wrote for its own bookkeeping and that v3 clients must not see.

    The rows are indexed by key.
    """

    __slots__ = ("changed", "live", "revisions")

    def __init__(self) -> None:
        self.changed = 0  # the last revision since loading that may have changed `live`
        self.live = SortedList()
        self.revisions: dict[bytes, tuple[int, ...]] = {}

    # ------------------------------------------------------------ queries -------------------------

    def has(self, key: bytes, main: int) -> bool:
        """Return whether the key's row at revision ``main`` is hidden."""
        return main in self.revisions.get(key, ())

    def has_live(self, key: bytes) -> bool:
        """Return whether the key's current value is hidden."""
        return key in self.revisions and key in self.live

    def count(self, start: bytes, end: bytes) -> int:
        """Count the hidden live keys in [start, end). An empty ``end`` means no upper bound."""
        live = self.live
        high: int = live.bisect_left(end) if end else len(live)
        low: int = live.bisect_left(start)
        return max(0, high - low)

    def shown(self, changes: list[Change]) -> list[Change]:
        """Return the changes that are not hidden."""
        revisions = self.revisions
        if not revisions:
            return changes
        return [c for c in changes if c.revision not in revisions.get(c.key, ())]

    # ------------------------------------------------------------ updates -------------------------

    def hide(self, key: bytes, main: int) -> None:
        """Hide the key's current value, which was put at revision ``main``."""
        self.revisions[key] = (*self.revisions.get(key, ()), main)
        self.live.add(key)
        self.changed = main

    def hide_loaded(self, index: KeyIndex, key: bytes, main: int) -> None:
        """Hide the key's put at revision ``main``, which was loaded from the backend.

        If that value was later deleted, its tombstone is hidden too. Nothing happens if the put was
        compacted. The caller may hide a key's revisions in any order.
        """
        found = index.at(key, main)
        if found is None or found[0] != main or self.has(key, main):
            return
        if index.live_main(key) == main:
            self.live.add(key)
        deleted = index.deleted_at(key, main)
        rows = (main, deleted) if deleted else (main,)
        self.revisions[key] = tuple(sorted((*self.revisions.get(key, ()), *rows)))

    def written(self, key: bytes, main: int) -> None:
        """Record that the key was put at revision ``main``, so its current value is not hidden."""
        if key not in self.revisions:
            return
        self.live.discard(key)
        self.changed = main
        self.forget(key, [main])

    def deleted(self, key: bytes, main: int) -> None:
        """Record a delete at revision ``main``. The tombstone of a hidden value is hidden too."""
        if self.has_live(key):
            self.live.remove(key)
            self.changed = main
            self.revisions[key] = (*self.revisions[key], main)

    def forget(self, key: bytes, mains: list[int]) -> None:
        """Remove the revisions in ``mains`` from the record of the key's hidden rows."""
        left = tuple([main for main in self.revisions.get(key, ()) if main not in mains])
        if left:
            self.revisions[key] = left
        else:
            self.revisions.pop(key, None)
