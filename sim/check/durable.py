"""Tracks which part of each member's Raft log is certainly on disk, for `invariants`.

    wal.save(...)  ->  Durable.saved      the data may be on disk, but may still be lost
    wal.sync()     ->  Durable.synced     the data must survive any crash
    Wal.open()     ->  Durable.resumed    the data that a restarted member found is on disk

`RecordingWal` is the production WAL, extended to report these events to a `Durable`. A member keeps
its `Durable` across restarts. A deliberately replaced disk gets a new one.
"""

from collections.abc import Hashable
from copy import copy
from itertools import takewhile

from petcd.core.raft.types import ConfState, Entry, EntryType, HardState
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay


class Durable:
    """The term, vote and entry terms that are durable on one disk.

    `terms[i]` is the term of entry `base + 1 + i`. A snapshot covers the entries up to `base`.
    """

    def __init__(self) -> None:
        self.forgotten = ""
        """A description of synced data that was lost."""
        self.revived = ""
        """A description of entries that the last `resumed` found, although they were replaced."""
        self.term = 0
        self.vote = 0
        self.commit = 0
        self.base = 0
        self.base_term = 0
        self.terms: list[int] = []
        self._pending: list[tuple[HardState | None, list[Entry]]] = []
        self._snapshot = (0, 0)  # the index and term of the last snapshot record
        self._highest = 0  # the highest index that the WAL has ever had

    def saved(self, hard_state: HardState | None, entries: list[Entry]) -> None:
        """Record the start of a write. The whole batch may survive a crash during the write."""
        self._pending.append((hard_state, entries))

    def synced(self) -> None:
        """Mark all written batches as durable."""
        for hard_state, entries in self._pending:
            if hard_state is not None and not hard_state.is_empty():
                self._store(hard_state)
                self._install(self.commit)
            if entries:
                self._append(entries)
        self._pending.clear()

    def _store(self, hard: HardState) -> None:
        if hard.term < self.term:
            self.forgotten = f"term {self.term}, found {hard.term}"
        elif hard.term == self.term and self.vote not in (0, hard.vote):
            self.forgotten = f"a vote for {self.vote:x} in {self.term}, found {hard.vote:x}"
        self.term, self.vote, self.commit = hard.term, hard.vote, hard.commit

    def _install(self, commit: int) -> None:
        """Replace the log with the last snapshot, if that is committed and not part of the log."""
        index, term = self._snapshot
        if index <= commit and not self.holds(index, term):
            self.base, self.base_term, self.terms = index, term, []

    def resumed(self, start: tuple[int, int], replay: Replay) -> None:
        """Record that a restarted member has opened the WAL at a snapshot record (index, term)."""
        self._install(start[0])
        self._snapshot = (0, 0)
        self._take_what_survived(replay.entries)
        self._compare(start, replay)
        self._store(replay.hard_state)
        if start[0] > self.last_index or start[0] < self.base:
            self.base, self.base_term = start
            self.terms = []
        del self.terms[start[0] - self.base :]
        self.terms += [entry.term for entry in replay.entries]

    def after_restart(self, start: tuple[int, int], replay: Replay) -> Durable:
        """Return the record of a member that has opened this WAL. This record does not change."""
        other = copy(self)
        other.terms, other._pending = self.terms.copy(), self._pending.copy()
        other.resumed(start, replay)
        return other

    def situation(self) -> Hashable:
        """Classify what the unsynced writes do to the log and to the hard state."""
        last = self.last_index
        kinds: set[str] = {"snapshot"} if self._snapshot[0] >= max(last, 1) else set()
        for hard, entries in self._pending:
            if entries:
                kinds.add("append" if entries[0].index > last else "overwrite")
                kinds.update("membership" for entry in entries if entry.type != EntryType.NORMAL)
                last = entries[-1].index
            if hard is not None and (hard.term, hard.vote) != (self.term, self.vote):
                kinds.add("term or vote")
            if hard is not None and hard.commit > max(last, self._snapshot[0]):
                kinds.add("commit beyond the log")
        if last < self._highest:
            kinds.add("replaced entries beyond the log")
        return frozenset(kinds)

    def _take_what_survived(self, found: list[Entry]) -> None:
        """Adopt the surviving prefix of each unsynced write, which replaces all later entries."""
        terms = {entry.index: entry.term for entry in found}
        for _, entries in self._pending:
            kept = list(takewhile(lambda entry: terms.get(entry.index) == entry.term, entries))
            if kept:
                self._append(kept)
        self._pending.clear()

    def _compare(self, start: tuple[int, int], replay: Replay) -> None:
        entries, last = replay.entries, self.last_index
        synced = [each for each in entries if self.holds(each.index, each.term)]
        self.revived = "" if synced == entries else f"{entries[len(synced)]} after entry {last}"
        if last > start[0]:
            found = entries[last - start[0] - 1].term if last <= start[0] + len(entries) else 0
            if found != self.term_at(last):
                self.forgotten = f"entry {last} of term {self.term_at(last)}, found {found}"

    def snapshot(self, index: int, term: int) -> None:
        """Record a synced snapshot record. It takes effect with a commit index that covers it."""
        self.synced()
        self._snapshot = index, term
        self._install(self.commit if self.last_index else index)

    def _append(self, entries: list[Entry]) -> None:
        first = entries[0].index
        if first <= self.base:
            entries = [entry for entry in entries if entry.index > self.base]
            first = self.base + 1
        keep = first - self.base - 1
        assert keep <= len(self.terms), f"entry {first} after {self.last_index}"
        del self.terms[keep:]
        self.terms += [entry.term for entry in entries]
        self._highest = max(self._highest, self.last_index)

    @property
    def last_index(self) -> int:
        """Index of the last entry, or of the snapshot."""
        return self.base + len(self.terms)

    def holds(self, index: int, term: int) -> bool:
        """Whether the entry (index, term) is on disk, or is covered by a snapshot."""
        if index <= self.base:
            return True
        place = index - self.base - 1
        return place < len(self.terms) and self.terms[place] == term

    def term_at(self, index: int) -> int:
        """Return the term of a durable entry, or 0 if a snapshot covers it."""
        return self.terms[index - self.base - 1] if index > self.base else 0


class RecordingWal:
    """A `petcd.server.start.opening.WriteAheadLog` that tracks which records are durable.

    It wraps the production WAL, because a compiled class cannot be subclassed.
    """

    def __init__(self, wal: Wal, record: Durable) -> None:
        self.record = record
        self.prepare = wal.prepare
        self.release_to = wal.release_to
        self.purge = wal.purge
        self.verify = wal.verify
        self.rewrite = wal.rewrite
        self.close = wal.close
        self._wal = wal
        self.reserve = wal.reserve

    @property
    def bytes_written(self) -> int:
        """See `Wal`."""
        return self._wal.bytes_written

    def save(self, hard_state: HardState | None, entries: list[Entry]) -> None:
        """See `Wal`."""
        if self._wal.owes_sync:
            self.sync()
        self.record.saved(hard_state, entries)
        self._wal.save(hard_state, entries)

    def sync(self) -> None:
        """See `Wal`."""
        self._wal.sync()
        self.record.synced()

    def save_snapshot(
        self, index: int, term: int, conf_state: ConfState | None, stamp: bytes = b""
    ) -> None:
        """See `Wal`."""
        self._wal.save_snapshot(index, term, conf_state, stamp)
        self.record.snapshot(index, term)
