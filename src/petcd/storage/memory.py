"""An in-memory backend with the same contract as the LMDB backend, for simulation and tests.

Committed rows live in a separate ``MemoryStore``. To simulate a crash, discard the backend and
create a new one on the same store.
"""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from sortedcontainers import SortedDict

from petcd.base.buckets import CHUNK_ROWS, Row
from petcd.base.steps import take_rows
from petcd.storage.backend import BUCKETS, Batch
from petcd.storage.checksums import CHECKSUM_BYTES, Verifier, seal
from petcd.storage.data_size import counted_bytes
from petcd.storage.disk_space import NO_LIMIT
from petcd.storage.errors import BackendBusy, DiskFull
from petcd.storage.overlay import RowBatch, written_rows
from petcd.storage.pending_writes import PendingWrites, flatten
from petcd.storage.reserve import Reserve

# The size of a store without data. Clients divide by the size, so it must not be 0.
EMPTY_BYTES: Final = 256


class MemoryStore:
    """The simulated disk: each bucket's sealed rows and manifest, and the size of the data.

    A simulation sets `is_low`, `fits_snapshot` and `unused_bytes`, at 0 of which commits fail.
    """

    __slots__ = (
        "buckets", "commits", "data_bytes", "fits_snapshot", "is_low", "manifests", "staged",
        "unused_bytes",
    )  # fmt: skip

    def __init__(self) -> None:
        self.buckets: dict[bytes, SortedDict] = {name: SortedDict() for name in BUCKETS}
        self.manifests: dict[bytes, SortedDict] = {name: SortedDict() for name in BUCKETS}
        self.commits = 0
        self.data_bytes = 0
        self.unused_bytes = NO_LIMIT
        self.is_low = False
        self.fits_snapshot = True
        self.staged: MemoryStore | None = None  # A snapshot that is waiting to be installed.

    def apply(self, batch: Batch) -> None:
        """Apply all writes of a batch."""
        for bucket, overlay in batch.overlays.items():
            rows, manifest = self.buckets[bucket], self.manifests[bucket]
            for key in overlay.deletes:
                self.data_bytes -= _counted(bucket, key, rows.pop(key, None))
                manifest.pop(key, None)
            for chunk in written_rows(overlay, CHUNK_ROWS):
                for key, value in seal(chunk)[0]:
                    self.data_bytes -= _counted(bucket, key, rows.get(key))
                    rows[key], manifest[key] = value, value[-CHECKSUM_BYTES:]
                    self.data_bytes += _counted(bucket, key, value)
        self.commits += 1


def _counted(bucket: bytes, key: bytes, sealed: bytes | None) -> int:
    return 0 if sealed is None else counted_bytes(bucket, len(key), len(sealed) - CHECKSUM_BYTES)


def _verified_rows(
    rows: SortedDict,
    manifest: SortedDict,
    verifier: Verifier,
    bucket: bytes,
    start: bytes,
    end: bytes | None,
    limit: int,
) -> RowBatch:
    """Return up to `limit` rows with ``start <= key < end``, and the `start` for the next call.

    The second result is None if the end of the range was reached.
    """
    sealed, is_full = take_rows(_rows_in(rows, start, end), limit)
    listed = islice(manifest.irange(start, end, (True, False)), len(sealed) + (not is_full))
    found = verifier.rows(bucket, sealed, [(key, manifest[key]) for key in listed])
    return found, found[-1][0] + b"\0" if is_full else None


def _rows_in(rows: SortedDict, start: bytes, end: bytes | None) -> Iterator[Row]:
    """Yield the rows of a range. mypyc would evaluate a generator expression for all of them."""
    for key in rows.irange(start, end, (True, False)):
        yield key, rows[key]


def _copy_of(rows: SortedDict) -> Iterator[Row]:
    """Return the current rows in any order. Two lists are far quicker to build than a dict."""
    return zip(list(dict.keys(rows)), list(dict.values(rows)), strict=True)


