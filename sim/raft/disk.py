"""One node's WAL and the applied index of its database, which are all that survives a crash."""

from random import Random

from petcd.core.raft.types import Entry, HardState, SnapshotMetadata
from sim.check.durable import Durable

Record = SnapshotMetadata | Entry | HardState


class Disk:
    """Stores a write record by record, and reports the stored records to `durable`.

    Attributes:
        entries: The stored entries after `compacted`.
        applied: The index up to which the state machine is stored.
        unsynced: A hard state that the next write stores.
    """

    def __init__(self, durable: Durable) -> None:
        self.hard_state = HardState()
        self.compacted = 0
        self.entries: list[Entry] = []
        self.applied = 0
        self.unsynced: HardState | None = None
        self._durable = durable
        self._writing: list[Record] = []

    def begin_write(self, snapshot: SnapshotMetadata | None, entries: list[Entry]) -> None:
        """Start to write a snapshot, the entries and the unsynced hard state, in this order."""
        self._writing = [*entries] if snapshot is None else [snapshot, *entries]
        if self.unsynced is not None:
            self._writing.append(self.unsynced)
        self.unsynced = None

    def end_write(self) -> None:
        """Make the running write durable."""
        self._store(len(self._writing))

    def crash(self, rng: Random, applied: int) -> None:
        """Keep a random part of what is not synced. `applied` is the node's applied index."""
        if not self._writing:
            self.begin_write(None, [])
        self._store(rng.randint(0, len(self._writing)))
        self.applied = rng.randint(self.applied, max(self.applied, applied))
        hard = self.hard_state
        if self.entries and self.entries[-1].term > hard.term:
            # The server takes the term from the last entry, if the hard state after it was lost.
            self._store_hard_state(HardState(self.entries[-1].term, 0, hard.commit))
        self._durable.synced()

    def compact(self, index: int) -> None:
        """Store the state machine up to `index`, and drop the entries that it covers."""
        del self.entries[: index - self.compacted]
        self.compacted, self.applied = index, max(index, self.applied)

    def _store(self, count: int) -> None:
        for record in self._writing[:count]:
            if isinstance(record, Entry):
                self.entries[record.index - self.compacted - 1 :] = [record]
                self._durable.saved(None, [record])
            elif isinstance(record, HardState):
                self._store_hard_state(record)
            else:
                self._store_snapshot(record)
        self._writing = []
        self._durable.synced()

    def _store_hard_state(self, hard_state: HardState) -> None:
        self.hard_state = hard_state
        self._durable.saved(hard_state, [])

    def _store_snapshot(self, snapshot: SnapshotMetadata) -> None:
        """A snapshot takes effect together with a hard state that commits it."""
        hard = self._writing[-1]
        assert isinstance(hard, HardState), "accepting a snapshot advances the commit index"
        if not self._durable.holds(snapshot.index, snapshot.term):
            self.entries = []
        self.compact(snapshot.index)
        self._durable.snapshot(snapshot.index, snapshot.term)
        self._store_hard_state(HardState(hard.term, hard.vote, snapshot.index))
        self._durable.synced()
