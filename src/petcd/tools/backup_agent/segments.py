"""Appends the revisions from a watch to the segments of one timeline, for `petcd backup run`.

Invariant: between two calls, the open segment ends with a mark, so it can be finished at any time.
"""

from collections.abc import Callable
from itertools import groupby
from typing import Final, NamedTuple

from petcd.client.errors import COMPACTED, Compacted
from petcd.core.lease.lessor import BUCKET as LEASE_BUCKET
from petcd.core.member.meta import CONSISTENT_INDEX
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.records import Change, Hash, Mark, compaction
from petcd.storage.backup.rotation import SegmentRotation
from petcd.storage.backup.space import BackupSpace
from petcd.storage.backup.writing import TimelineWriter
from petcd.tools.backup_agent.clock import PRECISION_MS, Interval, RevisionClock
from petcd.tools.backup_agent.events import LeaseRows, Revision
from petcd.tools.backup_agent.history import History, auth_version_at, exact_mark
from petcd.tools.backup_agent.source import Source
from petcd.wire.fast.hot import kv_key

PARENTS_MAX: Final = 500
"""The most keys that are checked for being v2 directories before a hash is recorded."""


class _Users(NamedTuple):
    """The users of a downloaded snapshot, and the state to which they belong."""

    mark: Mark
    changes: list[Change]


class Recorder:
    """Continues `history`, which ends at the mark `start`, in the timeline of `writer`.

    `finished` is called with the path of each finished segment, and `raft_index` returns an index
    that the cluster has reached. Every method raises OSError if a write fails.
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
        raft_index: Callable[[], int],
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
        self._raft_index = raft_index
        self._next_users: _Users | None = None
        self._confirmed_ms = first.time_ms  # The recorded users were still current at this time.
        self._compaction_to_write = 0
        self._parents: set[bytes] = set()  # Possible v2 directories, to check before the next hash.
        clock.start_at(start.earliest_ms or start.time_ms)

    @property
    def auth_version(self) -> int:
        """The auth version of the newest users that this recorder has."""
        return auth_version_at(self._next_users.mark if self._next_users else self.segments.end)

    def append(self, revisions: list[Revision], *, has_exact_users: bool) -> None:
        """Write revisions that have just arrived, and whether they have the recorded users.

        Raises Compacted if a compaction has removed events, and ClientError if a request fails.
        """
        received_ms = now_ms()
        self.history.raft_index = max(self.history.raft_index, self._raft_index())
        timed = groupby(revisions, lambda each: self._clock.interval(each.number, received_ms))
        for interval, group in timed:
            self._write(list(group), interval, has_exact_users)
            self.segments.finish_if_due()

    def expect_users(self, mark: Mark, changes: list[Change]) -> None:
        """Write the users of the state `mark` as soon as the history has reached that state."""
        self._next_users = _Users(mark, changes)
        self.append_uncertain([])

    def append_uncertain(self, revisions: list[Revision]) -> list[Revision]:
        """Write the revisions that precede the expected users, and return the other revisions."""
        if (users := self._next_users) is None:
            return revisions
        earlier = [each for each in revisions if each.number <= users.mark.revision]
        later = revisions[len(earlier) :]
        self.append(earlier, has_exact_users=False)
        self._check_skipped(later[:1])
        if later or self.history.revision == users.mark.revision:
            self._write_users(users)
        return later

    def confirm(self, revision: int, time_ms: int, *, is_last: bool = False) -> None:
        """Note that the cluster had `auth_version` and `revision` at `time_ms`."""
        if self._next_users is None and self.writer.run.began_ms <= time_ms <= now_ms():
            self._confirmed_ms = time_ms
            if revision == self.history.revision:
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

    def _write(self, revisions: list[Revision], interval: Interval, has_exact_users: bool) -> None:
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
        mark = exact_mark(last, auth_version_at(self.segments.end), time_ms, interval.earliest_ms)
        self.segments.mark(mark if has_exact_users else mark._replace(auth=0))
        self.history.add(KEY_BUCKET, rows)
        for revision in revisions:
            self._note_parent(revision)

    def _write_users(self, users: _Users) -> None:
        size_bytes = sum(len(each.key) + len(each.value or b"") for each in users.changes)
        self.space.expect_changes(self.segments.open_bytes + size_bytes)
        is_precise = users.mark.time_ms - self._confirmed_ms <= PRECISION_MS
        self.segments.segment().add_changes(users.changes)
        self.segments.mark(users.mark._replace(earliest_ms=0 if is_precise else self._confirmed_ms))
        self.history.revision = users.mark.revision
        self._next_users, self._confirmed_ms = None, users.mark.time_ms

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