class MemoryView:
    """A ``backend.View`` that holds a copy of the committed rows.

    Many views read only one bucket, so the copy of a bucket is sorted when it is first scanned.
    """

    __slots__ = ("_copies", "_sorted", "_verifier")

    def __init__(self, store: MemoryStore, verifier: Verifier) -> None:
        self._verifier = verifier
        self._copies = {
            name: (_copy_of(rows), _copy_of(store.manifests[name]))
            for name, rows in store.buckets.items()
        }
        self._sorted: dict[bytes, list[SortedDict]] = {}

    def scan(self, bucket: bytes, start: bytes, end: bytes | None) -> Iterator[Row]:
        """Yield the rows with ``start <= key < end``, in key order."""
        return flatten(self.scan_chunks(bucket, start, end))

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """Yield the rows with ``start <= key < end``, in chunks of up to `rows` rows."""
        if bucket not in self._sorted:
            self._sorted[bucket] = [SortedDict(each) for each in self._copies[bucket]]
        sealed, manifest = self._sorted[bucket]
        follows: bytes | None = start
        while follows is not None:
            chunk, follows = _verified_rows(
                sealed, manifest, self._verifier, bucket, follows, end, rows
            )
            if chunk:
                yield chunk

    def close(self) -> None:
        """Do nothing, since the view holds no resources."""


class MemoryBackend(PendingWrites):
    """An in-memory implementation of ``backend.Backend``. It keeps its committed rows in `store`,
    or in a new ``MemoryStore`` if `store` is omitted."""

    __slots__ = ("reserve", "store")

    def __init__(self, store: MemoryStore | None = None) -> None:
        super().__init__(Verifier("memory"))
        self.store = MemoryStore() if store is None else store
        self.reserve = Reserve()

    def write_commit(self, batch: Batch) -> None:
        """Apply the batch to the store. Raises DiskFull."""
        if not self.store.unused_bytes:
            raise DiskFull("memory", "the simulated disk is full")
        self.store.apply(batch)
        self._batch_data_bytes = 0  # The store's size includes the batch now.
        batch.written = True

    def size(self) -> int:
        """Return the size of the committed data in bytes."""
        return EMPTY_BYTES + self.store.data_bytes

    def size_in_use(self) -> int:
        """Return the size of the committed data and the pending puts."""
        return self.size() + self.pending_data_bytes()

    def size_reusable(self) -> int:
        """Return 0, since memory has no free pages."""
        return 0

    def is_low(self) -> bool:
        """Return the state of the simulated disk."""
        return self.store.is_low

    def compaction_target(self, quota_bytes: int) -> int:
        """Return NO_LIMIT, since there is no disk."""
        return NO_LIMIT

    def working_bytes(self) -> int:
        """Return NO_LIMIT, since there is no disk."""
        return NO_LIMIT

    def unused_bytes(self) -> int:
        """Return the space of the simulated disk."""
        return self.store.unused_bytes

    def reserve_bytes(self, *, keys: int, key_bytes: int) -> int:
        """Return 0, since there is no disk."""
        return 0

    def keep_reserve(self, size_bytes: int, margin_bytes: int = 0) -> None:
        """Do nothing, since there is no disk."""

    def snapshot_view(self) -> MemoryView:
        """Return a copy of the committed rows."""
        return MemoryView(self.store, self.verifier)

    def begin_defragment(self) -> None:
        """Suspend commits, as a real defragmentation does. Raises BackendBusy."""
        if self._batch is not None or self._held:
            raise BackendBusy("a commit or a defragmentation is in progress")
        self._held = True

    def write_defragment(self, is_stopped: Callable[[], bool] = lambda: False) -> None:
        """Do nothing, since memory has no free pages to reclaim."""

    def move_defragmented(self) -> None:
        """Do nothing, since there is no copy."""

    def end_defragment(self) -> Callable[[], None]:
        """Resume commits."""
        self._held = False
        return lambda: None

    def cancel_defragment(self) -> None:
        """Resume commits."""
        self._held = False

    def close(self) -> None:
        """Discard the pending writes."""
        self.drop_pending()

    def stored_get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the committed value of a key, or None."""
        sealed, checksum = (
            self.store.buckets[bucket].get(key),
            self.store.manifests[bucket].get(key),
        )
        return self.verifier.lookup(bucket, key, sealed, checksum)

    def stored_many(self, bucket: bytes, keys: list[bytes]) -> list[bytes]:
        """Return the committed values of the first `keys`, which must exist."""
        rows, _ = take_rows(self._existing(bucket, keys), len(keys))
        return [value for _, value in rows]

    def _existing(self, bucket: bytes, keys: list[bytes]) -> Iterator[Row]:
        for key in keys:
            value = self.stored_get(bucket, key)
            if value is None:
                raise self.verifier.mismatch(bucket)
            yield key, value

    def stored_rows(self, bucket: bytes, start: bytes, end: bytes | None, limit: int) -> RowBatch:
        """Return up to `limit` committed rows of a range."""
        rows, manifest = self.store.buckets[bucket], self.store.manifests[bucket]
        return _verified_rows(rows, manifest, self.verifier, bucket, start, end, limit)
