"""The in-memory key index: the revisions of each key, and the keys in sorted order.

Values stay in the backend. The index maps keys to revisions::

    live     map   key -> packed entry (see `entry`)            the key's current version
    ordered  sorted list of the live keys                       range lookups by rank
    history  map   key -> bytearray of 16-byte records          older revisions, ascending
    dead     sorted list of deleted keys that still have history
    to_trim  queue of the keys that have history                compaction
    turnover recently created and deleted keys                  ranges at recent revisions

    record = main, 8 bytes BE | sub * 2 + (1 if tombstone), 8 bytes BE

Invariants:

* ``history[key]`` holds all retained revisions of the key except the live one, in ascending order.
  All are older than the live revision. The last record of a deleted key is a tombstone.
* ``ordered`` = sorted(live) and ``dead`` = sorted(history - live).
* ``to_trim`` holds each key of ``history`` once, except the key that ``trim_steps`` is trimming.
  A compaction therefore never looks at a key that has no history.
* ``live`` and ``ordered`` share one bytes object per key. ``history``, ``to_trim`` and ``dead`` may
  hold a second copy. An old revision takes no memory besides its record.
* Python's garbage collector does not scan any per-key object or reference (see `untracked`).

A read at a revision uses the newest record at or below that revision. If the record is a tombstone,
the key did not exist. This lookup is correct for every revision at or above the highest revision
that was passed to ``trim``.

The index does not read or write rows, track leases or decide when to trim.

Source: the semantics follow etcd's server/mvcc/key_index.go; the data layout is petcd's own.
"""

from collections.abc import Generator, Iterator
from struct import Struct
from typing import Final

from petcd.base import steps
from petcd.core.mvcc import key_map
from petcd.core.mvcc.entry import Entry, Packed, pack_entry, unpack_entry, unpack_revision
from petcd.core.mvcc.key_map import SHARDS, KeyMap
from petcd.core.mvcc.key_queue import KeyQueue
from petcd.core.mvcc.revision import SUB_END
from petcd.core.mvcc.sorted_keys import SortedKeys
from petcd.core.mvcc.turnover import Turnover

RECORD_BYTES: Final = 16
# The objects and table entries of one key in `history`, `to_trim` and `dead`.
_HISTORY_KEY_BYTES: Final = 230
_pack: Final = Struct(">QQ").pack
_pack_two: Final = Struct(">QQQQ").pack
_unpack_from: Final = Struct(">QQ").unpack_from


# One change of a key: (main, sub, is_tombstone).
Record = tuple[int, int, bool]


