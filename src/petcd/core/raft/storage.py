"""The `Storage` interface to the stable log, and its in-memory implementation.

Raft only reads through `Storage`; the caller writes to it (step 1 of processing a Ready, in
`petcd.core.raft`). The storage retains the term of the last compacted entry (`s` below), because an
append that starts at `first_index` must be checked against that term:

        snapshot        first_index                       last_index
    ------- s ] [ s+1 ....................................... n ]

`MemoryStorage` is used both in tests and in a running member, which fills it from the WAL at
startup. Entries after the last snapshot stay in memory, so that the leader can send them to slow
followers. Nothing in `MemoryStorage` is durable.
"""

from __future__ import annotations

from typing import Protocol

from petcd.core.raft.errors import Compacted, SnapshotOutOfDate, Unavailable, broken
from petcd.core.raft.kinds import NO_LIMIT
from petcd.core.raft.sizes import limit_size
from petcd.core.raft.types import ConfState, Entry, HardState, Snapshot, SnapshotMetadata
from petcd.wire.stamp import stamp_of


class Storage(Protocol):
    """Read-only access to the stable log."""

    def initial_state(self) -> tuple[HardState, ConfState]:
        """The stored hard state (empty if none) and the configuration of the last snapshot."""
        ...

    def entries(self, lo: int, hi: int, max_size: int) -> list[Entry]:
        """Return entries [lo, hi), up to `max_size` bytes but at least one entry.

        The caller owns the list but must not modify the entries. May raise `Compacted` or
        `Unavailable`.
        """
        ...

    def term(self, index: int) -> int:
        """Return the term at an index in [first_index - 1, last_index].

        Raises `Compacted` for a lower index and `Unavailable` for a higher one.
        """
        ...

    def compacted_stamp(self) -> bytes:
        """The last stamp before `first_index`, or b"" if it is unknown (see `history`)."""
        ...

    def first_index(self) -> int:
        """Index of the first entry that `entries` can return."""
        ...

    def last_index(self) -> int:
        """Index of the last entry, or of the snapshot if no entry follows it."""
        ...

    def snapshot(self) -> Snapshot:
        """Return the latest snapshot, or raise `SnapshotTemporarilyUnavailable` if not ready."""
        ...


class MemoryStorage:
    """An in-memory log. `_entries[i]` has index `_offset + 1 + i`."""

    def __init__(self) -> None:
        self._hard_state = HardState()
        self._snapshot = Snapshot()
        self._entries: list[Entry] = []
        self._offset = 0
        self._offset_term = 0
        self._offset_stamp = b""

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the stored hard state and the configuration of the last snapshot."""
        return self._hard_state, self._snapshot.metadata.conf_state

    def set_hard_state(self, state: HardState) -> None:
        """Replace the stored hard state."""
        self._hard_state = state

    def entries(self, lo: int, hi: int, max_size: int = NO_LIMIT) -> list[Entry]:
        """Return entries [lo, hi), up to `max_size` bytes but at least one entry."""
        offset = self._offset
        if lo <= offset:
            raise Compacted
        if hi > offset + len(self._entries) + 1:
            broken(f"cannot read entry {hi - 1}: the log ends at {self.last_index()}")
        if not self._entries:
            raise Unavailable
        return limit_size(self._entries[lo - offset - 1 : hi - offset - 1], max_size)

    def term(self, index: int) -> int:
        """Return the term at `index`. Raises `Compacted` or `Unavailable` if out of range."""
        at = index - self._offset
        if at <= 0:
            if at < 0:
                raise Compacted
            return self._offset_term
        if at > len(self._entries):
            raise Unavailable
        return self._entries[at - 1].term

    def compacted_stamp(self) -> bytes:
        """Return the last stamp before `first_index`, or b"" if it is unknown."""
        return self._offset_stamp

    def first_index(self) -> int:
        """Return the index of the first entry that has not been compacted."""
        return self._offset + 1

    def last_index(self) -> int:
        """Return the index of the last entry, or of the snapshot if no entry follows it."""
        return self._offset + len(self._entries)

    def snapshot(self) -> Snapshot:
        """Return the latest snapshot."""
        return self._snapshot

    def apply_snapshot(self, snapshot: Snapshot, stamp: bytes = b"") -> None:
        """Replace the log with `snapshot`. `stamp` is its last stamp, if known.

        Raises `SnapshotOutOfDate` if the storage already holds a snapshot with the same or a higher
        index.
        """
        held = self._snapshot.metadata.index
        if held != 0 and held >= snapshot.metadata.index:
            raise SnapshotOutOfDate
        self._snapshot = snapshot
        self._entries = []
        self._offset = snapshot.metadata.index
        self._offset_term = snapshot.metadata.term
        self._offset_stamp = stamp

    def create_snapshot(self, index: int, conf_state: ConfState | None, data: bytes) -> Snapshot:
        """Create, store and return a snapshot at `index`. The entries remain until `compact`.

        If `conf_state` is None, the previous snapshot's configuration is used. Raises
        `SnapshotOutOfDate` unless `index` is past the previous snapshot.
        """
        if index <= self._snapshot.metadata.index:
            raise SnapshotOutOfDate
        if index > self.last_index():
            broken(f"cannot create a snapshot at {index}: the log ends at {self.last_index()}")
        conf = self._snapshot.metadata.conf_state if conf_state is None else conf_state
        self._snapshot = Snapshot(data, SnapshotMetadata(conf, index, self.term(index)))
        return self._snapshot

    def compact(self, index: int) -> None:
        """Discard the entries up to and including `index`, which must have been applied.

        Raises `Compacted` if they were already discarded.
        """
        if index <= self._offset:
            raise Compacted
        if index > self.last_index():
            broken(f"cannot compact up to {index}: the log ends at {self.last_index()}")
        self._offset_term = self.term(index)
        for position in range(index - self._offset - 1, -1, -1):
            if stamp := stamp_of(self._entries[position].data):
                self._offset_stamp = stamp
                break
        self._entries = self._entries[index - self._offset :]
        self._offset = index

    def append(self, entries: list[Entry]) -> None:
        """Append entries. Existing entries at or after `entries[0].index` are discarded first.

        Entries before the log's first index are already compacted and are skipped. A gap between
        the log and the new entries raises `InvariantBroken`.
        """
        if not entries:
            return
        at = entries[0].index - self._offset - 1
        if at == len(self._entries):
            self._entries += entries
            return
        if at + len(entries) <= 0:
            return
        if at < 0:
            entries = entries[-at:]
            at = 0
        if at > len(self._entries):
            broken(f"cannot append entry {entries[0].index}: the log ends at {self.last_index()}")
        self._entries = self._entries[:at] + entries
