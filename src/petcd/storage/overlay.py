"""The uncommitted writes of one bucket, and how they are merged with the stored rows.

An overlay holds the latest value of each key that was put, and the set of deleted keys. A key that
appears both as put and as deleted was put after it was deleted, so deletes are always applied
before puts. Keys that arrive in ascending order (revisions) stay sorted at no cost. Other keys are
sorted on demand. The rows of a large delete are held in compact runs (`RowRun`) instead. A run's
rows are new, so a delete of one of their keys is always later than the run.

``merge`` applies overlays to one chunk of stored rows. It reads a limited number of rows from the
storage and from each overlay, so memory use is bounded by the chunk size. A source that reaches the
limit may have unread keys. To skip none of them, the merged chunk ends before the lowest unread key
of any source, and the next chunk starts at that key.
"""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import islice
from typing import Final

from petcd.base import steps
from petcd.base.buckets import RowRun
from petcd.base.steps import take_rows

Row = tuple[bytes, bytes]
# One step of a range scan: (rows read, key at which the next step starts). The key is None if the
# scan has reached the end of the range.
RowBatch = tuple[list[Row], bytes | None]

# Estimated bytes of file space per row in addition to its value: a 17-byte revision key, LMDB's
# per-row header and offset, and a share of the unused space in pages.
ROW_BYTES: Final = 40


class Overlay:
    """The uncommitted puts and deletes of one bucket. `row_bytes` estimates how many bytes the puts
    will occupy in the database file."""

    __slots__ = ("_keys", "_run_lasts", "deletes", "last", "ordered", "puts", "row_bytes", "runs")

    def __init__(self) -> None:
        self.puts: dict[bytes, bytes] = {}
        self.deletes: dict[bytes, None] = {}
        self.last = b""  # No key in `puts` is greater than this key.
        self.ordered = True  # Whether `puts` is in key order.
        self.row_bytes = 0
        # The keys of `puts`, sorted. Recently added keys may be missing until `sorted_keys` is
        # called.
        self._keys: list[bytes] = []
        self.runs: list[RowRun] = []  # in key order
        self._run_lasts: list[bytes] = []  # the last key of each run

    def add_run(self, run: RowRun) -> None:
        """Add rows whose keys are above all keys of the bucket."""
        first, last = run.bounds()
        assert first > self.last, (first, self.last)
        self.runs.append(run)
        self._run_lasts.append(last)
        self.last = last

    def get_from_runs(self, key: bytes) -> bytes | None:
        """Return the value that a run holds for `key`, or None. Deletes are ignored."""
        n = bisect_left(self._run_lasts, key)
        if n == len(self.runs) or key < self.runs[n].bounds()[0]:
            return None
        return dict(self.runs[n].rows()).get(key)

    def without_written(self, keys: list[bytes]) -> list[bytes]:
        """Return the `keys` that this overlay neither puts nor deletes."""
        puts, deletes = self.puts, self.deletes
        rest = [key for key in keys if key not in puts and key not in deletes]
        if not self.runs:
            return rest
        first = self.runs[0].bounds()[0]
        return [key for key in rest if key < first or self.get_from_runs(key) is None]

    def put_below(self, key: bytes) -> None:
        """Prepare for a put of a `key` that is not greater than `self.last`.

        If the key is new, `puts` is no longer in key order, so it is marked as needing a sort.
        """
        if key not in self.puts:
            self.ordered = False
            self._keys.clear()

    def delete(self, key: bytes) -> None:
        """Delete a key from this overlay, and hide it in older overlays and stored rows."""
        if self.puts.pop(key, None) is not None:
            self._keys.clear()
        self.deletes[key] = None

    def sorted_keys(self) -> list[bytes]:
        """Return the sorted keys of `puts`. The list is valid until the next write."""
        keys, puts = self._keys, self.puts
        if len(keys) != len(puts):
            if self.ordered:
                keys.extend(islice(puts, len(keys), None))
            else:
                keys[:] = sorted(puts)
        return keys

    def rows(self, start: bytes, end: bytes | None, limit: int) -> RowBatch:
        """Return up to `limit` written rows with ``start <= key < end``, in key order."""
        n = bisect_left(self._run_lasts, start)
        if n == len(self.runs):
            return self._put_rows(start, end, limit)
        first, last = self.runs[n].bounds()
        if end is not None and end <= first:
            return self._put_rows(start, end, limit)
        if start < first:
            rows, follows = self._put_rows(start, first, limit)
            if rows:
                return rows, follows or first
        rows = self.runs[n].rows()
        if start > first or self.deletes or (end is not None and end <= last):
            stop = last + b"\0" if end is None else end
            rows = [row for row in rows if start <= row[0] < stop and row[0] not in self.deletes]
        return (rows, last + b"\0") if len(rows) <= limit else (rows[:limit], rows[limit][0])

    def _put_rows(self, start: bytes, end: bytes | None, limit: int) -> RowBatch:
        if not self.puts or start > self.last:
            return [], None
        keys, puts = self.sorted_keys(), self.puts
        first = bisect_left(keys, start)
        last = len(keys) if end is None else bisect_left(keys, end, first)
        rows = [(key, puts[key]) for key in keys[first : min(last, first + limit)]]
        if self.row_bytes > steps.STEP_BYTES:
            rows, _ = take_rows(iter(rows), limit)
        return rows, keys[first + len(rows)] if first + len(rows) < last else None


def written_rows(overlay: Overlay, limit: int) -> Iterator[list[Row]]:
    """Yield all rows that `overlay` writes, in key order, up to `limit` rows at a time."""
    follows: bytes | None = b""
    while follows is not None:
        rows, follows = overlay.rows(follows, None, limit)
        if rows:
            yield rows


def merge(
    stored: RowBatch, overlays: list[Overlay], start: bytes, end: bytes | None, limit: int
) -> RowBatch:
    """Return a chunk of stored rows with the pending writes in `overlays` applied to it.

    `stored` is the chunk, which was read starting at the key `start`. `overlays` must be ordered
    oldest first.
    """
    if not overlays:
        return stored
    sources = [stored] + [overlay.rows(start, end, limit) for overlay in overlays]
    follows = min([after for _, after in sources if after is not None], default=None)
    merged = dict(stored[0])
    for overlay, (rows, _) in zip(overlays, sources[1:], strict=True):
        for key in overlay.deletes.keys() & merged.keys():
            del merged[key]
        merged.update(rows)
    return sorted(row for row in merged.items() if follows is None or row[0] < follows), follows
