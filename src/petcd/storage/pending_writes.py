"""The write buffer that all backends share: pending writes layered over the stored rows.

Subclasses implement the storage: the ``stored_`` methods, ``write_commit`` and the size
methods. Writes go to one in-memory overlay per bucket. During a commit, reads check those overlays,
then the batch being committed, then the stored rows. The ``backend`` module defines the contract.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from petcd.base import steps
from petcd.base.buckets import CHUNK_ROWS, Row, RowRun
from petcd.storage.backend import BUCKETS, KEY, SETTINGS, Batch
from petcd.storage.checksums import Verifier
from petcd.storage.data_size import counted_bytes
from petcd.storage.disk_space import NO_LIMIT
from petcd.storage.journal import Journal
from petcd.storage.overlay import ROW_BYTES, Overlay, RowBatch, merge

# A scan reads rows in chunks. Most scans need few rows, so the first chunk has only this many rows,
# and later chunks are larger.
_FIRST_ROWS: Final = 64
# A deleted row can make LMDB copy a page of rows and a page of the manifest. The old pages become
# free two commits later, so the space must hold the copies of three commits. A fourth is to spare.
_DELETE_BYTES: Final = 4 * 2 * 4096
_DELETES_MIN: Final = 8
_DELETES_MAX: Final = 200_000  # bounds the memory of a commit


def flatten(chunks: Iterator[list[Row]]) -> Iterator[Row]:
    """Yield the rows of `chunks` one at a time."""
    for chunk in chunks:
        yield from chunk


class PendingWrites:
    """The base class of the backends. It buffers writes in memory until they are committed, and
    serves reads from that buffer and the stored rows. It also implements `begin_commit` and
    `end_commit`."""

    __slots__ = (
        "_active", "_active_bytes", "_active_data_bytes", "_batch", "_batch_bytes",
        "_batch_data_bytes", "_held", "is_entry_open", "journal", "pending", "verifier",
    )  # fmt: skip

    def __init__(self, verifier: Verifier) -> None:
        self.verifier = verifier
        self._active = {name: Overlay() for name in BUCKETS}
        # The batch being committed, from `begin_commit` to `end_commit`.
        self._batch: Batch | None = None
        # The estimated file space needed by the puts in `_active` and by the puts in `_batch`.
        self._active_bytes = self._batch_bytes = 0
        # What the same puts add to the size of the data, if they replace no rows.
        self._active_data_bytes = self._batch_data_bytes = 0
        self._held = False  # Whether commits are suspended.
        self.is_entry_open = False
        self.journal: Journal | None = None
        self.pending = 0

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the value of a key, including pending writes, or None."""
        overlay = self._active[bucket]
        value = overlay.puts.get(key)
        if value is not None:
            return value
        if overlay.deletes and key in overlay.deletes:
            return None
        if overlay.runs and (value := overlay.get_from_runs(key)) is not None:
            return value
        batch = self._batch
        if batch is not None:
            below = batch.overlays.get(bucket)
            if below is not None:
                value = below.puts.get(key)
                if value is not None:
                    return value
                if key in below.deletes:
                    return None
                if below.runs and (value := below.get_from_runs(key)) is not None:
                    return value
        return self.stored_get(bucket, key)

    def get_many(self, bucket: bytes, keys: list[bytes]) -> list[bytes]:
        """Return the values of immutable rows that must exist, until `STEP_BYTES` are read."""
        overlays = self._overlays(bucket)
        unbuffered = keys
        for overlay in overlays:
            unbuffered = overlay.without_written(unbuffered)
        stored = self.stored_many(bucket, unbuffered)
        if len(unbuffered) == len(keys):
            return stored
        values: list[bytes] = []
        left, n = steps.STEP_BYTES, 0
        for key in keys:
            if n < len(stored) and key is unbuffered[n]:
                value: bytes | None = stored[n]
                n += 1
            else:
                value = self.get(bucket, key)
            assert value is not None, f"no row {key!r}"
            values.append(value)
            left -= len(value)
            if left <= 0:
                break
        return values

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Buffer a put. The overlay update is inlined because this is the hot path."""
        overlay = self._active[bucket]
        if key > overlay.last:
            overlay.last = key
        else:
            overlay.put_below(key)
        overlay.puts[key] = value
        size = len(value) + ROW_BYTES
        overlay.row_bytes += size
        self._active_bytes += size
        self._active_data_bytes += counted_bytes(bucket, len(key), len(value))
        self.pending += 1
        if self.journal is not None:
            self.journal.put(bucket, key, value)

    def put_run(self, bucket: bytes, run: RowRun) -> None:
        """Buffer tombstones whose keys are above all keys of the bucket, without building them."""
        self._active[bucket].add_run(run)
        self._active_bytes += run.value_bytes() + ROW_BYTES * len(run)
        self.pending += len(run)
        if self.journal is not None:
            self.journal.put_run(run)

    def set_entry_open(self, is_open: bool) -> None:
        """Report whether a Raft entry is partly applied. No commit may begin meanwhile."""
        self.is_entry_open = is_open

    def delete(self, bucket: bytes, key: bytes) -> None:
        """Buffer a delete."""
        self._active[bucket].delete(key)
        self.pending += 1
        if self.journal is not None:
            self.journal.delete(bucket, key)

    def deletes_left(self) -> int:
        """Return how many more old rows a compaction may delete before the next commit begins.

        A failed commit cannot be split, so each commit must fit even if the disk is full by then.
        Without a reserve, as in an offline command that commits only once, there is no limit.
        """
        unused_bytes = self.unused_bytes()
        if unused_bytes == NO_LIMIT:
            return NO_LIMIT
        unused_bytes -= 2 * self.pending_bytes()  # Pages can be half empty.
        rows = min(max(unused_bytes // _DELETE_BYTES, _DELETES_MIN), _DELETES_MAX)
        return rows - len(self._active[KEY].deletes)

    def unused_bytes(self) -> int:
        """Return the space that commits have on a full disk, or NO_LIMIT without a reserve."""
        return NO_LIMIT

    def scan(self, bucket: bytes, start: bytes, end: bytes | None, limit: int = 0) -> Iterator[Row]:
        """Yield the rows with ``start <= key < end`` in key order. A `limit` of 0 means all."""
        first = min(limit, CHUNK_ROWS) if limit else _FIRST_ROWS
        rows = flatten(self._chunks(bucket, start, end, first, CHUNK_ROWS))
        return islice(rows, limit) if limit else rows

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """Yield the rows with ``start <= key < end`` in chunks, including pending writes."""
        return self._chunks(bucket, start, end, rows, rows)

    def begin_commit(self) -> Batch | None:
        """Take the pending writes as a batch.

        Returns None if there are none, commits are suspended, or another commit is in progress.
        """
        assert not self.is_entry_open, "commit while a Raft entry is partly applied"
        if not self.pending or self._held or self._batch is not None:
            return None
        used = {
            name: overlay
            for name, overlay in self._active.items()
            if overlay.puts or overlay.deletes or overlay.runs
        }
        for name, overlay in used.items():
            # Sort the keys now. During the commit two threads share the overlay, so neither may
            # modify it.
            overlay.sorted_keys()
            self._active[name] = Overlay()
        self._batch = Batch(used, self.pending)
        self._batch_bytes, self._active_bytes = self._active_bytes, 0
        self._batch_data_bytes, self._active_data_bytes = self._active_data_bytes, 0
        self.pending = 0
        return self._batch

    def end_commit(self, batch: Batch) -> None:
        """Drop `batch` from memory after `write_commit` has written it.

        Later reads get the batch's rows from storage.
        """
        assert batch is self._batch and batch.written, "end_commit of a batch that is not written"
        self._batch = None

    def commit(self) -> None:
        """Begin, write and end a commit synchronously."""
        batch = self.begin_commit()
        if batch is not None:
            self.write_commit(batch)
            self.end_commit(batch)

    def pending_bytes(self) -> int:
        """Estimate the file space needed by pending writes, including a commit in progress."""
        return self._active_bytes + (0 if self._batch is None else self._batch_bytes)

    def pending_data_bytes(self) -> int:
        """Return the most that pending writes, including a commit in progress, add to the data."""
        return self._active_data_bytes + (0 if self._batch is None else self._batch_data_bytes)

    def has_urgent_writes(self) -> bool:
        """Whether pending writes change a bucket in `SETTINGS`, or compact the history."""
        for name in SETTINGS:
            overlay = self._active[name]
            if overlay.puts or overlay.deletes:
                return True
        return bool(self._active[KEY].deletes)

    def backlog_bytes(self) -> int:
        """Return how far new puts are ahead of the running commit, or 0 if no commit runs."""
        return 0 if self._batch is None else self._active_bytes - self._batch.progress_bytes // 2

    def drop_pending(self) -> None:
        """Discard all uncommitted writes."""
        self._active = {name: Overlay() for name in BUCKETS}
        self._batch = None
        self.is_entry_open = False
        self.pending = self._active_bytes = self._active_data_bytes = 0
        if self.journal is not None:
            self.journal.is_broken = True

    def write_commit(self, batch: Batch) -> None:
        """Store the batch atomically and set `batch.written`."""
        raise NotImplementedError

    def stored_get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the committed value of a key, or None."""
        raise NotImplementedError

    def stored_many(self, bucket: bytes, keys: list[bytes]) -> list[bytes]:
        """Return the committed values of rows that must exist, until `STEP_BYTES` are read."""
        raise NotImplementedError

    def stored_rows(self, bucket: bytes, start: bytes, end: bytes | None, limit: int) -> RowBatch:
        """Return up to `limit` committed rows with ``start <= key < end``."""
        raise NotImplementedError

    def _overlays(self, bucket: bytes) -> list[Overlay]:
        """Return the overlays that have writes to a bucket, oldest first."""
        overlays = []
        if self._batch is not None and bucket in self._batch.overlays:
            overlays.append(self._batch.overlays[bucket])
        active = self._active[bucket]
        if active.puts or active.deletes or active.runs:
            overlays.append(active)
        return overlays

    def _chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int, rows_max: int
    ) -> Iterator[list[Row]]:
        """Yield the rows of a range in chunks, with the pending writes applied to the stored rows.

        The first chunk reads up to `rows` rows, and later chunks grow up to `rows_max` rows.
        """
        follows: bytes | None = start
        while follows is not None and (end is None or follows < end):
            stored = self.stored_rows(bucket, follows, end, rows)
            chunk, follows = merge(stored, self._overlays(bucket), follows, end, rows)
            if chunk:
                yield chunk
            rows = min(rows * 4, rows_max)
