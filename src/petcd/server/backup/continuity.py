"""Checks that a member's history continues the history that a timeline already contains.

The timeline ID does not change when a data directory is copied back from a file system backup, or
when etcd restores the cluster. The member then gives old revisions to new writes. Such a history
belongs in a timeline of its own, and shows in three ways: the member's index and revision do not
fit the backup's last state, the backup's last row differs from the member's row, or the member is
up to date and still has not reached the backup's last state.
"""

import time
from bisect import bisect_left
from contextlib import closing

from petcd.base.buckets import Row
from petcd.core.mvcc.revision import KEY_BUCKET, parse_row_key
from petcd.server.backup.batches import Base, Batch
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import Mark, Rows


class Diverged(Exception):
    """The member's history is not the history in the timeline."""


class Continuity:
    """Compares one stream with `end`, the last restorable state of `timeline`.

    The constructor raises OSError, and BackupError if the end of the timeline is unreadable. The
    checks raise Diverged.
    """

    def __init__(self, timeline: Timeline, end: Mark, keys: Keys | None) -> None:
        self.end = end
        self._listed_ms = time.time_ns() // 1_000_000
        self._row = _last_row(timeline, end, keys)
        # The newest snapshot must be readable with the member's current keys too.
        with closing(read_records(timeline.path(timeline.snapshots[-1]), keys)) as records:
            next(records)

    def check_base(self, base: Base) -> None:
        """Check the state at which the stream begins."""
        self._check_order(base.moment.index, base.moment.revision)
        if self._row is not None and self._row_revision() <= base.moment.revision:
            stored = base.view.get(KEY_BUCKET, self._row[0])
            is_compacted = stored is None and self._row_revision() < base.compact_revision
            self._check_row(self._row[1] if is_compacted else stored)

    def check_batch(self, batch: Batch) -> None:
        """Check the next batch. No check is needed after a batch that goes beyond `end`."""
        moment = batch.moment
        self._check_order(moment.index, moment.revision)
        if moment.index < self.end.index and moment.current_ms > self._listed_ms:
            raise Diverged(f"the cluster is at revision {moment.revision}, before the backup's end")
        if self._row is not None and self._row_revision() <= moment.revision:
            self._check_row(_find(batch, self._row[0]))

    def _check_order(self, index: int, revision: int) -> None:
        end = self.end
        if (index >= end.index and revision < end.revision) or (
            index <= end.index and revision > end.revision
        ):
            raise Diverged(f"revision {revision} does not fit the backup's last state")

    def _row_revision(self) -> int:
        assert self._row is not None
        return parse_row_key(self._row[0])[0]

    def _check_row(self, value: bytes | None) -> None:
        assert self._row is not None
        if value != self._row[1]:
            raise Diverged(f"revision {self._row_revision()} differs from the backup")
        self._row = None


def _last_row(timeline: Timeline, end: Mark, keys: Keys | None) -> Row | None:
    """Return the last row of revision `end.revision`, or None if only a snapshot contains it."""
    for file in reversed(timeline.segments):
        if file.start.revision < file.end.revision == end.revision:
            row = None
            for record in read_records(timeline.path(file), keys):
                if isinstance(record, Rows) and record.rows:
                    row = record.rows[-1]
            return row
    return None


def _find(batch: Batch, row_key: bytes) -> bytes | None:
    for flat in batch.flat_rows():
        if flat and row_key <= flat[-2]:
            position = 2 * bisect_left(flat[::2], row_key)
            return flat[position + 1] if flat[position] == row_key else None
    return None
