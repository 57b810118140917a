"""The keyspace: keeps the index and the rows consistent, and provides primitive reads and writes.

``KeySpace`` holds the replicated state of the key-value store. The range, txn, compaction and
hashing modules operate on it, and ``Store`` is its external interface. A write updates the row in
the backend, the index, the lessor and the list of changes for watchers. The write methods never
reject a request, because the caller has already checked it.

Invariants:

* For every revision (main, sub) in the index, current or older, the key bucket has a row.
* ``lease_of[key]`` is the lease of the key's current value. Keys without a lease are absent.
* ``revision`` is the newest completed revision. Writes in progress use main = revision + 1.
* A revision with several changes is written by ``put_next`` and ``delete_next``, possibly over many
  event-loop iterations, and is completed by ``publish``. Until then ``sub`` is not 0, and
  ``index.live`` and ``index.ordered`` are ahead of ``revision``. Readers may use these two directly
  only if ``is_newest`` says so, and must otherwise use ``index.at`` and ``following``.
* Compaction removes only data that no read at ``compact_revision`` or at a revision in ``pins``
  needs. A read that spans several event-loop iterations adds its revision to ``pins``. It therefore
  finds every key's index record and row at that revision, regardless of later writes and
  compactions.

The callers check requests and implement transactions.
"""

from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterator
from heapq import merge
from typing import Final

from petcd.base import steps
from petcd.base.buckets import Buckets
from petcd.core.mvcc.entry import Entry, unpack_entry, unpack_revision
from petcd.core.mvcc.hidden_rows import HiddenRows
from petcd.core.mvcc.index import KeyIndex
from petcd.core.mvcc.key_map import KeyMap
from petcd.core.mvcc.lease_book import LeaseBook
from petcd.core.mvcc.revision import (
    DELETE,
    KEY_BUCKET,
    PUT,
    SUB_END,
    Change,
    LargeRevision,
    TombstoneRun,
    mod_revision_field,
    row_key,
)
from petcd.core.mvcc.sorted_keys import SortedKeys
from petcd.wire.fast.hot_puts import PairEncoder

# Watchers get the changes of a revision as a list if they amount to at most this many steps.
LISTED_STEPS: Final = 6
# One in this many extra rows is recorded.
SAMPLE_ROWS: Final = 64


class HistoryLength:
    """Estimates the rows since a revision, so that a watch can choose between a scan and a search.

    Each revision has one row, and transactions and range deletes have extra rows, whose
    revisions are sampled. The estimate only affects the cost of a watch, never its events.
    """

    __slots__ = ("_revisions", "_unsampled")

    def __init__(self) -> None:
        self._revisions = array("Q")
        self._unsampled = 0

    def add(self, revision: int, extra_rows: int) -> None:
        """Record extra rows at the newest revision."""
        self._unsampled += extra_rows
        while self._unsampled >= SAMPLE_ROWS:
            self._unsampled -= SAMPLE_ROWS
            self._revisions.append(revision)

    def forget(self, revision: int) -> None:
        """Drop the records below the compact revision `revision`."""
        del self._revisions[: bisect_left(self._revisions, revision)]

    def rows(self, first: int, newest: int) -> int:
        """Return the approximate number of rows in the revisions [first, newest]."""
        samples = len(self._revisions) - bisect_left(self._revisions, first)
        return newest + 1 - first + SAMPLE_ROWS * samples


class Counts:
    """Operation counters since the process started, for the metrics.

    ``puts`` and ``deletes`` include operations inside transactions. ``ranges`` counts only ranges
    inside transactions. ``txns`` counts transactions with more than one operation. ``put_bytes`` is
    the total size of the keys and values put, and ``read_bytes`` is that of all range results.
    """

    __slots__ = ("deletes", "put_bytes", "puts", "ranges", "read_bytes", "txns")

    def __init__(self) -> None:
        self.puts = 0
        self.put_bytes = 0
        self.deletes = 0
        self.ranges = 0
        self.read_bytes = 0
        self.txns = 0


