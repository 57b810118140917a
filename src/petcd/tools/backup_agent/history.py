"""Decides whether a cluster continues the history that `petcd backup run` has stored.

A restored or re-created cluster can have the ID of the old cluster, and reuses its revision
numbers. Such a cluster is recognized because its revision or Raft index has gone back, or because
it does not have the last changes that were stored. For petcd, the timeline ID in a snapshot gives a
further check.

In the files of `backup run`, the index of a position is its revision plus the auth version of the
recorded users. The Raft index is stored as the row `consistent_index` of the `meta` bucket, which a
restore ignores.
"""

from dataclasses import dataclass, replace
from typing import Final

from petcd.base.buckets import Row
from petcd.client.errors import Compacted
from petcd.core.cluster.versions import STORAGE_VERSION_KEY
from petcd.core.member.meta import CONSISTENT_INDEX
from petcd.core.member.timeline import TIMELINE_KEY
from petcd.core.member.v2.notes import BUCKET as V2_BUCKET
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, parse_row_key
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import ORIGIN_KEY, Changes, Mark, Rows, Tail
from petcd.storage.backup.samples import REVISIONS, Sample
from petcd.tools.backup_agent.source import Source
from petcd.wire.fast.hot import kv_key
from petcd.wire.kv import KeyValue

_CLUSTER_BUCKET: Final = b"cluster"


@dataclass(slots=True)
class History:
    """What is known about the end of a stored history.

    Attributes:
        revision: The last revision.
        compact_revision: The revision of the last known compaction, or 0.
        raft_index: A Raft index that the cluster has reached.
        witnesses: The last rows of the key bucket, which the cluster must still agree with.
        origin: The row in which a restore has recorded the parent timeline, or empty.
        version: The storage version, which follows the cluster version. 3.5 stores none.
        timeline_id: petcd's timeline ID, or empty.
        has_hidden_rows: Whether the cluster has v2 data, some of which watches do not report.
    """

    revision: int = 1
    compact_revision: int = 0
    raft_index: int = 0
    witnesses: tuple[Row, ...] = ()
    origin: bytes = b""
    version: bytes = b"3.5.0"
    timeline_id: bytes = b""
    has_hidden_rows: bool = False

    def add(self, bucket: bytes, rows: list[Row]) -> None:
        """Take further rows of a snapshot or segment into account."""
        if bucket == KEY_BUCKET and rows:
            self.revision = max(self.revision, parse_row_key(rows[-1][0])[0])
            # A revision bump leaves a row without a key. A key that ends in "/" may be a v2
            # directory, which petcd hides from reads.
            found = [row for row in rows[-REVISIONS:] if kv_key(row[1])[-1:] not in (b"", b"/")]
            self.witnesses = (*self.witnesses, *found)[-REVISIONS:]
        elif bucket == META_BUCKET:
            values = dict(rows)
            compacted = int.from_bytes(values.get(SCHEDULED_COMPACT, b"")[:8], "big")
            self.compact_revision = max(self.compact_revision, compacted)
            self.revision = max(self.revision, compacted)
            self.version = values.get(STORAGE_VERSION_KEY, self.version)
            index = int.from_bytes(values.get(CONSISTENT_INDEX, b""), "big")
            self.raft_index = max(self.raft_index, index)
        elif bucket == _CLUSTER_BUCKET:
            values = dict(rows)
            self.timeline_id = values.get(TIMELINE_KEY, self.timeline_id)
            self.origin = values.get(ORIGIN_KEY, self.origin)
        elif bucket == V2_BUCKET and rows:
            self.has_hidden_rows = True

    def tail(self, auth: int) -> Tail:
        """Return the rows by which readers compare a snapshot of this history with segments."""
        sample = Sample(self.revision)
        if not self.has_hidden_rows:  # Hidden rows shift the sub revisions of a watch's rows.
            sample.add_rows(list(self.witnesses))
        return sample.tail(auth)


def exact_mark(revision: int, auth_version: int, time_ms: int, earliest_ms: int) -> Mark:
    """Return the mark of a state whose users are known to have `auth_version`."""
    return Mark(revision + auth_version, revision, time_ms, earliest_ms, auth_version + 1 << 32)


def auth_version_at(mark: Mark) -> int:
    """Return the auth version of the users that were recorded up to `mark`."""
    return mark.index - mark.revision


def read_history(timeline: Timeline, keys: Keys | None) -> list[tuple[History, Mark]]:
    """Return the points of `timeline` from which a backup can continue, the preferred point first.

    A snapshot can be ahead of the last segment. Continuing from that segment then also stores the
    revisions in between. Raises BackupError or OSError.
    """
    snapshot = timeline.snapshots[-1]
    at_snapshot = _read(timeline.path(snapshot), History(), keys)
    # A segment that ends where it starts holds only a hash.
    segments = [each for each in timeline.segments if each.end.index > each.start.index]
    if not segments:
        return [(at_snapshot, snapshot.end)]
    last = max(segments, key=lambda each: each.end)
    is_behind = last.end.index < snapshot.end.index
    at_segment = replace(at_snapshot, witnesses=() if is_behind else at_snapshot.witnesses)
    for each in segments:
        if each.end.revision > last.end.revision - REVISIONS:
            _read(timeline.path(each), at_segment, keys)
    at_segment.revision = last.end.revision
    points = [(at_segment, last.end), (at_snapshot, snapshot.end)]
    return points if is_behind else points[:1]


def _read(path: str, history: History, keys: Keys | None) -> History:
    for record in read_records(path, keys):
        if isinstance(record, Rows):
            history.add(record.bucket, record.rows)
        elif isinstance(record, Changes):
            for change in record.changes:
                history.add(change.bucket, [(change.key, change.value or b"")])
    return history


def divergence(source: Source, history: History) -> str:
    """Return why the cluster does not continue `history`, or an empty string if it seems to.

    Raises ClientError.
    """
    revision = source.header().revision
    if revision < history.revision:
        return f"the revision went back from {history.revision} to {revision}"
    index = source.raft_index()
    if index < history.raft_index:
        # After a failover between two requests, the index can be that of a lagging member. A member
        # that has just served a linearizable read does not lag.
        source.header()
        index = source.raft_index()
    if index < history.raft_index:
        return f"the Raft index went back from {history.raft_index} to {index}"
    if revision - history.revision > index and source.is_compacted(history.revision):
        return f"the revision was bumped from {history.revision} to {revision}"
    # A read shows only the last write of a key in each revision.
    rows = {(row[0][:8], kv_key(row[1])): row for row in history.witnesses}
    for row in sorted(rows.values(), reverse=True)[: 1 if history.has_hidden_rows else None]:
        if not _has_row(source, row):
            return f"revision {parse_row_key(row[0])[0]} differs from the backup"
    return ""


def _has_row(source: Source, row: Row) -> bool:
    """Return whether the cluster's keys are consistent with a row of the key bucket."""
    revision, _, is_tombstone = parse_row_key(row[0])
    stored = KeyValue.decode(row[1])
    try:
        found = source.get(stored.key, revision)
    except Compacted:
        found = source.get(stored.key, 0)
        if found is None or found.mod_revision > revision:
            return True  # Later changes have replaced the row.
    if is_tombstone:
        return found is None
    return found is not None and found.encode() == stored.encode()
