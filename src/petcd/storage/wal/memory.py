"""An in-memory WAL, for embedded members and tests.

Like a WAL on disk, it survives a restart of its member. Synced data is always retained. Unsynced
data is retained unless a power loss is simulated.

    save --> unsynced batches --sync--> entries and hard state --replay--> the next run
                   |
             lose_unsynced
"""

from collections.abc import Iterator

from petcd.core.raft.types import ConfState, Entry, HardState
from petcd.storage.reserve import Reserve
from petcd.storage.wal.reader import Replay


class MemoryWal:
    """An in-memory implementation of `petcd.server.start.opening.WriteAheadLog`.

    `metadata` identifies the member. `start` is (index, term) of the last snapshot record, after
    which a restarted member resumes.
    """

    def __init__(self, metadata: bytes) -> None:
        self.metadata = metadata
        self.start = (0, 0)
        self._start_stamp = b""
        self.bytes_written = 0
        self.reserve = Reserve()
        self._unsynced: list[tuple[HardState | None, list[Entry]]] = []
        self._entries: list[Entry] = []  # Their indexes are consecutive.
        self._hard_state = HardState()

    def save(self, hard_state: HardState | None, entries: list[Entry]) -> None:
        """Buffer a batch until the next sync.

        The batch's entries replace every stored entry whose index is at least the batch's first
        index.
        """
        self.bytes_written += sum([len(entry.data) for entry in entries])
        self._unsynced.append((hard_state, entries))

    def sync(self) -> None:
        """Mark all saved batches as durable."""
        for hard_state, entries in self._unsynced:
            if hard_state is not None:
                self._hard_state = hard_state
            if entries:
                self._replace_from(entries[0].index)
                self._entries += entries
        self._unsynced.clear()

    def _replace_from(self, index: int) -> None:
        held = self._entries
        if held and held[-1].index + 1 != index:
            kept = index - held[0].index
            # `index` normally follows the last stored entry or overwrites a stored entry. If it
            # does neither, a snapshot has replaced the log, so drop all stored entries.
            del held[kept if 0 <= kept <= len(held) else 0 :]

    def save_snapshot(
        self, index: int, term: int, conf_state: ConfState | None, stamp: bytes = b""
    ) -> None:
        """Record that a snapshot up to `index` is durable."""
        self.sync()
        self.start, self._start_stamp = (index, term), stamp

    def release_to(self, index: int) -> None:
        """Drop the entries before `index`, but keep any that are newer than the last snapshot."""
        if self._entries:
            last = min(index - 1, self.start[0])
            del self._entries[: max(0, last + 1 - self._entries[0].index)]

    def purge(self, segments_max: int) -> list[str]:
        """Return an empty list, since there are no segment files to remove."""
        return []

    def verify(self) -> Iterator[None]:
        """Return no steps, since there are no files to read."""
        return iter(())

    def rewrite(
        self, index: int, term: int, conf_state: ConfState, entries: list[Entry], stamp: bytes = b""
    ) -> str:
        """Replace the stored entries with `entries`, which follow the snapshot at `index`."""
        self.save_snapshot(index, term, conf_state, stamp)
        self._entries = entries[:]
        return ""

    def close(self) -> None:
        """Sync the saved batches, as on a clean shutdown."""
        self.sync()

    def lose_unsynced(self) -> None:
        """Simulate a power loss by dropping the unsynced batches."""
        self._unsynced.clear()

    def replay(self) -> Replay:
        """Return the state that a restarted member would read."""
        replay = Replay()
        replay.metadata = self.metadata
        replay.hard_state = self._hard_state
        replay.entries = [entry for entry in self._entries if entry.index > self.start[0]]
        replay.start_stamp = self._start_stamp
        return replay