class KeySpace:
    """The state of the key-value store: index, rows, lease attachments and pending changes."""

    __slots__ = (
        "_deleted",
        "_deleted_sorted",
        "_encoder",
        "_first_key",
        "_keys_before",
        "_last_key",
        "backend",
        "changes",
        "compact_revision",
        "counts",
        "hidden",
        "history_length",
        "index",
        "lease_of",
        "leases",
        "pins",
        "retained",
        "revision",
        "step_work",
        "sub",
        "watchers",
    )

    def __init__(self, backend: Buckets, leases: LeaseBook) -> None:
        self.backend = backend
        self.leases = leases
        self.index = KeyIndex()
        self.hidden = HiddenRows()
        self.history_length = HistoryLength()
        self.revision = 1  # the revision of an empty store
        # -1 until the first compaction. Clients see this value in HashKV responses.
        self.compact_revision = -1
        self.lease_of: KeyMap[int] = KeyMap()
        self.changes: list[Change] = []
        self.pins: list[int] = []
        self.watchers: list[Callable[[], int]] = []  # see `Store.retain_for`
        self.retained = -1  # the last result of `advance_retained`
        self.counts = Counts()
        # The work units per step of a large write (see `petcd.base.steps`).
        self.step_work = steps.STEP_ROWS
        self.sub = 0  # the number of changes in the revision that is being written
        self._encoder = PairEncoder()
        # While a revision is being written: the number of keys at `revision`, and which of these
        # keys have been deleted. The deleted keys move from the list to the sorted set on demand.
        self._keys_before = 0
        self._first_key = self._last_key = b""  # the lowest and the highest changed key
        self._deleted: list[bytes] = []
        self._deleted_sorted: SortedKeys | None = None

    # ------------------------------------------------------------ writing

    def put(self, key: bytes, value: bytes, lease: int) -> int:
        """Put a key in a revision of its own, and return that revision.

        ``lease`` is an existing lease, or 0 for none.
        """
        assert not self.sub, "put while another revision is being written"
        main = self.revision + 1
        self._put(key, value, lease, main, 0)
        self.revision = main
        return main

    def put_next(self, key: bytes, value: bytes, lease: int) -> None:
        """Put a key as the next change of the revision that is being written."""
        self._include(key, key)
        self._put(key, value, lease, self.revision + 1, self.sub)
        self.sub += 1
        if self._is_large():
            self.changes.pop()

    def _is_large(self) -> bool:
        """Whether the revision that is being written will be reported as a `LargeRevision`."""
        return self.sub > LISTED_STEPS * self.step_work

    def _include(self, first_key: bytes, last_key: bytes) -> None:
        """Prepare the revision that is being written for changes between these two keys."""
        if not self.sub:
            self._keys_before = len(self.index.live)
            self._first_key, self._last_key = first_key, last_key
        if first_key < self._first_key:
            self._first_key = first_key
        if last_key > self._last_key:
            self._last_key = last_key

    def _put(self, key: bytes, value: bytes, lease: int, main: int, sub: int) -> None:
        index = self.index
        counts = self.counts
        counts.puts += 1
        counts.put_bytes += len(key) + len(value)
        packed = index.live.get(key)
        prev: tuple[int, int] | None
        if packed is None:
            kv = self._encoder.encode(key, main, main, 1, value, lease)
            index.add(key, main, sub)
            prev = None
        else:
            entry = unpack_entry(packed, key)
            create, version, prev_main, prev_sub, _ = entry
            kv = self._encoder.encode(key, create, main, version + 1, value, lease)
            index.overwrite(entry, main, sub)
            prev = (prev_main, prev_sub) if prev_main < main else index.at(key, main - 1)
        row = row_key(main, sub)
        self.backend.put(KEY_BUCKET, row, kv)
        if lease or self.lease_of.size:
            self._move_to_lease(key, lease)
        if self.hidden.revisions:
            self.hidden.written(key, main)
        self.changes.append(Change(main, sub, PUT, key, kv, prev))

    def delete_next(self, keys: list[bytes]) -> None:
        """Delete existing keys as the next changes of the revision that is being written.

        ``keys`` must be distinct and not empty. The caller must not modify the list afterwards.
        """
        index = self.index
        main, sub = self.revision + 1, self.sub
        ascending = sorted(keys)
        self._include(ascending[0], ascending[-1])
        self.sub += len(keys)
        self._write_tombstones(keys, main, sub)
        for key in keys:
            entry = index.entry(key)
            index.add_tombstone(entry, main, sub)
            if entry[0] < main:
                self._deleted.append(key)
            if self.lease_of.size:
                self._move_to_lease(key, 0)
            if self.hidden.revisions:
                self.hidden.deleted(key, main)
            sub += 1
        index.move_to_dead(ascending, main)
        if len(self._deleted) >= self.step_work:
            self._sort_deleted()

    def _write_tombstones(self, keys: list[bytes], main: int, sub: int) -> None:
        """Write the rows and changes for deletes that have not been added to the index yet."""
        run = TombstoneRun(keys, main=main, sub=sub)
        is_large = self._is_large()
        if is_large and len(keys) * 2 > self.step_work:
            self.backend.put_run(KEY_BUCKET, run)
            return
        mod_revision = mod_revision_field(main)
        for n, (row, tombstone) in enumerate(run.rows()):
            self.backend.put(KEY_BUCKET, row, tombstone)
            if not is_large:
                key, kv = keys[n], tombstone + mod_revision
                prev = self.index.at(key, main - 1)
                self.changes.append(Change(main, sub + n, DELETE, key, kv, prev))

    def publish(self) -> None:
        """Complete the revision that is being written, if it has any changes."""
        if not self.sub:
            return
        if self._is_large():
            del self.changes[self._completed_changes() :]
            large = LargeRevision(
                revision=self.revision + 1,
                count=self.sub,
                first_key=self._first_key,
                last_key=self._last_key,
            )
            self.changes.append(large)
        self.revision += 1
        self.history_length.add(self.revision, self.sub - 1)
        self.sub = 0
        self._deleted.clear()
        self._deleted_sorted = None

    def take_changes(self) -> list[Change]:
        """Remove and return the changes of the completed revisions."""
        changes = self.changes
        if not self.sub:
            self.changes = []
            return changes
        count = self._completed_changes()
        self.changes = changes[count:]
        return changes[:count]

    def _completed_changes(self) -> int:
        """Return how many of ``changes`` belong to completed revisions."""
        changes = self.changes
        count = len(changes)
        while count and changes[count - 1].revision > self.revision:
            count -= 1
        return count

    def _sort_deleted(self) -> SortedKeys:
        """Return the keys that exist at ``revision`` and that the next revision has deleted."""
        if self._deleted_sorted is None:
            self._deleted_sorted = SortedKeys()
        self._deleted.sort()
        self._deleted_sorted.add_all(self._deleted)
        self._deleted.clear()
        return self._deleted_sorted

    def _move_to_lease(self, key: bytes, lease: int) -> None:
        """Detach the key from its old lease and attach it to ``lease`` (0 for none)."""
        old = self.lease_of.pop(key)
        book = self.leases
        if old and book.exists(old):
            book.detach(old, key)
        if lease:
            self.lease_of[key] = lease
            book.attach(lease, key)

    # ------------------------------------------------------------ reading

    def is_newest(self, revision: int, sub_end: int = SUB_END) -> bool:
        """Return whether the index's live keys are exactly the keys that a read sees.

        The read sees the changes up to ``revision``, whose own changes end before ``sub_end``.
        """
        if self.sub:
            return revision > self.revision and sub_end >= self.sub
        return revision == self.revision and sub_end == SUB_END

    def is_current(self, entry: Entry) -> bool:
        """Return whether an index entry is complete and describes its key's live value."""
        packed = self.index.live.get(entry[4])
        if packed is None or entry[1] <= 0:
            return False
        main, sub = unpack_revision(packed)
        return main == entry[2] and sub == entry[3]

    def key_count(self) -> int:
        """Return the number of keys at ``revision``."""
        return self._keys_before if self.sub else len(self.index.live)

    def following(self, start: bytes) -> Iterator[bytes]:
        """Iterate over the keys at ``revision`` from ``start`` on, until the next write."""
        if not self.sub:
            return self.index.ordered.following(start)
        return iter(merge(self._surviving(start), self._sort_deleted().following(start)))

    def _surviving(self, start: bytes) -> Iterator[bytes]:
        """Yield the live keys from ``start`` on that were created at or before ``revision``."""
        for key in self.index.ordered.following(start):
            if self.index.entry(key)[0] <= self.revision:
                yield key

    def row(self, main: int, sub: int) -> bytes:
        """Return the encoded KeyValue stored at (main, sub), which must be in the index."""
        kv = self.backend.get(KEY_BUCKET, row_key(main, sub))
        assert kv is not None, f"no row for revision {main}.{sub} of the index"
        return kv

    def current(self, key: bytes) -> bytes | None:
        """Return the key's current encoded KeyValue, or None. A transaction sees its own writes."""
        packed = self.index.live.get(key)
        if packed is None:
            return None
        main, sub = unpack_revision(packed)
        return self.row(main, sub)

    def shown(self, keys: list[bytes]) -> list[bytes]:
        """Return the given live keys, except those whose value is hidden from v3 clients."""
        hidden = self.hidden
        return [k for k in keys if not hidden.has_live(k)] if hidden.revisions else keys

    def pin(self, revision: int) -> None:
        """Keep ``revision`` readable until ``unpin``. Its rows must still exist."""
        self.pins.append(revision)

    def unpin(self, revision: int) -> None:
        """Release a revision that ``pin`` protected from compaction."""
        self.pins.remove(revision)

    def trim_revision(self) -> int:
        """Return the highest revision up to which compaction may delete old versions now.

        This is the compact revision, unless a read in progress or a watcher needs an older one.
        """
        return min([self.advance_retained(), *self.pins])

    def advance_retained(self) -> int:
        """Move ``retained`` toward the compact revision as far as watchers allow, and return it."""
        if self.retained < self.compact_revision:
            needed = [oldest_needed() for oldest_needed in self.watchers]
            self.retained = max(self.retained, min([self.compact_revision, *needed]))
        return self.retained


class Pin:
    """Keeps a revision of a keyspace readable until `release` is called."""

    __slots__ = ("_revision", "space")

    def __init__(self, space: KeySpace, revision: int) -> None:
        self.space = space
        self._revision = revision
        space.pin(revision)

    def release(self) -> None:
        """Let compaction pass the revision. Call this exactly once."""
        self.space.unpin(self._revision)
