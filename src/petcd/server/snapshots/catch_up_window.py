"""Bounds the Raft log that a leader keeps in memory for followers that need a snapshot.

The window consists of the newest applied entries, and all followers share it. It slides, and does
not start at a snapshot's index, because the leader cannot tell which snapshot a follower is still
installing. A follower catches up if the writes during the creation, transfer and installation of a
snapshot fit into the window. Otherwise it gets another snapshot.
"""

from typing import Final

from petcd.core.raft.log import Log
from petcd.core.raft.types import Entry, payloads_size

# The window has this size, plus a multiple of the size of the data. A link that can carry the
# writes transfers a snapshot before they add up to its size. The rest is for the installation.
BASE_BYTES = 64 << 20
DATA_MULTIPLE: Final = 2
# The window takes at most one part in this many of the memory that would be free without it.
FREE_MEMORY_PARTS: Final = 3
# The memory of an entry's Python objects, which exceeds the data of a small entry.
ENTRY_OVERHEAD_BYTES: Final = 200
# The window's start advances over this many entries per read of the log.
READ_ENTRIES = 1024


class CatchUpWindow:
    """Tracks the size of the entries in (`_after`, `_last`], so that no call reads all of them."""

    def __init__(self) -> None:
        self._after = self._last = self._size_bytes = 0

    def slide(self, log: Log, *, applied: int, data_bytes: int, free_bytes: int) -> int:
        """Move the window's end to the index `applied`, and return the last index before it."""
        if self._after < log.compacted:
            self._after = self._last = log.compacted
            self._size_bytes = 0
        if applied > self._last:
            self._size_bytes += _memory_bytes(log.between(self._last, applied))
            self._last = applied
        affordable_bytes = (free_bytes + self._size_bytes) // FREE_MEMORY_PARTS
        self._shrink(log, min(BASE_BYTES + DATA_MULTIPLE * data_bytes, affordable_bytes))
        return self._after

    def _shrink(self, log: Log, bytes_max: int) -> None:
        while self._size_bytes > bytes_max and self._after < self._last:
            end = min(self._after + READ_ENTRIES, self._last)
            for entry in log.between(self._after, end):
                self._size_bytes -= len(entry.data) + ENTRY_OVERHEAD_BYTES
                self._after = entry.index
                if self._size_bytes <= bytes_max:
                    return


def _memory_bytes(entries: list[Entry]) -> int:
    return payloads_size(entries) + ENTRY_OVERHEAD_BYTES * len(entries)
