"""The keyspace: keeps the index and the rows consistent, and provides primitive reads and writes.

``KeySpace`` holds the replicated state of the key-value store. The range, txn, compaction and
hashing modules operate on it, and ``Store`` is its external interface. A write updates the row in
the backend, the index, the lessor and the list of changes for watchers. The write methods never
reject a request, because the caller has already checked it.

Invariants:

* For every revision (main, sub) in the index, current or older, the key bucket has a row.
* ``lease_of[key]`` is the lease of the key's current value. Keys without a lease are absent.
* ``revision`` is the newest completed revision. Writes in progress use main = revision + 1.
* Compaction removes only data that no read at ``compact_revision`` or at a revision in ``pins``
  needs. A read that spans several event-loop iterations adds its revision to ``pins``. It therefore
  finds every key's index record and row at that revision, regardless of later writes and
  compactions.

The callers advance ``revision``, check requests and implement transactions.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from petcd.buckets import Buckets
from petcd.mvcc.hidden_rows import HiddenRows
from petcd.mvcc.index import Entry, KeyIndex
from petcd.mvcc.lease_book import LeaseBook
from petcd.mvcc.revision import (
    DELETE,
    KEY_BUCKET,
    PUT,
    SUB_ZERO,
    TOMBSTONE,
    Change,
    mod_revision_field,
    row_key,
    tombstone_value,
)
from petcd.wire.hot_puts import PairEncoder

_pack_row: Final = Struct(">Q9s").pack


class Counts:
    """Operation counters since the process started, for the metrics.

    ``puts`` and ``deletes`` include operations inside transactions. ``ranges`` counts only ranges
    inside transactions. ``txns`` counts transactions with more than one operation. ``put_bytes`` is
    the total size of the keys and values put.
    """

    __slots__ = ("deletes", "put_bytes", "puts", "ranges", "txns")

    def __init__(self) -> None:
        self.puts = 0
        self.put_bytes = 0
        self.deletes = 0
        self.ranges = 0
        self.txns = 0


class KeySpace:
    """The state of the key-value store: index, rows, lease attachments and pending changes."""

    __slots__ = (
        "_encoder",
        "backend",
        "changes",
        "compact_revision",
        "counts",
        "hidden",
        "index",
        "lease_of",
        "leases",
        "pins",
        "revision",
    )

    def __init__(self, backend: Buckets, leases: LeaseBook) -> None:
        self.backend = backend
        self.leases = leases
        self.index = KeyIndex()
        self.hidden = HiddenRows()
        self.revision = 1  # the revision of an empty store
        # -1 until the first compaction. Clients see this value in HashKV responses.
        self.compact_revision = -1
        self.lease_of: dict[bytes, int] = {}
        self.changes: list[Change] = []
        self.pins: list[int] = []
        self.counts = Counts()
        self._encoder = PairEncoder()

    # ------------------------------------------------------------ writing

    def put(self, key: bytes, value: bytes, lease: int, main: int, sub: int) -> None:
        """Put a key at (main, sub). ``lease`` is an existing lease, or 0 for none."""
        index = self.index
        counts = self.counts
        counts.puts += 1
        counts.put_bytes += len(key) + len(value)
        entry = index.live.get(key)
        prev: tuple[int, int] | None
        if entry is None:
            kv = self._encoder.encode(key, main, main, 1, value, lease)
            index.add(key, main, sub)
            prev = None
        else:
            create, version, prev_main, prev_sub, key = entry
            version += 1
            kv = self._encoder.encode(key, create, main, version, value, lease)
            index.supersede(entry, main)
            index.live[key] = (create, version, main, sub, key)
            prev = (prev_main, prev_sub) if prev_main < main else index.at(key, main - 1)
        row = _pack_row(main, SUB_ZERO) if sub == 0 else row_key(main, sub)
        self.backend.put(KEY_BUCKET, row, kv)
        if lease or self.lease_of:
            self._move_to_lease(key, lease)
        if self.hidden.revisions:
            self.hidden.written(key, main)
        self.changes.append(Change(main, sub, PUT, key, kv, prev))

    def delete(self, keys: list[bytes], main: int, sub: int) -> None:
        """Delete existing keys, which must be given in ascending order, at the revision ``main``.

        The deletes get consecutive sub revisions, starting at ``sub``.
        """
        index = self.index
        put_row = self.backend.put
        changes = self.changes
        row_start, mod_revision = main.to_bytes(8, "big") + b"_", mod_revision_field(main)
        for key in keys:
            entry: Entry = index.live[key]
            index.add_tombstone(entry, main, sub)
            tombstone = tombstone_value(key)
            put_row(KEY_BUCKET, row_start + sub.to_bytes(8, "big") + TOMBSTONE, tombstone)
            if self.lease_of:
                self._move_to_lease(key, 0)
            if self.hidden.revisions:
                self.hidden.deleted(key, main)
            prev_main = entry[2]
            prev = (prev_main, entry[3]) if prev_main < main else index.at(key, main - 1)
            changes.append(Change(main, sub, DELETE, key, tombstone + mod_revision, prev))
            sub += 1
        index.move_to_dead(keys)

    def _move_to_lease(self, key: bytes, lease: int) -> None:
        """Detach the key from its old lease and attach it to ``lease`` (0 for none)."""
        old = self.lease_of.pop(key, 0)
        book = self.leases
        if old and book.exists(old):
            book.detach(old, key)
        if lease:
            self.lease_of[key] = lease
            book.attach(lease, key)

    # ------------------------------------------------------------ reading

    def row(self, main: int, sub: int) -> bytes:
        """Return the encoded KeyValue stored at (main, sub), which must be in the index."""
        kv = self.backend.get(KEY_BUCKET, row_key(main, sub))
        assert kv is not None, f"no row for revision {main}.{sub} of the index"
        return kv

    def current(self, key: bytes) -> bytes | None:
        """Return the key's current encoded KeyValue, or None. A transaction sees its own writes."""
        entry = self.index.live.get(key)
        return None if entry is None else self.row(entry[2], entry[3])

    def shown(self, keys: list[bytes]) -> list[bytes]:
        """Return the given live keys, except those whose value is hidden from v3 clients."""
        hidden = self.hidden
        return [k for k in keys if not hidden.has_live(k)] if hidden.revisions else keys

    def pin(self, revision: int) -> None:
        """Keep ``revision`` readable until ``unpin``. It must not be below ``compact_revision``."""
        self.pins.append(revision)

    def unpin(self, revision: int) -> None:
        """Release a revision that ``pin`` protected from compaction."""
        self.pins.remove(revision)

    def trim_revision(self) -> int:
        """Return the highest revision up to which compaction may delete old versions now.

        This is the compact revision, or the revision of a read in progress if that is lower.
        """
        return min([self.compact_revision, *self.pins])
