"""Cuts the backend's journal into batches at the boundaries between Raft entries.

Invariant: a batch never contains a part of an entry. `before_entry` runs for every entry while a
backup is running, so this module is compiled. `capture` decides what happens to the batches.
"""

from collections.abc import Callable
from typing import Final

from petcd.core.member import Member
from petcd.server.cycle.request_ids import TIME_MASK
from petcd.storage.journal import Journal

# The entries of one batch were proposed within this time. A member that catches up applies hours of
# entries in seconds, and each batch still gets an accurate time.
SPAN_MS: Final = 250
# A batch also ends at this size, because no timer runs while a member replays its WAL.
BATCH_BYTES: Final = 4 << 20

# Receives a batch: its writes, the revision of each of `Journal.others`, its last index and
# revision, and the request ID with the latest proposal time, or 0 if there is none.
Emit = Callable[[Journal, list[int], int, int, int], None]


class Recorder:
    """Records the writes of one member, starting between two entries."""

    def __init__(self, member: Member, emit: Emit) -> None:
        self.journal = Journal()
        self._member = member
        self._store = member.store
        self._emit = emit
        self._revisions: list[int] = []
        self._latest_ms = 0  # as in request IDs, modulo TIME_MASK + 1
        self._span_end_ms = -1
        # The store's revision and the journal's lengths before the latest entry.
        self._revision = member.store.revision
        self._rows = self._runs = 0

    def before_entry(self, index: int, request_id: int) -> None:
        """Note that all earlier entries are complete, and end the batch if it is full."""
        journal = self.journal
        self._note_boundary()
        proposed_ms = request_id >> 8 & TIME_MASK
        if proposed_ms > self._span_end_ms or journal.size_bytes > BATCH_BYTES:
            if self._span_end_ms >= 0:
                self._cut(index - 1)
            self._span_end_ms = proposed_ms + SPAN_MS
        if proposed_ms > self._latest_ms:
            self._latest_ms = proposed_ms

    def cut(self) -> None:
        """Emit the writes of all completely applied entries, even if there are none."""
        member = self._member
        if not member.is_entry_unfinished:
            self._note_boundary()
            self._cut(member.applied_index)
            return
        # The proposal time belongs to the unfinished entry, which stays for the next batch.
        latest_ms, span_end_ms = self._latest_ms, self._span_end_ms
        self._cut(member.applied_index)
        self._latest_ms, self._span_end_ms = latest_ms, span_end_ms

    def _note_boundary(self) -> None:
        journal = self.journal
        self._revision = self._store.revision
        self._rows, self._runs = len(journal.rows), len(journal.runs)
        unassigned = len(journal.others) - len(self._revisions)
        if unassigned:
            self._revisions += [self._revision] * unassigned

    def _cut(self, index: int) -> None:
        revisions, latest_ms = self._revisions, self._latest_ms
        writes = self.journal.take(rows=self._rows, runs=self._runs, others=len(revisions))
        self._revisions = []
        self._rows = self._runs = self._latest_ms = 0
        self._span_end_ms = -1
        self._emit(writes, revisions, index, self._revision, latest_ms << 8)
