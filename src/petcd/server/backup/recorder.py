"""Cuts the backend's journal into batches at the boundaries between Raft entries.

Invariant: a batch never contains a part of an entry. `before_entry` runs for every entry while a
backup is running, so this module is compiled. `capture` decides what happens to the batches.
"""

from collections.abc import Callable
from typing import Final

from petcd.core.member import Member
from petcd.storage.journal import Journal
from petcd.wire.stamp import proposal_ms

# A batch ends before an entry that was proposed this much later than its first entry. A member that
# catches up applies hours of entries in seconds, and each batch still gets an accurate time.
SPAN_MS: Final = 250
# A batch also ends at this size, because no timer runs while a member replays its WAL.
BATCH_BYTES: Final = 4 << 20

# The earliest and the latest proposal time. An entry without a stamp has the time 0.
Span = tuple[int, int]
# Receives a batch: its writes, the revision of each of `Journal.others`, its last index and
# revision, and its proposal times.
Emit = Callable[[Journal, list[int], int, int, Span], None]


class Recorder:
    """Records the writes of one member, starting between two entries."""

    def __init__(self, member: Member, emit: Emit) -> None:
        self.journal = Journal()
        self._member = member
        self._store = member.store
        self._emit = emit
        self._revisions: list[int] = []
        self._earliest_ms = self._latest_ms = 0
        self._span_end_ms = -1
        # The store's revision and the journal's lengths before the latest entry.
        self._revision = member.store.revision
        self._rows = self._runs = 0

    def before_entry(self, index: int, data: bytes) -> None:
        """Note that all earlier entries are complete, and end the batch if it is full."""
        journal = self.journal
        self._note_boundary()
        proposed_ms = proposal_ms(data)
        if proposed_ms > self._span_end_ms or journal.size_bytes > BATCH_BYTES:
            if self._span_end_ms >= 0:
                self._cut(index - 1)
            self._span_end_ms = proposed_ms + SPAN_MS
            self._earliest_ms = self._latest_ms = proposed_ms
        elif proposed_ms > self._latest_ms:
            self._latest_ms = proposed_ms
        elif proposed_ms < self._earliest_ms:
            self._earliest_ms = proposed_ms

    def cut(self) -> None:
        """Emit the writes of all completely applied entries, even if there are none."""
        member = self._member
        if not member.is_entry_unfinished:
            self._note_boundary()
            self._cut(member.applied_index)
            return
        # The proposal time belongs to the unfinished entry, which stays for the next batch.
        times_ms = self._earliest_ms, self._latest_ms, self._span_end_ms
        self._cut(member.applied_index)
        self._earliest_ms, self._latest_ms, self._span_end_ms = times_ms

    def _note_boundary(self) -> None:
        journal = self.journal
        self._revision = self._store.revision
        self._rows, self._runs = len(journal.rows), len(journal.runs)
        unassigned = len(journal.others) - len(self._revisions)
        if unassigned:
            self._revisions += [self._revision] * unassigned

    def _cut(self, index: int) -> None:
        revisions, span = self._revisions, (self._earliest_ms, self._latest_ms)
        writes = self.journal.take(rows=self._rows, runs=self._runs, others=len(revisions))
        self._revisions = []
        self._rows = self._runs = self._earliest_ms = self._latest_ms = 0
        self._span_end_ms = -1
        self._emit(writes, revisions, index, self._revision, span)
