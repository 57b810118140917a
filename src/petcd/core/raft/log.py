"""The Raft log: stable storage and the unstable tail, presented as one sequence.

    first_index ............................................... last_index
        applied <= applying <= committed <= last_index
        [ ---------- storage ---------- ][ -------- unstable -------- ]

* `committed` is the highest index known to be stored on a quorum. It never decreases.
* `applying` is the highest index passed to the application.
* `applied` is the highest index that the application has reported as applied.
* The term of `first_index - 1`, the last entry covered by the snapshot, can also be looked up.

`max_applying_size` limits the bytes that were passed to the application but not yet reported as
applied. At the limit, no more entries are returned for applying. This module finds where incoming
entries match or conflict with the log, but makes no protocol decisions. Its callers decide which
node may append entries and when an entry is committed.

Source: Raft section 5.3; dissertation sections 3.5 and 10.2.1.
"""

from __future__ import annotations

from petcd.core.raft.errors import AcknowledgedEntriesLost, Compacted, Unavailable, broken
from petcd.core.raft.kinds import NO_LIMIT, EntryType
from petcd.core.raft.logger import INFO, Logger
from petcd.core.raft.sizes import entries_size, limit_size
from petcd.core.raft.storage import Storage
from petcd.core.raft.types import Entry, Snapshot
from petcd.core.raft.unstable import Unstable


