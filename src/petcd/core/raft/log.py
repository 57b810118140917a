"""The log of one member, and its named positions.

    compacted <= applied <= committed <= last
    compacted <= durable <= writing   <= last

The entries up to `compacted` are only in the state machine. Those up to `durable` are synced in the
WAL, and a running write has those up to `writing`. A leader sends entries before its own write
ends (section 10.2.1), so `committed` can be on either side of `durable`.

A leader's snapshot replaces the whole log. Until the snapshot is installed, `applied` is therefore
below `compacted`, and nothing more can be applied.
"""

from bisect import bisect_right
from collections import deque
from operator import attrgetter
from typing import Final

from petcd.core.raft.errors import broken
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.types import Entry, Snapshot
from petcd.wire.stamp import stamp_of

# The most bytes that an entry takes in a message besides its data.
ENTRY_OVERHEAD_BYTES: Final = 40
_TERM_OF: Final = attrgetter("term")


class Log:
    """The entries after `compacted`.

    Attributes:
        compacted_stamp: The last stamp at `compacted`, or b"" if it is unknown. See `history`.
        synced_commit: The commit index that a restart is certain to find.
        commit_before_term: The commit index at which the current term began, until that term is
            synced. Otherwise None.
        changes: The indexes of the membership changes after `applied`, in ascending order.
        snapshot: The snapshot that has replaced the log, until it is installed.
    """

    def __init__(self, compacted: int = 0, term: int = 0, stamp: bytes = b"") -> None:
        self._entries: list[Entry] = []
        self.compacted = compacted
        self._compacted_term = term
        self.compacted_stamp = stamp
        self.applied = compacted
        self.committed = compacted
        self.synced_commit = compacted
        self.commit_before_term: int | None = None
        self.durable = compacted
        self.writing = compacted
        self.last = compacted
        self.changes: deque[int] = deque()
        self.snapshot: Snapshot | None = None

    def load(self, entries: list[Entry], committed: int, applied: int) -> None:
        """Fill a new log with what the WAL and the state machine have stored."""
        self.append(entries)
        self.commit_to(committed)
        self.applied_to(applied)
        self.durable = self.writing = self.last
        self.synced_commit = self.committed

    # -- reading -----------------------------------------------------------------------------------

    def entry(self, index: int) -> Entry:
        """Return the entry at `index`, which must be in the log."""
        if not self.compacted < index <= self.last:
            broken(f"entry {index} is outside the log ({self.compacted}, {self.last}]")
        return self._entries[index - self.compacted - 1]

    def term(self, index: int) -> int:
        """Return the term at `index`, which must be in the log or be `compacted`."""
        return self._compacted_term if index == self.compacted else self.entry(index).term

    @property
    def last_term(self) -> int:
        """The term at `last`."""
        return self.term(self.last)

    def has(self, index: int, term: int) -> bool:
        """Return whether the entry at `index` is known to have this term."""
        return self.compacted <= index <= self.last and self.term(index) == term

    def stamp(self, index: int) -> bytes:
        """Return the stamp at `index`, which must be in the log or be `compacted`."""
        return self.compacted_stamp if index == self.compacted else stamp_of(self.entry(index).data)

    def between(self, after: int, last: int) -> list[Entry]:
        """Return those entries in (after, last] that the log has."""
        return self._entries[max(after - self.compacted, 0) : max(last - self.compacted, 0)]

    def batch(self, after: int, last: int, bytes_max: int) -> list[Entry]:
        """Return the first entries of (after, last] that fit into `bytes_max`, but at least one."""
        end, size_bytes = after, 0
        while end < last:
            size_bytes += len(self.entry(end + 1).data) + ENTRY_OVERHEAD_BYTES
            if size_bytes > bytes_max and end > after:
                break
            end += 1
        return self.between(after, end)

    def last_possible_match(self, index: int, term: int) -> int:
        """Return the highest index at which this log can match a log with the entry (index, term).

        The other log has no later term up to `index`. One rejected append thus skips all entries of
        such terms (section 3.5). The result is below `compacted` if no remaining entry can match.
        """
        if index < self.compacted:
            return index
        if term < self._compacted_term:
            return self.compacted - 1
        count = min(index, self.last) - self.compacted
        return self.compacted + bisect_right(self._entries, term, hi=count, key=_TERM_OF)

    @property
    def has_committed_change(self) -> bool:
        """Whether a membership change is committed but not applied."""
        return bool(self.changes) and self.changes[0] <= self.committed

    @property
    def unsynced_change(self) -> int:
        """The first committed membership change after `synced_commit`, or 0."""
        if self.changes:
            for index in self.changes:
                if self.synced_commit < index <= self.committed:
                    return index
        return 0

    @property
    def appliable(self) -> int:
        """The last entry that may be applied: it is committed, and in this member's WAL.

        A membership change also waits until its commit is synced. Otherwise a restart could bring
        back an earlier configuration, whose other voters have left because of the change.

        Any entry also waits for the term in which its commit became known. Otherwise a restart in
        an earlier term could mistake that term's leader for one of another `history`.
        """
        if self.snapshot is not None:
            return self.applied
        change = self.unsynced_change
        index = min(change - 1 if change else self.committed, self.durable)
        return index if self.commit_before_term is None else min(index, self.commit_before_term)

    # -- changing ----------------------------------------------------------------------------------

    def append(self, entries: list[Entry]) -> None:
        """Add entries that directly follow `last`."""
        for entry in entries:
            if entry.index != self.last + 1:
                broken(f"entry {entry.index} does not follow entry {self.last}")
            self._entries.append(entry)
            self.last = entry.index
            if entry.type != EntryType.NORMAL:
                self.changes.append(entry.index)

    def merge(self, entries: list[Entry]) -> None:
        """Add a leader's entries, whose predecessor is in the log.

        Only a conflict removes entries. A late append may be shorter than the log, whose later
        entries may have been acknowledged.
        """
        for position, entry in enumerate(entries):
            if not self.has(entry.index, entry.term):
                if entry.index <= self.last:
                    self._truncate_after(entry.index - 1)
                self.append(entries[position:])
                return

    def _truncate_after(self, index: int) -> None:
        if index < self.committed:
            broken(f"entry {index + 1} would be replaced, but {self.committed} is committed")
        del self._entries[index - self.compacted :]
        self.last = index
        self.durable = min(self.durable, index)
        self.writing = min(self.writing, index)
        while self.changes and self.changes[-1] > index:
            self.changes.pop()

    def commit_to(self, index: int) -> None:
        """Raise `committed` to `index`, unless it is higher already."""
        if index > self.last:
            broken(f"entry {index} is committed, but the log ends at {self.last}")
        self.committed = max(self.committed, index)

    def applied_to(self, index: int) -> None:
        """Record that the state machine has applied the entries up to `index`."""
        if not self.applied <= index <= self.committed:
            broken(f"the applied index {index} is outside [{self.applied}, {self.committed}]")
        self.applied = index
        while self.changes and self.changes[0] <= index:
            self.changes.popleft()

    def compact(self, index: int, stamp: bytes) -> None:
        """Forget the entries up to `index`, whose last stamp is `stamp`."""
        if index > self.applied:
            broken(f"entry {index} would be compacted, but only {self.applied} is applied")
        self._compacted_term, self.compacted_stamp = self.term(index), stamp
        del self._entries[: index - self.compacted]
        self.compacted = index

    def replace_with(self, snapshot: Snapshot, stamp: bytes) -> None:
        """Start over after a leader's snapshot, which the next write stores."""
        if self.snapshot is not None:
            broken("a snapshot arrived before the previous one was installed")
        index = snapshot.metadata.index
        self.snapshot = snapshot
        self._entries = []
        self.changes.clear()
        self._compacted_term, self.compacted_stamp = snapshot.metadata.term, stamp
        self.compacted = self.committed = self.durable = self.writing = self.last = index

    def snapshot_installed(self) -> None:
        """Record that `snapshot` is stored, and has replaced the state machine."""
        self.snapshot = None
        self.applied = self.compacted
