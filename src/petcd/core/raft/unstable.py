"""The tail of the log that is not yet known to be on stable storage.

    stable storage            unstable.entries
    ... ............ ]  [ in progress ......... | not yet in a Ready ]
                         ^ offset                ^ offset_in_progress

`Unstable` holds entries, and serves reads of them, from the moment they are appended until their
storage write is acknowledged. `offset` may be lower than the last index in storage, in which case
the next write replaces the stored tail. Invariants:

* `entries[i].index == offset + i` and `offset <= offset_in_progress <= offset + len(entries)`.
* The last index of the whole log is always `offset + len(entries) - 1`.
* A snapshot, if present, has an index below `offset` and precedes the entries.

This module does not know the commit index and never accesses storage.
"""

from __future__ import annotations

from petcd.core.raft.errors import broken
from petcd.core.raft.logger import INFO, Logger
from petcd.core.raft.types import Entry, Snapshot


class Unstable:
    """Entries and a snapshot that are waiting to be persisted."""

    __slots__ = (
        "entries",
        "logger",
        "offset",
        "offset_in_progress",
        "snapshot",
        "snapshot_in_progress",
    )

    def __init__(self, offset: int, logger: Logger) -> None:
        self.snapshot: Snapshot | None = None
        self.snapshot_in_progress = False
        self.entries: list[Entry] = []
        self.offset = offset
        self.offset_in_progress = offset
        self.logger = logger

    def maybe_term(self, index: int) -> int:
        """Return the term of the unstable entry or snapshot at `index`, or -1 if there is none."""
        at = index - self.offset
        if at >= 0:
            return self.entries[at].term if at < len(self.entries) else -1
        snapshot = self.snapshot
        if snapshot is not None and snapshot.metadata.index == index:
            return snapshot.metadata.term
        return -1

    def has_next_entries(self) -> bool:
        """Return whether there are entries whose write has not started."""
        return len(self.entries) > self.offset_in_progress - self.offset

    def next_entries(self) -> list[Entry]:
        """Return a new list of the entries whose write has not started."""
        return self.entries[self.offset_in_progress - self.offset :]

    def next_snapshot(self) -> Snapshot | None:
        """Return the snapshot, unless its write has already started."""
        return None if self.snapshot_in_progress else self.snapshot

    def accept_in_progress(self) -> None:
        """Mark all unstable entries and the snapshot as being written."""
        self.offset_in_progress = self.offset + len(self.entries)
        if self.snapshot is not None:
            self.snapshot_in_progress = True

    def stable_to(self, index: int, term: int) -> None:
        """Drop the entries up to (index, term), which are now on stable storage.

        The caller guarantees that no storage write that is still in flight will overwrite these
        entries. The call is ignored if the entry at `index` was replaced after the write began.
        """
        known = self.maybe_term(index)
        if known < 0 or index < self.offset or known != term:
            if self.logger.level <= INFO:
                self.logger.info(self._why_not_stable(index, term, known))
            return
        count = index + 1 - self.offset
        if count == len(self.entries):
            self.entries = []
        else:
            del self.entries[:count]
        self.offset = index + 1
        if self.offset_in_progress < self.offset:
            self.offset_in_progress = self.offset

    def _why_not_stable(self, index: int, term: int, known: int) -> str:
        if known < 0:
            return f"entry at index {index} missing from unstable log; ignoring"
        if index < self.offset:
            return f"entry at index {index} matched unstable snapshot; ignoring"
        return (
            f"entry at (index,term)=({index},{term}) mismatched with "
            f"entry at ({index},{known}) in unstable log; ignoring"
        )

    def stable_snapshot_to(self, index: int) -> None:
        """Drop the pending snapshot if its index is `index`, because it is now on stable storage.

        A pending snapshot with a different index is kept.
        """
        if self.snapshot is not None and self.snapshot.metadata.index == index:
            self.snapshot = None
            self.snapshot_in_progress = False

    def restore(self, snapshot: Snapshot) -> None:
        """Replace the whole log with a snapshot."""
        self.offset = snapshot.metadata.index + 1
        self.offset_in_progress = self.offset
        self.entries = []
        self.snapshot = snapshot
        self.snapshot_in_progress = False

    def truncate_and_append(self, entries: list[Entry]) -> None:
        """Append `entries`, first dropping existing entries at or after `entries[0].index`.

        The caller must pass at least one entry.
        """
        first = entries[0].index
        keep = first - self.offset
        if keep == len(self.entries):
            self.entries += entries
        elif keep <= 0:
            if self.logger.level <= INFO:
                self.logger.info(f"replace the unstable entries from index {first}")
            self.entries = list(entries)
            self.offset = first
            self.offset_in_progress = first
        else:
            if self.logger.level <= INFO:
                self.logger.info(f"truncate the unstable entries before index {first}")
            if keep > len(self.entries):
                broken(f"entry {first} leaves a gap after {self.offset + len(self.entries) - 1}")
            del self.entries[keep:]
            self.entries += entries
            if self.offset_in_progress > first:
                self.offset_in_progress = first

    def slice(self, lo: int, hi: int) -> list[Entry]:
        """Return the entries with indexes in [lo, hi).

        The whole range must be within the unstable entries; any other range is a fatal error.
        """
        offset = self.offset
        if lo < offset or lo > hi or hi > offset + len(self.entries):
            broken(
                f"the range [{lo}, {hi}) is outside the unstable entries "
                f"[{offset}, {offset + len(self.entries)})"
            )
        return self.entries[lo - offset : hi - offset]
