"""The in-memory key index: the revisions of each key, and the keys in sorted order.

Values stay in the backend. The index maps keys to revisions::

    live     map   key -> (create, version, main, sub, key)     the key's current version
    ordered  sorted list of the live keys                       range lookups by rank
    history  map   key -> bytearray of 16-byte records          older revisions, ascending
    dead     sorted list of deleted keys that still have history
    turnover recently created and deleted keys                  ranges at recent revisions

    record = main, 8 bytes BE | sub * 2 + (1 if tombstone), 8 bytes BE

Invariants:

* ``history[key]`` holds all retained revisions of the key except the live one, in ascending order.
  All are older than the live revision. The last record of a deleted key is a tombstone.
* ``ordered`` = sorted(live) and ``dead`` = sorted(history - live).
* Python's garbage collector does not have to scan any per-key object. Entries are bytearrays, which
  it never tracks, or tuples of ints and bytes, which it stops tracking after its first pass.
* The fifth element of a ``live`` tuple is the same bytes object as the dict's key, so that all
  other structures can share that object instead of holding copies. The extra element costs no
  memory: tuples of four and five elements both take 80 bytes.
* ``superseded`` lists (main, key) for each revision that was superseded at ``main``, and
  ``tombstones`` lists (main, key) for each tombstone, both in revision order. A compaction at
  revision C therefore does not scan all keys. It takes the entries at or below C from
  ``superseded``, and the entries below C from ``tombstones``.

A read at a revision uses the newest record at or below that revision. If the record is a tombstone,
the key did not exist. This lookup is correct for every revision at or above the highest revision
that was passed to ``trim``.

The index does not read or write rows, track leases or decide when to trim.

Source: the semantics follow etcd's server/mvcc/key_index.go; the data layout is petcd's own.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Generator, Iterator
from itertools import islice
from struct import Struct
from typing import Final

from petcd.mvcc.key_map import KeyMap
from petcd.mvcc.revision import SUB_END
from petcd.mvcc.sorted_keys import SortedKeys
from petcd.mvcc.turnover import Turnover

# The index entry for one version of a key: (create revision, version, main revision, sub revision,
# key).
Entry = tuple[int, int, int, int, bytes]

RECORD_BYTES: Final = 16
_pack: Final = Struct(">QQ").pack
_pack_two: Final = Struct(">QQQQ").pack
_unpack_from: Final = Struct(">QQ").unpack_from

# The number of keys to sort between two yields. Sorting takes 1 to 2 us per key.
SLICE_KEYS: Final = 1000
# A RevisionQueue frees memory once this many entries have been popped from its front.
QUEUE_TRIM: Final = 65536


class RevisionQueue:
    """A FIFO queue of (main revision, key) in ascending revision order. An entry takes 16 bytes."""

    __slots__ = ("_head", "_keys", "_mains")

    def __init__(self) -> None:
        self._mains = array("q")
        self._keys: deque[bytes] = deque()
        self._head = 0

    def __len__(self) -> int:
        return len(self._keys)

    def push(self, main: int, key: bytes) -> None:
        """Append an entry. ``main`` must not be lower than that of any earlier entry."""
        self._mains.append(main)
        self._keys.append(key)

    def first(self) -> int:
        """Return the lowest main revision. The queue must not be empty."""
        return self._mains[self._head]

    def newest(self) -> int:
        """Return the main revision of the last entry that was pushed.

        That entry may already have been popped. Returns 0 if nothing was pushed, or if all entries
        were popped and their memory was freed.
        """
        return self._mains[-1] if self._mains else 0

    def pop(self) -> bytes:
        """Remove the first entry and return its key."""
        self._head += 1
        if self._head >= QUEUE_TRIM and self._head * 2 >= len(self._mains):
            del self._mains[: self._head]
            self._head = 0
        return self._keys.popleft()


class KeyIndex:
    """Maps each key to its revisions, and keeps the live and the deleted keys sorted."""

    __slots__ = ("dead", "history", "live", "ordered", "superseded", "tombstones", "turnover")

    def __init__(self) -> None:
        self.live: KeyMap[Entry] = KeyMap()
        self.ordered = SortedKeys()
        self.history: KeyMap[bytearray] = KeyMap()
        self.dead = SortedKeys()
        self.superseded = RevisionQueue()
        self.tombstones = RevisionQueue()
        self.turnover = Turnover(0)

    # ------------------------------------------------------------ writing

    def supersede(self, entry: Entry, main: int) -> None:
        """Add a key's current index entry to the key's history of older revisions.

        ``main`` is the revision of the write that replaces this entry.
        """
        key = entry[4]
        record = _pack(entry[2], entry[3] << 1)
        records = self.history.get(key)
        if records is None:
            self.history[key] = bytearray(record)
        else:
            records += record
        self.superseded.push(main, key)

    def add(self, key: bytes, main: int, sub: int) -> None:
        """Record a put of a key that does not currently exist."""
        self.live[key] = (main, 1, main, sub, key)
        self.ordered.add(key)
        self.turnover.note(main, key, True)
        if key in self.history:
            self.dead.remove(key)
            self._succeed_tombstone(key, main)

    def _succeed_tombstone(self, key: bytes, main: int) -> None:
        """Queue the key's tombstone for compaction if the key is put again in the same revision.

        A compaction at ``main`` normally retains a tombstone at ``main``, but must delete this one,
        because the put supersedes it. An older tombstone needs no extra queue entry, because any
        compaction that reaches the put already deletes that tombstone.
        """
        records = self.history[key]
        if _unpack_from(records, len(records) - RECORD_BYTES)[0] == main:
            self.superseded.push(main, key)

    def add_tombstone(self, entry: Entry, main: int, sub: int) -> None:
        """Add a tombstone for a live key. The caller must then call ``move_to_dead``."""
        key = entry[4]
        self.live.pop(key)
        two_records = _pack_two(entry[2], entry[3] << 1, main, sub << 1 | 1)
        records = self.history.get(key)
        if records is None:
            self.history[key] = bytearray(two_records)
        else:
            records += two_records
        self.superseded.push(main, key)
        self.tombstones.push(main, key)
        self.turnover.note(main, key, False)

    def move_to_dead(self, keys: list[bytes]) -> None:
        """Move deleted keys, given in ascending order, from ``ordered`` to ``dead``."""
        self.ordered.remove_all(keys)
        self.dead.add_all(keys)

    # ------------------------------------------------------------ loading

    def load_put(self, key: bytes, main: int, sub: int, create: int, version: int) -> None:
        """Load a put row. Rows come in revision order; ``finish_load`` sorts the keys later."""
        live = self.live
        entry = live.get(key)
        if entry is not None:
            self.supersede(entry, main)
            key = entry[4]
        elif key in self.history:
            self._succeed_tombstone(key, main)
        live[key] = (main if create == main else create, version, main, sub, key)

    def load_tombstone(self, key: bytes, main: int, sub: int) -> None:
        """Load a tombstone row. The key's earlier rows may have been compacted."""
        entry = self.live.get(key)
        if entry is not None:
            self.add_tombstone(entry, main, sub)
            return
        self.history[key] = (self.history.get(key) or bytearray()) + _pack(main, sub << 1 | 1)
        self.tombstones.push(main, key)

    def finish_load(self) -> None:
        """Build the sorted lists of live and deleted keys after all rows are loaded."""
        self.ordered = SortedKeys(self.live)
        self.dead = SortedKeys(key for key in self.history if key not in self.live)

    def finish_load_steps(self) -> Generator[None, None, None]:
        """Build the sorted key lists like ``finish_load``, but yield every few milliseconds.

        This takes longer in total than ``finish_load``, but lets other work run in between.
        """
        self.ordered, self.dead = SortedKeys(), SortedKeys()
        for count, key in enumerate(self.live, 1):
            self.ordered.add(key)
            if count % SLICE_KEYS == 0:
                yield
        for count, key in enumerate(self.history, 1):
            if key not in self.live:
                self.dead.add(key)
            if count % SLICE_KEYS == 0:
                yield

    # ------------------------------------------------------------ reading

    def at(self, key: bytes, revision: int, sub_end: int = SUB_END) -> tuple[int, int] | None:
        """Return the (main, sub) of the key's value at ``revision``, or None if it had none.

        Changes of ``revision`` itself count only if their sub revision is below ``sub_end``.
        """
        entry = self.live.get(key)
        if entry is not None and (
            entry[2] < revision or (entry[2] == revision and entry[3] < sub_end)
        ):
            return entry[2], entry[3]
        records = self.history.get(key)
        if records is None:
            return None
        for n in range(_records_until(records, revision) - 1, -1, -1):
            main, mark = _unpack_from(records, n * RECORD_BYTES)
            if main < revision or mark >> 1 < sub_end:
                return None if mark & 1 else (main, mark >> 1)
        return None

    def puts_of(self, key: bytes) -> list[int]:
        """Return the revisions of all puts of the key that compaction has not removed."""
        records = self.history.get(key) or bytearray()
        found = []
        for i in range(0, len(records), RECORD_BYTES):
            main, mark = _unpack_from(records, i)
            if not mark & 1:
                found.append(int(main))
        entry = self.live.get(key)
        return found if entry is None else [*found, entry[2]]

    def deleted_at(self, key: bytes, main: int) -> int:
        """Return the revision of the delete that removed the value which ``key`` got at ``main``.

        Returns 0 if that value is still current or was overwritten by a put.
        """
        records = self.history.get(key)
        n = 0 if records is None else _records_until(records, main)
        if records is None or n * RECORD_BYTES == len(records):
            return 0
        next_main, mark = _unpack_from(records, n * RECORD_BYTES)
        return int(next_main) if mark & 1 else 0

    def count(self, start: bytes, end: bytes) -> int:
        """Count the live keys in [start, end). An empty ``end`` means no upper bound."""
        low, high = self.ranks(start, end)
        return high - low

    def ranks(self, start: bytes, end: bytes) -> tuple[int, int]:
        """Return the positions [low, high) in ``ordered`` of the live keys in [start, end)."""
        ordered = self.ordered
        high = ordered.rank(end) if end else len(ordered)
        low = ordered.rank(start) if start else 0
        return low, max(low, high)

    def keys_in_memory(self, count: int) -> Iterator[list[bytes] | None]:
        """Yield all live keys in arbitrary order, ``count`` at a time.

        If keys are created or deleted during the iteration, yield None and stop.

        This order is faster than sorted order, because no keys have to be compared. The iteration
        ends if the number of keys changes or a new tombstone appears.
        """
        keys, newest, size = iter(self.live), self.tombstones.newest(), len(self.live)
        while self.tombstones.newest() == newest and len(self.live) == size:
            chunk = list(islice(keys, count))
            if not chunk:
                return
            yield chunk
        yield None

    def known_keys(self, start: bytes, end: bytes, limit: int, after: bool) -> list[bytes]:
        """Return the first ``limit`` live or deleted keys in [start, end), in ascending order.

        With ``after``, ``start`` itself is excluded. The list of live keys and the list of deleted
        keys each contribute up to ``limit`` keys before the merged result is truncated, so no key
        is skipped.
        """
        if after:
            start += b"\0"
        found = self.ordered.first(start, end, limit) + self.dead.first(start, end, limit)
        found.sort()
        return found[:limit]

    # ------------------------------------------------------------ trimming

    def trim(self, key: bytes, revision: int, limit: int) -> list[tuple[int, int, bool]]:
        """Remove up to ``limit`` of the key's records that a compaction at ``revision`` deletes.

        These are the records superseded at or below ``revision``, and a tombstone below
        ``revision``. A tombstone exactly at ``revision`` is retained until the next compaction, so
        that a watch starting at that revision still receives the delete event.

        Returns (main, sub, is_tombstone) for each record, oldest first. The caller must delete the
        rows in that order, so that a crash never leaves an old value without its tombstone.
        """
        records = self.history.get(key)
        if records is None:
            return []
        n = _records_until(records, revision)
        entry = self.live.get(key)
        if n and (entry is None or entry[2] > revision):
            main, mark = _unpack_from(records, (n - 1) * RECORD_BYTES)
            if not mark & 1 or main == revision:
                n -= 1
        n = min(n, limit)
        dropped = []
        for i in range(n):
            main, mark = _unpack_from(records, i * RECORD_BYTES)
            dropped.append((main, mark >> 1, bool(mark & 1)))
        if n * RECORD_BYTES < len(records):
            del records[: n * RECORD_BYTES]
        else:
            self.history.pop(key)
            if entry is None:
                self.dead.remove(key)
        return dropped


def _records_until(records: bytearray, revision: int) -> int:
    """Count the records in one key's history whose main revision is at most ``revision``.

    The records are sorted by revision, so this is a binary search.
    """
    low, high = 0, len(records) // RECORD_BYTES
    while low < high:
        middle = (low + high) >> 1
        if _unpack_from(records, middle * RECORD_BYTES)[0] <= revision:
            low = middle + 1
        else:
            high = middle
    return low