class RaftLog:
    """A node's log entries, with its committed, applying and applied indexes."""

    __slots__ = (
        "applied",
        "applying",
        "applying_size",
        "committed",
        "is_batch_incomplete",
        "logger",
        "max_applying_size",
        "storage",
        "unstable",
    )

    def __init__(self, storage: Storage, logger: Logger, max_applying_size: int = NO_LIMIT) -> None:
        first = storage.first_index()
        self.storage = storage
        self.logger = logger
        self.unstable = Unstable(storage.last_index() + 1, logger)
        self.max_applying_size = max_applying_size
        self.applying_size = 0
        self.is_batch_incomplete = False
        self.committed = first - 1
        self.applying = first - 1
        self.applied = first - 1

    def __str__(self) -> str:
        unstable = self.unstable
        return (
            f"committed={self.committed}, applied={self.applied}, applying={self.applying}, "
            f"unstable.offset={unstable.offset}, "
            f"unstable.offsetInProgress={unstable.offset_in_progress}, "
            f"len(unstable.Entries)={len(unstable.entries)}"
        )

    # ---- reading ----

    def first_index(self) -> int:
        """Return the index of the first entry that has not been compacted."""
        snapshot = self.unstable.snapshot
        if snapshot is not None:
            return snapshot.metadata.index + 1
        return self.storage.first_index()

    def last_index(self) -> int:
        """Return the index of the last entry, or of the snapshot if no entry follows it."""
        unstable = self.unstable
        return unstable.offset + len(unstable.entries) - 1

    def last_term(self) -> int:
        """Term of the last entry."""
        return self.term(self.last_index())

    def term(self, index: int) -> int:
        """Term of the entry at `index`; raises `Compacted` or `Unavailable`."""
        unstable = self.unstable
        term = unstable.maybe_term(index)
        if term >= 0:
            return term
        if index >= unstable.offset:
            raise Unavailable
        if index + 1 < self.first_index():
            raise Compacted
        return self.storage.term(index)

    def maybe_term(self, index: int) -> int:
        """Term of the entry at `index`, or -1 if the log does not hold it."""
        try:
            return self.term(index)
        except (Compacted, Unavailable):
            return -1

    def term_or_zero(self, index: int) -> int:
        """Term of the entry at `index`, or 0 if the log does not hold it (for log lines)."""
        return max(self.maybe_term(index), 0)

    def match_term(self, index: int, term: int) -> bool:
        """Return whether the log has an entry with this index and term."""
        return self.maybe_term(index) == term

    def is_up_to_date(self, index: int, term: int) -> bool:
        """Return whether a log ending in (index, term) is at least as up to date as this log.

        The comparison is defined in Raft section 5.4.1.
        """
        last_term = self.last_term()
        return term > last_term or (term == last_term and index >= self.last_index())

    def entries(self, lo: int, max_size: int) -> list[Entry]:
        """Return the entries from `lo` on, up to `max_size` bytes. May raise `Compacted`."""
        last = self.last_index()
        return self.slice(lo, last + 1, max_size) if lo <= last else []

    def all_entries(self) -> list[Entry]:
        """Every entry the log holds."""
        return self.entries(self.first_index(), NO_LIMIT)

    def slice(self, lo: int, hi: int, max_size: int) -> list[Entry]:
        """Return entries [lo, hi), up to `max_size` bytes but at least one entry.

        Raises `Compacted` if `lo` has been compacted.
        """
        unstable = self.unstable
        if lo > hi:
            broken(f"the range [{lo}, {hi}) ends before it starts")
        if hi > unstable.offset + len(unstable.entries):
            broken(f"the range [{lo}, {hi}) extends past the last entry, {self.last_index()}")
        if lo >= unstable.offset:
            return limit_size(unstable.slice(lo, hi), max_size)
        if lo < self.first_index():
            raise Compacted
        if lo == hi:
            return []
        stable_end = min(hi, unstable.offset)
        entries = self.storage.entries(lo, stable_end, max_size)
        if hi <= stable_end or len(entries) < stable_end - lo:
            return entries
        return limit_size(entries + unstable.slice(stable_end, hi), max_size)

    def has_conf_change(self, lo: int, hi: int) -> bool:
        """Return whether entries [lo, hi) contain a configuration change. The entries are read in
        batches of at most `max_applying_size` bytes."""
        while lo < hi:
            page = self.slice(lo, hi, self.max_applying_size)
            if not page:
                broken(f"the storage returned nothing for the range [{lo}, {hi})")
            for entry in page:
                if entry.type != EntryType.NORMAL:
                    return True
            lo += len(page)
        return False

    def snapshot(self) -> Snapshot:
        """Return the latest snapshot. Raises `SnapshotTemporarilyUnavailable` if the storage is
        still preparing the snapshot."""
        snapshot = self.unstable.snapshot
        return self.storage.snapshot() if snapshot is None else snapshot

    # ---- appending ----

    def append(self, entries: list[Entry]) -> int:
        """Append entries. Existing entries at or after `entries[0].index` are discarded first.

        Returns the new last index.
        """
        if entries:
            if entries[0].index <= self.committed:
                broken(
                    f"cannot replace entry {entries[0].index}: the commit index is {self.committed}"
                )
            self.unstable.truncate_and_append(entries)
        return self.last_index()

    def maybe_append(self, index: int, term: int, entries: list[Entry], committed: int) -> int:
        """Append a leader's entries after (index, term) and update the commit index.

        Returns the last index that is now known to match the leader's log, or -1 if this log has no
        entry (index, term). Entries that are already present are kept, so a delayed message never
        truncates the log.
        """
        if not self.match_term(index, term):
            return -1
        last_new = index + len(entries)
        known = self._count_known(entries)
        self.append(entries[known:] if known else entries)
        self.commit_to(min(committed, last_new))
        return last_new

    def _count_known(self, entries: list[Entry]) -> int:
        """Return the length of the longest prefix of `entries` that this log already has."""
        overlap = min(len(entries), self.last_index() + 1 - entries[0].index) if entries else 0
        known = 0
        while known < overlap and self.match_term(entries[known].index, entries[known].term):
            known += 1
        if known < overlap and self.logger.level <= INFO:
            entry = entries[known]
            self.logger.info(
                f"found conflict at index {entry.index} [existing term: "
                f"{self.term_or_zero(entry.index)}, conflicting term: {entry.term}]"
            )
        return known

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the index and term of this log's last entry whose index is at most `index` and
        whose term is at most `term`.

        This is the best guess of where this log matches another node's log, given only that node's
        entry (index, term). If the search reaches an index that the log does not hold, for example
        a compacted index, that index counts as a possible match and is returned with term 0.
        """
        if self.maybe_term(index) <= term:
            return index, self.term_or_zero(index)
        # Terms never decrease along a log, and `maybe_term` is lowest for compacted entries.
        allowed, too_new = 0, index
        while too_new - allowed > 1:
            middle = (allowed + too_new) // 2
            if self.maybe_term(middle) <= term:
                allowed = middle
            else:
                too_new = middle
        return allowed, self.term_or_zero(allowed)

    def restore(self, snapshot: Snapshot) -> None:
        """Replace the log with a snapshot."""
        if self.logger.level <= INFO:
            meta = snapshot.metadata
            self.logger.info(
                f"log [{self}] starts to restore snapshot [index: {meta.index}, term: {meta.term}]"
            )
        self.committed = snapshot.metadata.index
        self.unstable.restore(snapshot)

    # ---- committing and applying ----

    def commit_to(self, index: int) -> None:
        """Advance the commit index to `index`. A lower index is ignored."""
        if self.committed < index:
            if self.last_index() < index:
                # This is etcd's text, by which doctor recognizes the fault in any member's log.
                raise AcknowledgedEntriesLost(
                    f"tocommit({index}) is out of range [lastIndex({self.last_index()})]. "
                    "Was the raft log corrupted, truncated, or lost?"
                )
            self.committed = index

    def maybe_commit(self, index: int, term: int) -> bool:
        """Advance the commit index to `index` if that entry's term is `term` (Raft 5.4.2)."""
        if index > self.committed and term != 0 and self.match_term(index, term):
            self.commit_to(index)
            return True
        return False

    def max_appliable_index(self, allow_unstable: bool) -> int:
        """Return the highest committed index that may be passed to the application. Unless
        `allow_unstable` is true, entries that this node has not yet persisted are excluded."""
        if allow_unstable or self.committed < self.unstable.offset:
            return self.committed
        return self.unstable.offset - 1

    @property
    def applying_paused(self) -> bool:
        """Whether the next committed entry must wait for `applied_to`, because it does not fit."""
        return self.is_batch_incomplete or self.applying_size >= self.max_applying_size

    def has_next_committed(self, allow_unstable: bool) -> bool:
        """Return whether there are committed entries to pass to the application. Always False while
        a received snapshot is waiting to be applied, or while the size limit has paused applying.
        """
        return (
            self.committed > self.applying
            and not self.applying_paused
            and self.unstable.snapshot is None
            and self.max_appliable_index(allow_unstable) > self.applying
        )

    def next_committed(self, allow_unstable: bool) -> list[Entry]:
        """Return the next entries to apply, within the size limit."""
        if not self.has_next_committed(allow_unstable):
            return []
        budget = self.max_applying_size
        if budget < NO_LIMIT:
            budget -= self.applying_size
        return self.slice(self.applying + 1, self.max_appliable_index(allow_unstable) + 1, budget)

    def accept_applying(self, index: int, size: int, allow_unstable: bool) -> None:
        """Record that entries up to `index`, totalling `size` bytes, are being applied.

        If `max_applying_size` is now reached, or if that limit kept committed entries out of this
        batch, no more entries are handed out until `applied_to` is called.
        """
        if self.committed < index:
            broken(
                f"cannot apply entries {self.applying + 1} to {index}: "
                f"the commit index is {self.committed}"
            )
        self.applying = index
        self.applying_size += size
        self.is_batch_incomplete = index < self.max_appliable_index(allow_unstable)

    def applied_to(self, index: int, size: int) -> None:
        """Record that entries up to `index`, totalling `size` bytes, have been applied."""
        if self.committed < index or index < self.applied:
            broken(
                f"the applied index cannot move from {self.applied} to {index} "
                f"while the commit index is {self.committed}"
            )
        self.applied = index
        if self.applying < index:
            self.applying = index
        self.applying_size = self.applying_size - size if self.applying_size > size else 0
        self.is_batch_incomplete = False

    def applying_bytes(self, entries: list[Entry]) -> int:
        """Return how many bytes `entries` count toward `max_applying_size`: their encoded size, or
        0 if there is no limit."""
        return 0 if self.max_applying_size >= NO_LIMIT else entries_size(entries)
