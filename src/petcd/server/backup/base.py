"""Writes the member's state at the beginning of a stream, or at a periodic snapshot.

If the store still has every revision since the end of the backup, one segment fills the gap. That
segment has the exact keys of each revision. The store has no history of leases and users, so the
segment only has their state at its end. Otherwise a snapshot starts a new restorable range.

The functions block, and raise OSError, BackendCorrupt and ViewClosed.
"""

from collections.abc import Callable, Iterator

from petcd.base.buckets import Row
from petcd.core.cluster.membership import CLUSTER, CLUSTER_VERSION_KEY
from petcd.core.member.v2.notes import BUCKET as V2_BUCKET
from petcd.core.mvcc import authors
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, main_bound
from petcd.server.backup.batches import Base
from petcd.server.backup.continuity import sample_of
from petcd.server.backup.timing import gap_mark
from petcd.storage.backend import BUCKETS
from petcd.storage.backup.records import Change, Mark, clear, compaction
from petcd.storage.backup.writing import FileWriter, SegmentWriter, TimelineWriter
from petcd.storage.journal import STATE_BUCKETS

_LEASE_BUCKET = b"lease"

# Called with the size that the file will have after the next chunk of rows. It may raise OSError.
Check = Callable[[int], None]


def can_fill(end: Mark, base: Base) -> bool:
    """Return whether no compaction has removed a revision after `end`."""
    return base.compact_revision <= end.revision + 1


def write_snapshot(writer: TimelineWriter, base: Base, mark: Mark, check: Check) -> str:
    """Write a full snapshot, and return its path."""
    file = writer.snapshot(sample_of(base, mark.revision).tail(mark.auth))
    try:
        file.add_buckets((name, _chunks(file, base, name, b"", check)) for name in sorted(BUCKETS))
        base.view.close()
        file.mark(mark)
        return file.finish()
    finally:
        file.abort()


def fill_gap(writer: TimelineWriter, base: Base, end: Mark, auth: int, check: Check) -> str:
    """Write the segment from `end` to `base`, and return its path. Requires `can_fill`."""
    file = writer.segment(end.position, fills_gap=True)
    try:
        for rows in _chunks(file, base, KEY_BUCKET, main_bound(end.revision + 1), check):
            file.add_rows(rows)
        _add_other_buckets(file, base, end.revision + 1, check)
        base.view.close()
        file.mark(gap_mark(end, base)._replace(auth=auth))
        return file.finish()
    finally:
        file.abort()


def _add_other_buckets(file: SegmentWriter, base: Base, first: int, check: Check) -> None:
    last = base.moment.revision

    def add_bucket(revision: int, bucket: bytes) -> None:
        for rows in _chunks(file, base, bucket, b"", check):
            file.add_changes([Change(revision, bucket, key, value) for key, value in rows])

    if first < last:  # The keys of the revisions inside the gap need their leases.
        add_bucket(first, _LEASE_BUCKET)
    for rows in _chunks(file, base, V2_BUCKET, main_bound(first), check):
        file.add_changes([Change(int.from_bytes(key), V2_BUCKET, key, note) for key, note in rows])
    for rows in _chunks(file, base, META_BUCKET, authors.block_key(first), check):
        blocks = [row for row in rows if authors.is_block(META_BUCKET, row[0])]
        if blocks:
            file.add_changes([Change(last, META_BUCKET, key, runs) for key, runs in blocks])
    for bucket in STATE_BUCKETS:
        file.add_changes([clear(last, bucket)])
        add_bucket(last, bucket)
    if version := base.view.get(CLUSTER, CLUSTER_VERSION_KEY):
        file.add_changes([Change(last, CLUSTER, CLUSTER_VERSION_KEY, version)])
    if base.compact_revision > 0:
        file.add_changes([compaction(last, base.compact_revision)])


def _chunks(
    file: FileWriter, base: Base, bucket: bytes, start: bytes, check: Check
) -> Iterator[list[Row]]:
    for rows in base.view.scan_chunks(bucket, start, None):
        check(file.size + sum([len(key) + len(value) for key, value in rows]))
        yield rows
