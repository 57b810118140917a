"""An in-memory backend with the same contract as the LMDB backend, for simulation and tests.

Committed rows live in a separate ``MemoryStore``. To simulate a crash, discard the backend and
create a new one on the same store.
"""

from __future__ import annotations

from collections.abc import Iterator

from sortedcontainers import SortedDict

from petcd.base.buckets import CHUNK_ROWS, Row
from petcd.base.slices import take_slice
from petcd.storage.backend import BUCKETS, Batch
from petcd.storage.errors import BackendBusy
from petcd.storage.overlay import ROW_BYTES, RowSlice, written_rows
from petcd.storage.pending_writes import PendingWrites, flatten


class MemoryStore:
    """The simulated disk: the committed rows of each bucket and their estimated size."""

    __slots__ = ("buckets", "commits", "row_bytes", "staged")

    def __init__(self) -> None:
        self.buckets: dict[bytes, SortedDict] = {name: SortedDict() for name in BUCKETS}
        self.commits = 0
        self.row_bytes = 0
        self.staged: MemoryStore | None = None  # A snapshot that is waiting to be installed.

    def apply(self, batch: Batch) -> None:
        """Apply all writes of a batch."""
        for bucket, overlay in batch.overlays.items():
            rows = self.buckets[bucket]
            for key in overlay.deletes:
                self._forget(rows.pop(key, None))
            for key, value in flatten(written_rows(overlay, CHUNK_ROWS)):
                self._forget(rows.get(key))
                rows[key] = value
                self.row_bytes += len(value) + ROW_BYTES
        self.commits += 1

    def _forget(self, value: bytes | None) -> None:
        if value is not None:
            self.row_bytes -= len(value) + ROW_BYTES

    def rows(self, bucket: bytes, start: bytes, end: bytes | None, limit: int) -> RowSlice:
        """Return up to `limit` rows with ``start <= key < end``, and the `start` for the next call.

        The second result is None if the end of the range was reached.
        """
        rows = self.buckets[bucket]
        keys = rows.irange(start, end, (True, False))
        found, is_full = take_slice(((key, rows[key]) for key in keys), limit)
        return found, found[-1][0] + b"\0" if is_full else None


class MemoryView:
    """A ``backend.View`` that holds a copy of the committed rows."""

    __slots__ = ("_store",)

    def __init__(self, store: MemoryStore) -> None:
        self._store = MemoryStore()
        self._store.buckets = {name: rows.copy() for name, rows in store.buckets.items()}

    def scan(self, bucket: bytes, start: bytes, end: bytes | None) -> Iterator[Row]:
        """Yield the rows with ``start <= key < end``, in key order."""
        return flatten(self.scan_chunks(bucket, start, end))

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """Yield the rows with ``start <= key < end``, in chunks of up to `rows` rows."""
        follows: bytes | None = start
        while follows is not None:
            chunk, follows = self._store.rows(bucket, follows, end, rows)
            if chunk:
                yield chunk

    def close(self) -> None:
        """Do nothing, since the view holds no resources."""


class MemoryBackend(PendingWrites):
    """An in-memory implementation of ``backend.Backend``. It keeps its committed rows in `store`,
    or in a new ``MemoryStore`` if `store` is omitted."""

    __slots__ = ("store",)

    def __init__(self, store: MemoryStore | None = None) -> None:
        super().__init__()
        self.store = MemoryStore() if store is None else store

    def write_commit(self, batch: Batch) -> None:
        """Apply the batch to the store."""
        self.store.apply(batch)
        batch.written = True

    def size(self) -> int:
        """Return the estimated size of the committed rows in bytes."""
        return self.store.row_bytes

    def size_in_use(self) -> int:
        """Return the estimated size of the committed rows and the pending writes."""
        return self.size() + self.pending_bytes()

    def snapshot_view(self) -> MemoryView:
        """Return a copy of the committed rows."""
        return MemoryView(self.store)

    def begin_defragment(self) -> None:
        """Suspend commits, as a real defragmentation does. Raises BackendBusy."""
        if self._batch is not None or self._held:
            raise BackendBusy("a commit or a defragmentation is in progress")
        self._held = True

    def write_defragment(self) -> None:
        """Do nothing, since memory has no free pages to reclaim."""

    def end_defragment(self) -> None:
        """Resume commits."""
        self._held = False

    def cancel_defragment(self) -> None:
        """Resume commits."""
        self._held = False

    def close(self) -> None:
        """Discard the pending writes."""
        self.drop_pending()

    def stored_get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the committed value of a key, or None."""
        value: bytes | None = self.store.buckets[bucket].get(key)
        return value

    def stored_rows(self, bucket: bytes, start: bytes, end: bytes | None, limit: int) -> RowSlice:
        """Return up to `limit` committed rows of a range."""
        return self.store.rows(bucket, start, end, limit)