class KeyIndex:
    """Maps each key to its revisions, and keeps the live and the deleted keys sorted.

    `history_bytes` estimates the memory that a compaction of all history would free.
    """

    __slots__ = (
        "_deletions", "dead", "history", "history_bytes", "live", "ordered", "to_trim", "turnover",
    )  # fmt: skip

    def __init__(self) -> None:
        self.live: KeyMap[Packed] = KeyMap()
        self.ordered = SortedKeys()
        self.history: KeyMap[bytearray] = KeyMap()
        self.history_bytes = 0
        self.dead = SortedKeys()
        self.to_trim = KeyQueue()
        self.turnover = Turnover(0)
        self._deletions = 0

    def parts(self) -> list[object]:
        """Return the large parts of the index, to be freed one at a time, last part first.

        The sorted lists are freed last, and the keys with them, because their parts are smallest.
        """
        lists = self.ordered.parts() + self.dead.parts() + self.to_trim.parts()
        return lists + self.live.parts() + self.history.parts()

    # ------------------------------------------------------------ writing

    def add(self, key: bytes, main: int, sub: int) -> None:
        """Record a put of a key that does not currently exist."""
        self.live.add(key, pack_entry(main, 1, main, sub))
        self.ordered.add(key, main)
        self.turnover.note(main, key, True)
        if self.history.size and key in self.history:
            self.dead.remove(key)

    def overwrite(self, entry: Entry, main: int, sub: int) -> None:
        """Record a put of a live key, whose current index entry is ``entry``."""
        create, version, old_main, old_sub, key = entry
        self.live.replace(key, pack_entry(create, version + 1, main, sub))
        self.ordered.touch(key, main)
        self._append(key, _pack(old_main, old_sub << 1))

    def add_tombstone(self, entry: Entry, main: int, sub: int) -> None:
        """Add a tombstone for a live key. The caller must then call ``move_to_dead``."""
        key = entry[4]
        self.live.pop(key)
        self._append(key, _pack_two(entry[2], entry[3] << 1, main, sub << 1 | 1))
        self._deletions += 1
        self.turnover.note(main, key, False)

    def _append(self, key: bytes, new_records: bytes) -> None:
        records = self.history.get(key)
        self.history_bytes += len(new_records)
        if records is None:
            self.history_bytes += _HISTORY_KEY_BYTES + len(key)
            self.history.add(key, bytearray(new_records))
            self.to_trim.push(key)
        else:
            records += new_records

    def move_to_dead(self, keys: list[bytes], main: int) -> None:
        """Move the keys deleted at ``main``, in ascending order, from ``ordered`` to ``dead``."""
        self.ordered.remove_all(keys, main)
        self.dead.add_all(keys)

    # ------------------------------------------------------------ loading

    def load_put(self, key: bytes, main: int, sub: int, create: int, version: int) -> None:
        """Load a put row. Rows come in revision order; ``finish_load_steps`` sorts the keys."""
        packed = pack_entry(create, version, main, sub)
        old = self.live.add(key, packed)
        if old is not None:
            self.live.replace(key, packed)
            self._supersede(key, old)

    def load_tombstone(self, key: bytes, main: int, sub: int) -> None:
        """Load a tombstone row. The key's earlier rows may have been compacted."""
        old = self.live.pop(key)
        if old is not None:
            self._supersede(key, old)
        self._append(key, _pack(main, sub << 1 | 1))

    def _supersede(self, key: bytes, old: Packed) -> None:
        main, sub = unpack_revision(old)
        self._append(key, _pack(main, sub << 1))

    def finish_load_steps(self) -> Generator[None]:
        """Build the sorted lists of live and deleted keys after all rows are loaded, in steps."""
        sample = self.live.chunks(steps.STEP_ITEMS, key_map.SAMPLE_SHARDS)
        yield from _fill_steps(self.ordered, self.live.chunks(steps.STEP_ITEMS), sample)
        sample = self._dead_chunks(key_map.SAMPLE_SHARDS)
        yield from _fill_steps(self.dead, self._dead_chunks(SHARDS), sample)

    def _dead_chunks(self, shards: int) -> Iterator[list[bytes]]:
        for keys in self.history.chunks(steps.STEP_ITEMS, shards):
            yield [key for key in keys if key not in self.live]

    # ------------------------------------------------------------ reading

    def entry(self, key: bytes) -> Entry:
        """Return the index entry of a key that is live."""
        return unpack_entry(self.live[key], key)

    def create_revision(self, key: bytes) -> int:
        """Return the create revision of a key that is live."""
        return self.entry(key)[0]

    def live_main(self, key: bytes) -> int:
        """Return the main revision of the key's current value, or 0 if the key does not exist."""
        packed = self.live.get(key)
        return 0 if packed is None else unpack_revision(packed)[0]

    def at(self, key: bytes, revision: int, sub_end: int = SUB_END) -> tuple[int, int] | None:
        """Return the (main, sub) of the key's value at ``revision``, or None if it had none.

        Changes of ``revision`` itself count only if their sub revision is below ``sub_end``.
        """
        packed = self.live.get(key)
        if packed is not None:
            main, sub = unpack_revision(packed)
            if main < revision or (main == revision and sub < sub_end):
                return main, sub
        return self.in_history(key, revision, sub_end)

    def in_history(self, key: bytes, revision: int, sub_end: int) -> tuple[int, int] | None:
        """Return the result of `at` for a key that is deleted, or was put after that point."""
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
        changes = self.changes_of(key, 0, 1 << 63, SUB_END)
        return [main for main, _, is_tombstone in changes if not is_tombstone]

    def changes_of(self, key: bytes, first: int, last: int, limit: int) -> list[Record]:
        """Return the key's changes in revisions [first, last]: all, or ``limit`` or more."""
        found: list[Record] = []
        packed = self.live.get(key)
        main, sub = (last + 1, 0) if packed is None else unpack_revision(packed)
        if main < first:
            return found
        records = self.history.get(key)
        if records is not None:
            low = _records_until(records, first - 1)
            found = _unpack_records(records, low, min(_records_until(records, last), low + limit))
        if main <= last:
            found.append((main, sub, False))
        return found

    def changes_before(self, key: bytes, last: int, sub_end: int, limit: int) -> list[Record]:
        """Return the key's changes before (last, sub_end): all, or at least the last ``limit``."""
        found = self.changes_of(key, last, last, SUB_END)
        found = [record for record in found if record[1] < sub_end]
        records, packed = self.history.get(key), self.live.get(key)
        if records is not None:
            high = _records_until(records, last - 1)
            found += _unpack_records(records, max(high - limit, 0), high)
        if packed is not None:
            main, sub = unpack_revision(packed)
            if main < last:
                found.append((main, sub, False))
        return found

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
        return self.ordered.count(start, end)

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
        chunks, deletions, size = self.live.chunks(count), self._deletions, len(self.live)
        while self._deletions == deletions and len(self.live) == size:
            chunk = next(chunks, None)
            if chunk is None:
                return
            yield chunk
        yield None

    def known_keys(self, start: bytes, end: bytes, limit: int) -> list[bytes]:
        """Return the first ``limit`` live or deleted keys in [start, end), in ascending order.

        The list of live keys and the list of deleted keys each contribute up to ``limit`` keys
        before the merged result is truncated, so no key is skipped.
        """
        found = self.ordered.first(start, end, limit) + self.dead.first(start, end, limit)
        found.sort()
        return found[:limit]

    # ------------------------------------------------------------ trimming

    def trim_steps(self, revision: int, limit: int) -> Iterator[tuple[bytes, list[Record]]]:
        """Call `trim` for every key that has history, and yield each key with the result.

        A key is yielded again if it has more than ``limit`` records to remove. Writes above
        ``revision`` may happen between the steps. The generator must run to its end.
        """
        for _ in range(self.to_trim.size):
            key = self.to_trim.pop()
            while True:
                dropped = self.trim(key, revision, limit)
                # Decide before yielding: a write may recreate the key's history and queue the key.
                has_history = key in self.history
                if has_history and len(dropped) == limit:
                    yield key, dropped
                    continue
                if has_history:
                    self.to_trim.push(key)
                yield key, dropped
                break

    def trim(self, key: bytes, revision: int, limit: int) -> list[Record]:
        """Remove up to ``limit`` of the key's records that a compaction at ``revision`` deletes.

        These are the records superseded at or below ``revision``, and a tombstone below
        ``revision``. A tombstone exactly at ``revision`` is retained until the next compaction, so
        that a watch starting at that revision still receives the delete event.

        Returns (main, sub, is_tombstone) for each record, oldest first. The caller must delete the
        rows in that order, so that a crash never leaves an old value without its tombstone.
        """
        records = self.history[key]
        n = _records_until(records, revision)
        if not n:
            return []
        current = self.live_main(key)
        if not current or current > revision:
            main, mark = _unpack_from(records, (n - 1) * RECORD_BYTES)
            if not mark & 1 or main == revision:
                n -= 1
        n = min(n, limit)
        dropped = _unpack_records(records, 0, n)
        self.history_bytes -= n * RECORD_BYTES
        if n * RECORD_BYTES < len(records):
            del records[: n * RECORD_BYTES]
        else:
            self.history_bytes -= _HISTORY_KEY_BYTES + len(key)
            self.history.pop(key)
            if not current:
                self.dead.remove(key)
        return dropped


def _fill_steps(
    keys: SortedKeys, chunks: Iterator[list[bytes]], sample_chunks: Iterator[list[bytes]]
) -> Generator[None]:
    """Fill ``keys`` from the chunks of a `KeyMap`. ``sample_chunks`` are those of its sample."""
    sample = SortedKeys()
    for number, chunk in enumerate(sample_chunks):
        # The sample differs between processes. A small store's number of steps must not, or a
        # simulation could not be repeated.
        if number:
            yield
        for key in chunk:
            sample.add(key)
    yield from keys.fill_steps(chunks, sample, key_map.SAMPLE_SHARE)


def _unpack_records(records: bytearray, low: int, high: int) -> list[Record]:
    found: list[Record] = []
    for n in range(low, high):
        main, mark = _unpack_from(records, n * RECORD_BYTES)
        found.append((main, mark >> 1, bool(mark & 1)))
    return found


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
