"""Appends the revisions from a watch to the segments of one timeline, for `petcd backup run`.

Invariant: between two calls, the open segment ends with a mark, so it can be finished at any time.
"""

from collections.abc import Callable
from itertools import groupby
from typing import Final

from petcd.client.errors import COMPACTED, Compacted
from petcd.core.lease.lessor import BUCKET as LEASE_BUCKET
from petcd.core.member.meta import CONSISTENT_INDEX
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.records import Change, Hash, Mark, compaction
from petcd.storage.backup.rotation import SegmentRotation
from petcd.storage.backup.space import BackupSpace
from petcd.storage.backup.writing import TimelineWriter
from petcd.tools.backup_agent.clock import Interval, RevisionClock
from petcd.tools.backup_agent.events import LeaseRows, Revision
from petcd.tools.backup_agent.history import History
from petcd.tools.backup_agent.source import Source
from petcd.wire.fast.hot import kv_key

PARENTS_MAX: Final = 500
"""The most keys that are checked for being v2 directories before a hash is recorded."""


class Recorder:
    """Continues `history`, which ends at the mark `start`, in the timeline of `writer`.

    `finished` is called with the path of each finished segment. Every method raises OSError if a
    write fails.
    """

    def __init__(
        self,
        source: Source,
        clock: RevisionClock,
        writer: TimelineWriter,
        *,
        space: BackupSpace,
        history: History,
        start: Mark,
        finished: Callable[[str], None],
    ) -> None:
        self.writer = writer
        self.space = space
        self.history = history
        # The time of `start` may come from a clock that was ahead.
        first = start._replace(time_ms=min(start.time_ms, now_ms()))
        self.segments = SegmentRotation(writer, first, finished=finished)
        self._source = source
        self._clock = clock
        self._leases = LeaseRows(source.granted_ttl)
        self._compaction_to_write = 0
        self._parents: set[bytes] = set()  # Possible v2 directories, to check before the next hash.
        clock.start_at(start.earliest_ms or start.time_ms)

    def append(self, revisions: list[Revision], raft_index: int) -> None:
        """Write revisions that have just arrived. The cluster has reached `raft_index`.

        Raises Compacted if a compaction has removed events, and ClientError if a request fails.
        """
        received_ms = now_ms()
        self.history.raft_index = max(self.history.raft_index, raft_index)
        timed = groupby(revisions, lambda each: self._clock.interval(each.number, received_ms))
        for interval, group in timed:
            self._write(list(group), interval)
            self.segments.finish_if_due()

    def confirm(self, revision: int, time_ms: int, *, is_last: bool = False) -> None:
        """Note that the cluster was at `revision` at `time_ms`."""
        if revision == self.history.revision and self.writer.run.began_ms <= time_ms <= now_ms():
            self.segments.confirm(time_ms, is_last=is_last)

    def add_hash(self, hash: Hash) -> None:
        """Record a hash that the cluster computed, and the compaction that the hash reveals.

        Raises ClientError.
        """
        if self.history.compact_revision < hash.compact_revision:
            self.history.compact_revision = self._compaction_to_write = hash.compact_revision
        # Without the hidden rows, the restored keys have another hash than the cluster's keys.
        if not self._has_hidden_rows() and hash.revision <= self.history.revision:
            self.segments.segment().add_hash(hash)
            self.segments.mark(self.segments.end._replace(earliest_ms=0))

    def _has_hidden_rows(self) -> bool:
        """Return whether the cluster has v2 directories, whose rows the watch does not report."""
        if not self.history.has_hidden_rows:
            self.history.has_hidden_rows = self._source.has_any(list(self._parents))
        self._parents.clear()
        return self.history.has_hidden_rows

    def _note_parent(self, revision: Revision) -> None:
        """A v2 write appears as one event, but may also have created the file's directories."""
        if len(revision.rows) == 1 and len(self._parents) < PARENTS_MAX:
            parent = kv_key(revision.rows[0][1]).rpartition(b"/")[0]
            if parent.startswith(b"/"):
                self._parents.add(parent + b"/")

    def _write(self, revisions: list[Revision], interval: Interval) -> None:
        self._check_skipped(revisions)
        last = revisions[-1].number
        # A watch does not report when a lease is granted. Each revision therefore repeats the rows
        # of its leases, so that a restore finds them whichever snapshot it starts from.
        changes = [
            Change(each.number, LEASE_BUCKET, *self._leases.row(lease))
            for each in revisions
            for lease in each.leases
        ]
        index = self.history.raft_index.to_bytes(8, "big")
        changes.append(Change(last, META_BUCKET, CONSISTENT_INDEX, index))
        rows = [row for each in revisions for row in each.rows]
        size_bytes = sum(len(key) + len(value) for key, value in rows)
        self.space.expect_changes(self.segments.open_bytes + size_bytes)
        if 0 < self._compaction_to_write <= last:
            changes.append(compaction(last, self._compaction_to_write))
            self._compaction_to_write = 0
        time_ms = max(interval.latest_ms, self.segments.end.time_ms)
        segment = self.segments.segment()
        segment.add_rows(rows)
        segment.add_changes(changes)
        self.segments.mark(Mark(last, last, time_ms, interval.earliest_ms))
        self.history.add(KEY_BUCKET, rows)
        for revision in revisions:
            self._note_parent(revision)

    def _check_skipped(self, revisions: list[Revision]) -> None:
        """Explain any revision for which the watch sent no events. Raises Compacted.

        petcd hides the changes of v2 directories. Older etcd versions drop the deletes of the
        revision at which they compact, even if a watch has yet to send those deletes.
        """
        expected = self.history.revision + 1
        for revision in revisions:
            if revision.number > expected:
                if self._source.is_compacted(expected - 1):
                    raise Compacted(COMPACTED)
                self.history.has_hidden_rows = True
                return
            expected += 1
