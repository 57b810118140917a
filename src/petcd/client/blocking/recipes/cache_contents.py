# Generated from petcd/client/aio/recipes/cache_contents.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The contents of a `Cache`: one writer applies whole revisions while any thread reads.

No lock is needed, so a fork or a signal cannot leave one held. `dict.update` and `dict.copy` are
atomic for `str` keys, and one `update` applies a revision's puts and deletions together.
"""

from collections.abc import Iterator
from math import inf

from petcd.client.blocking.io import Io
from petcd.client.results import KeyValue

PIN_S, PIN_PER_KEY_S = 1.0, 1e-5
"""How long the keys of a finished iteration still refer to that iteration's revision: a fixed time,
plus a time for each key."""


class _Iteration[V]:
    """The keys that one iteration yields, with their key-value pairs."""

    def __init__(self, pairs: list[KeyValue[V]]) -> None:
        self.keys = [pair.key for pair in pairs]
        self.pairs = {id(key): pair for key, pair in zip(self.keys, pairs, strict=True)}
        self.until = inf


class Contents[V]:
    """The key-value pairs at one revision.

    `dict(cache)` and `for key in cache: cache[key]` first list the keys and then look up each one.
    To give them one revision, `find` recognizes the string objects that the caller's last iteration
    yielded, and returns the pairs of that iteration. Any other string finds the latest pair.
    """

    def __init__(self, io: Io) -> None:
        self.size = 0
        self._io = io
        self._pairs: dict[str, KeyValue[V] | None] = {}
        """None marks a deleted key until `apply` has removed it."""
        self._iterations: dict[object, _Iteration[V]] = {}
        """The last iteration of each task or thread."""

    def apply(self, changes: dict[str, KeyValue[V] | None]) -> None:
        """Apply puts and deletions (None) atomically."""
        self._pairs.update(changes)
        for key, pair in changes.items():
            if pair is None:
                del self._pairs[key]
        self.size = len(self._pairs)

    def pairs(self) -> list[KeyValue[V]]:
        """Return the pairs in key order."""
        pairs = self._pairs.copy()
        return [pair for key in sorted(pairs) if (pair := pairs[key]) is not None]

    def latest(self, key: str) -> KeyValue[V] | None:
        """Return the pair of `key` regardless of any iteration, or None."""
        return self._pairs.get(key)

    def find(self, key: str) -> KeyValue[V] | None:
        """Return the pair of `key`, or None."""
        if self._iterations and (last := self._iterations.get(self._caller())):
            if self._io.now() >= last.until:
                self.unpin()
            elif pair := last.pairs.get(id(key)):
                return pair
        return self._pairs.get(key)

    def keys(self) -> Iterator[str]:
        """Yield the keys in key order."""
        iteration, caller, now = _Iteration(self.pairs()), self._caller(), self._io.now()
        for other, last in self._iterations.copy().items():
            if now >= last.until:
                self._iterations.pop(other, None)
        try:
            for key in iteration.keys:
                self._iterations[caller] = iteration  # A nested iteration may have replaced it.
                yield key
        finally:
            iteration.until = self._io.now() + PIN_S + PIN_PER_KEY_S * len(iteration.keys)

    def unpin(self) -> None:
        """Make the caller's lookups find the latest pairs."""
        self._iterations.pop(self._caller(), None)

    def _caller(self) -> object:
        try:
            return self._io.caller()
        except RuntimeError:  # An asyncio client's cache is read outside the event loop.
            return None
