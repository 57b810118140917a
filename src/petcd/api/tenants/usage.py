"""Measures the keys and bytes that are stored under prefixes, in the background.

A prefix is scanned once. Afterwards, its totals follow the store's history, so applying a write
does no extra work. If a compaction removes history that was not read yet, the prefix is scanned
again. Only current values count, each with the size that it has in a range response.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from petcd.base.slices import SLICE_BYTES
from petcd.core.mvcc.revision import PUT, Change
from petcd.core.mvcc.store import Store
from petcd.wire.kv import RangeRequest
from petcd.wire.ranges import FROM_KEY, prefix_end
from petcd.wire.varint import uvarint

STEP_CHANGES: Final = 200
_NO_LIMIT: Final = 1 << 62


class Totals:
    """A number of keys, and their size in bytes."""

    __slots__ = ("keys", "size_bytes")

    def __init__(self) -> None:
        self.keys = 0
        self.size_bytes = 0

    def add(self, keys: int, size_bytes: int) -> None:
        """Change the totals by the given amounts, which may be negative."""
        self.keys += keys
        self.size_bytes += size_bytes


class PrefixUsage:
    """What is stored under one prefix.

    `stored` is the measured usage. `admitted` is the growth from writes that this member admitted
    since the last measurement. During a scan, `scanned` covers the keys up to `last_key`.
    """

    __slots__ = ("admitted", "last_key", "needs_scan", "prefix", "scanned", "stored")

    def __init__(self, prefix: bytes) -> None:
        self.prefix = prefix
        self.stored = Totals()
        self.admitted = Totals()
        self.scanned: Totals | None = None
        self.last_key = b""
        self.needs_scan = True


def stored_bytes(kv: bytes | None) -> int:
    """Return the size that an encoded KeyValue counts for."""
    return 0 if kv is None else 1 + len(uvarint(len(kv))) + len(kv)


class Usage:
    """The usage of several prefixes, which may overlap."""

    def __init__(self, store: Store, prefixes: Iterable[bytes]) -> None:
        self.prefixes = {prefix: PrefixUsage(prefix) for prefix in prefixes}
        self._lengths = sorted({len(prefix) for prefix in self.prefixes})
        self._store = store
        self._revision = store.revision  # the totals include all changes up to this revision
        self._until = store.revision  # the last revision that `_changes` yields
        self._changes: Iterator[Change] | None = None

    def containing(self, key: bytes) -> list[PrefixUsage]:
        """Return the usage of each prefix of `key`."""
        found = (self.prefixes.get(key[:size]) for size in self._lengths if size <= len(key))
        return [usage for usage in found if usage is not None]

    @property
    def is_behind(self) -> bool:
        """Whether the store has changes that the totals do not include."""
        return self._revision != self._store.revision

    def step(self) -> bool:
        """Work for about a millisecond. Return whether work remains."""
        store = self._store
        if self._revision < store.compact_revision:
            self._revision, self._changes = store.revision, None
            for usage in self.prefixes.values():
                usage.needs_scan = True
        if self._changes is None and self.is_behind:
            self._until = store.revision
            self._changes = store.history(self._revision + 1, self._until + 1)
        if self._changes is not None and not self._follow(self._changes):
            return True
        if not self.is_behind:
            for usage in self.prefixes.values():
                usage.admitted = Totals()
        for usage in self.prefixes.values():
            if usage.needs_scan or usage.scanned is not None:
                self._scan(usage)
                return True
        return self.is_behind

    def _follow(self, changes: Iterator[Change]) -> bool:
        """Count some changes. Return whether all changes up to `_until` are counted."""
        store, left_bytes = self._store, SLICE_BYTES
        for count, change in enumerate(changes, 1):
            usages = self.containing(change.key)
            left_bytes -= len(change.kv)
            if usages:
                old = store.prev_kv(change)
                new = change.kv if change.kind == PUT and store.shown([change]) else None
                keys = (new is not None) - (old is not None)
                size_bytes = stored_bytes(new) - stored_bytes(old)
                left_bytes -= stored_bytes(old)
                for usage in usages:
                    usage.stored.add(keys, size_bytes)
                    if usage.scanned is not None and change.key <= usage.last_key:
                        usage.scanned.add(keys, size_bytes)
            if count == STEP_CHANGES or left_bytes <= 0:
                return False
        self._revision, self._changes = self._until, None
        return True

    def _scan(self, usage: PrefixUsage) -> None:
        """Scan one more chunk of a prefix, at the revision that the totals have reached."""
        if usage.scanned is None:
            usage.scanned, usage.last_key, usage.needs_scan = Totals(), b"", False
        request = RangeRequest(key=usage.prefix or FROM_KEY, range_end=prefix_end(usage.prefix))
        chunk = self._store.range_chunk(request, self._revision, usage.last_key, _NO_LIMIT)
        usage.scanned.add(chunk.count, len(chunk.kvs))
        usage.last_key = chunk.last_key
        if not chunk.last_key:
            usage.stored, usage.scanned = usage.scanned, None
