"""Measures a member's store by reading every row of the key bucket, in short steps.

Nothing is counted while writes are applied, so usage figures cost neither CPU time per write nor
memory per key, and no compaction, restart or snapshot can make them drift.

A scan describes the store at the revision at which the scan began. A row is live if it holds its
key's value at that revision, and is history otherwise. A row's size is the length of its row key
and of its encoded KeyValue.

The revisions are read in interleaved segments. At any moment, the segments that have been read
are spread evenly over all revisions, so an unfinished scan gives an estimate.
"""

from collections.abc import Callable, Generator, Iterator
from operator import itemgetter
from typing import Final

from petcd.api.usage.tally import Tally
from petcd.base import steps
from petcd.base.buckets import Buckets, Row
from petcd.core.mvcc.revision import KEY_BUCKET, ROW_BYTES, main_bound, unpack_row
from petcd.core.mvcc.store import Store
from petcd.wire.fast.hot import decode_kv_key_meta
from petcd.wire.usage import Stored, UsageRequest, UsageResponse

# More segments give a better estimate, but each costs a database seek. A store has about one
# segment per `SEGMENT_KEYS` keys, and between 2**9 and 2**14 segments.
SEGMENT_KEYS: Final = 256
# A store within both limits takes so little CPU time to read that it is never estimated.
SMALL_ROWS: Final = 25_000
SMALL_BYTES: Final = 64_000_000


def _read(
    backend: Buckets, revision: int, compact_revision: int, segment_bits: int
) -> Iterator[tuple[int, list[Row]]]:
    """Yield all rows in chunks, each with the number of segments that are complete before it.

    Compacted revisions have fewer rows, so they get their own segments.
    """
    end = revision + 1
    first = end
    for row, _ in backend.scan(KEY_BUCKET, b"", main_bound(end), 1):
        first = unpack_row(row)[0]
    middle = min(max(first, compact_revision), end)
    segments = 1 << segment_bits
    for count in range(segments):
        segment = int(format(count, f"0{segment_bits}b")[::-1], 2)
        for low, size in ((first, middle - first), (middle, end - middle)):
            start = main_bound(low + size * segment // segments)
            stop = main_bound(low + size * (segment + 1) // segments)
            if start < stop:
                for rows in backend.scan_chunks(KEY_BUCKET, start, stop, steps.STEP_ROWS):
                    yield count, rows
        if count % steps.STEP_ROWS == steps.STEP_ROWS - 1 or count == segments - 1:
            yield count + 1, []  # ends the step, however many segments are empty


class RowScan:
    """One scan. Rows after the revision `recent_after` count as recent writes.

    If `may_read` is given, the scan skips the keys for which that function returns False.
    """

    def __init__(
        self,
        store: Store,
        backend: Buckets,
        request: UsageRequest,
        *,
        recent_after: int,
        may_read: Callable[[bytes], bool] | None,
    ) -> None:
        self.revision = store.revision
        self.compact_revision = store.compact_revision
        self.is_finished = False
        self._store = store
        self._tally = Tally(request)
        self._recent_after = recent_after
        self._may_read = may_read
        self._segment_bits = min(max((len(store) // SEGMENT_KEYS).bit_length(), 9), 14)
        self._segments = 1 << self._segment_bits
        self._segments_done = 0
        self._rows_read = 0
        self._bytes_read = 0
        self._is_compacting = store.compacting
        self._chunks = _read(backend, self.revision, self.compact_revision, self._segment_bits)

    @property
    def is_small(self) -> bool:
        """Whether the rows that were read so far fit into a small store."""
        return self._rows_read <= SMALL_ROWS and self._bytes_read <= SMALL_BYTES

    def step(self) -> bool:
        """Count up to `STEP_ROWS` rows. Return whether rows remain."""
        if not self.is_finished:
            if self._store.compact_revision != self.compact_revision:
                self._is_compacting = True
            chunk = next(self._chunks, None)
            if chunk is None:
                assert self._segments_done == self._segments, "an earlier step of the scan failed"
                self.is_finished = True
            else:
                self._segments_done, rows = chunk
                self._count(rows)
        return not self.is_finished

    def _count(self, rows: list[Row]) -> None:
        store, tally, may_read = self._store, self._tally, self._may_read
        prefix = tally.prefix
        self._rows_read += len(rows)
        self._bytes_read += sum(map(len, map(itemgetter(1), rows)))
        for row, kv in rows:
            if not kv:  # the placeholder that `snapshot restore --bump-revision` writes
                continue
            key = kv[2 : 2 + kv[1]] if kv[1] < 128 else decode_kv_key_meta(kv)[0]
            if not key.startswith(prefix) or (may_read is not None and not may_read(key)):
                continue
            position: tuple[int, int] = unpack_row(row)
            found = store.row_of(key, self.revision)
            is_live = found is not None and found[0] == position[0] and found[1] == position[1]
            tally.add(key, len(row) + len(kv), is_live, position[0] > self._recent_after)

    def response_steps(self, limit: int) -> Generator[None, None, UsageResponse]:
        """Return the figures so far, extrapolated if the scan is not finished."""
        segments = self._segments
        done = segments if self.is_finished else min(max(self._segments_done, 1), segments - 1)
        response = self._tally.response(limit, segments / done)
        response.scanned_percent = max(1, 100 * done // segments)
        response.is_compacting = self._is_compacting
        for stored in response.largest_keys + response.history_keys + response.rewritten_keys:
            yield
            if not stored.is_cut:
                self._add_current_value(stored)
        return response

    def _add_current_value(self, stored: Stored) -> None:
        found = self._store.row_of(stored.name, self.revision)
        kv = None if found is None else self._store.kv_at(found[0], found[1])
        if found is not None and kv is not None:
            stored.keys, stored.live_bytes = 1, ROW_BYTES + len(kv)
            if found[0] > self._recent_after:
                stored.writes += 1
                stored.written_bytes += stored.live_bytes
