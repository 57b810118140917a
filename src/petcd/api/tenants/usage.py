"""Measures the keys and bytes that are stored under prefixes, or reserved by writes in flight.

A prefix is scanned once. Afterwards, its totals follow the store's history, so applying a write
does no extra work. Compaction waits for that, but a snapshot from the leader can skip history, and
the prefix is then scanned again. Only current values count, including v2 directories. A size of 0
means that a key does not exist.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from petcd.base import steps
from petcd.base.steps import ROW_BYTES, StepBudget
from petcd.core.mvcc.revision import PUT
from petcd.core.mvcc.store import Store
from petcd.wire.fast.hot import kv_value

BYTES, KEYS = "bytes", "keys"
# Each key counts for this much in addition to its name and value.
METADATA_BYTES: Final = 20


def size_of(key: bytes, kv: bytes | None) -> int:
    """Return the size that an encoded KeyValue counts for, which is independent of its encoding."""
    return 0 if kv is None else len(key) + len(kv_value(kv)) + METADATA_BYTES


def amount(limit: str, size: int) -> int:
    """Return how much a key of this size counts towards the limit BYTES or KEYS."""
    return size if limit == BYTES else min(size, 1)


def resize(totals: Counter[str], old: int, new: int) -> None:
    """Add a change of one key's size to `totals`."""
    totals[BYTES] += new - old
    totals[KEYS] += bool(new) - bool(old)


@dataclass(slots=True, eq=False)
class PrefixUsage:
    """The totals of one prefix. `reserved` is the most that the writes in flight can add."""

    prefix: bytes
    unscanned: bytes | None  # `stored` omits the keys from this one on
    stored: Counter[str] = field(default_factory=Counter)
    reserved: Counter[str] = field(default_factory=Counter)


class Usage:
    """The usage of several prefixes, which may overlap."""

    def __init__(self, store: Store, prefixes: Iterable[bytes]) -> None:
        self.prefixes = {prefix: PrefixUsage(prefix, prefix) for prefix in prefixes}
        # For each key that is being put: the number of writes in flight, by the size that they put.
        self.in_flight: dict[bytes, Counter[int]] = {}
        self._reserved: dict[bytes, tuple[int, int]] = {}  # the stored and the largest size
        self._lengths = sorted({len(prefix) for prefix in self.prefixes})
        self._store = store
        self._revision, self._sub = store.revision + 1, 0  # the next change to count
        self._just_put: dict[bytes, int] = {}  # a revision can put a key and then delete it
        if self.prefixes:
            store.retain_for(lambda: self._revision - 1)

    def containing(self, key: bytes) -> list[PrefixUsage]:
        """Return the usage of each prefix of `key`."""
        found = (self.prefixes.get(key[:size]) for size in self._lengths if size <= len(key))
        return [usage for usage in found if usage is not None]

    def is_current(self, usage: PrefixUsage) -> bool:
        """Whether the totals of a prefix describe the store's current revision."""
        return self._revision > self._store.revision and usage.unscanned is None

    def reserve(self, key: bytes, size: int, stored: int) -> None:
        """Reserve space for a put of `key`, whose current size is `stored`."""
        self.in_flight.setdefault(key, Counter())[size] += 1
        self._update_reserved(key, stored)

    def release(self, key: bytes, size: int) -> None:
        """Undo one call of `reserve`."""
        sizes = self.in_flight[key]
        sizes[size] -= 1
        if not sizes[size]:
            del sizes[size]
        self._update_reserved(key, self._reserved[key][0])
        if not sizes:
            del self.in_flight[key], self._reserved[key]

    def _update_reserved(self, key: bytes, stored: int) -> None:
        if key in self.in_flight:
            old_stored, old_largest = self._reserved.get(key, (0, 0))
            self._reserved[key] = stored, max([stored, *self.in_flight[key]])
            for usage in self.containing(key):
                resize(usage.reserved, old_largest, old_stored)
                resize(usage.reserved, *self._reserved[key])

    def step(self) -> bool:
        """Work for about a millisecond. Return whether work remains."""
        store = self._store
        if self._revision <= store.retained_revision():
            self._revision, self._sub = store.revision + 1, 0
            for usage in self.prefixes.values():
                usage.stored, usage.unscanned = Counter(), usage.prefix
            for key in self.in_flight:
                self._update_reserved(key, 0)
        if self._revision <= store.revision and not self._follow():
            return True
        for usage in self.prefixes.values():
            if usage.unscanned is not None:
                usage.unscanned = self._scan(usage, usage.unscanned)
                return True
        return False

    def _follow(self) -> bool:
        """Count some changes. Return whether all changes are counted."""
        store, budget = self._store, StepBudget(steps.STEP_ROWS)
        for change in store.history(self._revision, store.revision + 1, True, self._sub):
            key, row, old = change.key, change.prev_revision, 0
            if not change.sub:
                self._just_put.clear()
            if usages := self.containing(key):
                old = self._just_put.pop(key, 0) or size_of(key, store.kv_at(*row) if row else None)
                new = 0
                if change.kind == PUT:
                    new = self._just_put[key] = size_of(key, change.kv)
                self._update_reserved(key, new)
                for usage in usages:
                    if usage.unscanned is None or key < usage.unscanned:
                        resize(usage.stored, old, new)
            if budget.spend(1 + (old + len(change.kv)) // ROW_BYTES):
                self._revision, self._sub = change.revision, change.sub + 1
                return False
        self._revision, self._sub = store.revision + 1, 0
        return True

    def _scan(self, usage: PrefixUsage, start: bytes) -> bytes | None:
        """Count some keys from `start` on. Return where to continue, or None after the last key."""
        budget = StepBudget(steps.STEP_ROWS)
        for key in self._store.keys_from(start, b"", steps.STEP_ROWS):
            if not key.startswith(usage.prefix):
                break
            size = size_of(key, self._store.get(key))
            resize(usage.stored, 0, size)
            self._update_reserved(key, size)
            if budget.spend(1 + size // ROW_BYTES):
                return key + b"\0"
        return None
