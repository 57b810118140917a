"""Sums the rows of a database by key prefix, and finds the largest and most rewritten keys.

Invariants:

* `Tally.total` is exact.
* Memory is bounded whatever the keys are: a `Heaviest` table has at most `NAMES_MAX` entries, and a
  name has at most `NAME_BYTES_MAX` bytes after the requested prefix.
* The figures of a name are exact unless its table `has_overflowed`. They are then lower bounds. A
  name that holds more than 2 / `NAMES_MAX` of the table's total weight is never lost.

Source: lossy counting (Manku and Motwani, 2002).
"""

from heapq import nlargest
from typing import Final

from petcd.wire.usage import Stored, UsageRequest, UsageResponse

# A step must be able to free all three tables of a tally.
NAMES_MAX: Final = 1024
NAME_BYTES_MAX: Final = 256
LIMIT_DEFAULT: Final = 10
LIMIT_MAX: Final = 100
DEPTH_MAX: Final = 16


def bounded(given: int, default: int, most: int) -> int:
    """Return a request's number, or `default` if it is not positive, but at most `most`."""
    return min(given, most) if given > 0 else default


def prefix_of(key: bytes, start: int, separator: bytes, depth: int) -> tuple[bytes, bool]:
    """Return `key` up to its `depth`-th separator after `start`, and whether it has that many.

    A separator at the beginning of the key does not count. A key with fewer separators is cut after
    its last separator.
    """
    end, stop = start, start + NAME_BYTES_MAX
    for _ in range(depth):
        found = key.find(separator, end or 1, stop)
        if found < 0:
            return key[:end], False
        end = found + len(separator)
    return key[:end], True


class Figures:
    """The sums of one prefix or key. `weight` ranks the entry in a `Heaviest` table."""

    def __init__(self, name: bytes, weight: int) -> None:
        self.name = name
        self.weight = weight
        self.is_direct = False
        self.keys = 0
        self.live_bytes = 0
        self.history_bytes = 0
        self.old_revisions = 0
        self.writes = 0
        self.written_bytes = 0

    def add(self, size_bytes: int, is_live: bool, is_recent: bool) -> None:
        """Count one row."""
        if is_live:
            self.keys += 1
            self.live_bytes += size_bytes
        else:
            self.old_revisions += 1
            self.history_bytes += size_bytes
        if is_recent:
            self.writes += 1
            self.written_bytes += size_bytes

    def message(self, scale: float = 1.0) -> Stored:
        """Return the figures, multiplied by `scale`."""
        return Stored(
            name=self.name,
            keys=int(self.keys * scale),
            live_bytes=int(self.live_bytes * scale),
            history_bytes=int(self.history_bytes * scale),
            old_revisions=int(self.old_revisions * scale),
            writes=int(self.writes * scale),
            written_bytes=int(self.written_bytes * scale),
            is_direct=self.is_direct,
        )


def _weight(figures: Figures) -> int:
    return figures.weight


def _size(figures: Figures) -> int:
    return figures.live_bytes + figures.history_bytes


def _old_revisions(figures: Figures) -> int:
    return figures.old_revisions


class Heaviest:
    """A table of the names with the greatest weight.

    A full table drops its lighter half. A new name starts with the greatest weight that was ever
    dropped, because the name may have been dropped before. A name that gains weight in many small
    steps therefore displaces the names that have stopped growing.
    """

    def __init__(self) -> None:
        self.entries: dict[bytes, Figures] = {}
        self.has_overflowed = False
        self._floor = 0

    def entry(self, name: bytes) -> Figures:
        """Return the entry of `name`, which is created if necessary."""
        found = self.entries.get(name)
        if found is None:
            if len(self.entries) >= NAMES_MAX:
                ranked = sorted(self.entries.values(), key=_weight, reverse=True)
                self._floor = ranked[NAMES_MAX // 2].weight
                self.entries = {each.name: each for each in ranked[: NAMES_MAX // 2]}
                self.has_overflowed = True
            found = self.entries[name] = Figures(name, self._floor)
        return found


class Greatest:
    """The `LIMIT_MAX` keys with the greatest numbers, where each key is offered only once."""

    def __init__(self) -> None:
        self.floor = 0  # a number must exceed this to be worth offering
        self._found: list[tuple[int, bytes]] = []

    def offer(self, number: int, key: bytes) -> None:
        """Add a key whose number exceeds `floor`."""
        self._found.append((number, key[: NAME_BYTES_MAX + 1]))
        if len(self._found) >= 2 * LIMIT_MAX:
            self._found = self.first(LIMIT_MAX)
            self.floor = self._found[-1][0]

    def first(self, limit: int) -> list[tuple[int, bytes]]:
        """Return up to `limit` pairs of number and key, greatest first."""
        return sorted(self._found, reverse=True)[:limit]


class Tally:
    """The sums for one `UsageRequest`. The caller adds only keys that start with `prefix`."""

    def __init__(self, request: UsageRequest) -> None:
        self.prefix: bytes = request.prefix
        self.separator: bytes = request.separator or b"/"
        self.depth = bounded(request.depth, 1, DEPTH_MAX)
        self.total = Figures(self.prefix, 0)
        self._prefixes = Heaviest()
        self._largest = Greatest()
        self._by_history = Heaviest()
        self._by_rewrites = Heaviest()

    def add(self, key: bytes, size_bytes: int, is_live: bool, is_recent: bool) -> None:
        """Count a row: a key's current value if `is_live`, and otherwise a part of its history."""
        self.total.add(size_bytes, is_live, is_recent)
        name, is_whole = prefix_of(key, len(self.prefix), self.separator, self.depth)
        figures = self._prefixes.entry(name)
        figures.is_direct = not is_whole
        figures.weight += size_bytes
        figures.add(size_bytes, is_live, is_recent)
        if not is_live:
            self._add_history(key[: NAME_BYTES_MAX + 1], size_bytes, is_recent)
        elif size_bytes > self._largest.floor:
            self._largest.offer(size_bytes, key)

    def _add_history(self, name: bytes, size_bytes: int, is_recent: bool) -> None:
        figures = self._by_history.entry(name)
        figures.weight += size_bytes
        figures.add(size_bytes, False, is_recent)
        figures = self._by_rewrites.entry(name)
        figures.weight += 1
        figures.add(size_bytes, False, is_recent)

    def response(self, limit: int, scale: float) -> UsageResponse:
        """Return the lists. The sums of prefixes are multiplied by `scale`.

        The entries of `history_keys` and `rewritten_keys` lack the key's current value.
        """
        largest = nlargest(limit, self._prefixes.entries.values(), key=_size)
        by_history = nlargest(limit, self._by_history.entries.values(), key=_size)
        by_rewrites = nlargest(limit, self._by_rewrites.entries.values(), key=_old_revisions)
        total, prefixes = self.total.message(scale), [each.message(scale) for each in largest]
        return UsageResponse(
            total=total,
            prefixes=prefixes,
            other=_remainder(total, prefixes),
            largest_keys=[self._live_key(size, key) for size, key in self._largest.first(limit)],
            history_keys=[as_key(each.message()) for each in by_history],
            rewritten_keys=[as_key(each.message()) for each in by_rewrites],
            has_many_prefixes=self._prefixes.has_overflowed,
            has_many_keys=self._by_history.has_overflowed,
        )

    def _live_key(self, size_bytes: int, key: bytes) -> Stored:
        found = (self._by_history.entries.get(key) or Figures(key, 0)).message()
        found.keys, found.live_bytes = 1, size_bytes
        return as_key(found)


def as_key(stored: Stored) -> Stored:
    """Truncate the name of a key that is too long, and mark the entry. Returns `stored`."""
    stored.is_cut = len(stored.name) > NAME_BYTES_MAX
    stored.name = stored.name[:NAME_BYTES_MAX]
    return stored


def _remainder(total: Stored, shown: list[Stored]) -> Stored:
    rest = Stored()
    for name in ("keys", "live_bytes", "history_bytes", "old_revisions", "writes", "written_bytes"):
        setattr(rest, name, getattr(total, name) - sum([getattr(each, name) for each in shown]))
    return rest
