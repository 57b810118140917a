"""The window of appends that were sent to one node and are not yet acknowledged.

Each append is recorded as the index of its last entry and its payload size. The window is full at
`max_count` appends or `max_bytes` bytes. The byte limit is soft: the append that fills the window
may take the total above `max_bytes`. Indexes must be added in increasing order.
"""

from __future__ import annotations

from collections import deque

from petcd.core.raft.errors import broken
from petcd.core.raft.kinds import NO_LIMIT


class Inflights:
    """A bounded queue of (last index, payload bytes) for appends in flight."""

    __slots__ = ("_queue", "count", "max_bytes", "max_count", "size_bytes")

    def __init__(self, max_count: int, max_bytes: int = NO_LIMIT) -> None:
        self.max_count = max_count
        self.max_bytes = max_bytes if max_bytes else NO_LIMIT
        self.count = 0
        self.size_bytes = 0
        self._queue: deque[tuple[int, int]] = deque()

    def add(self, index: int, size_bytes: int) -> None:
        """Record a sent append whose last entry is `index`. The window must not be full."""
        if self.is_full():
            broken(f"entry {index} was sent although the inflight window is full")
        self._queue.append((index, size_bytes))
        self.count += 1
        self.size_bytes += size_bytes

    def free_to(self, index: int) -> None:
        """Remove from the window every append whose last entry is at or before `index`."""
        queue = self._queue
        while queue and queue[0][0] <= index:
            self.size_bytes -= queue.popleft()[1]
            self.count -= 1

    def clear(self) -> None:
        """Free all appends in flight."""
        if self.count:
            self._queue.clear()
            self.count = 0
            self.size_bytes = 0

    def is_full(self) -> bool:
        """Return whether the window is full, so that no more entries may be sent."""
        return self.count >= self.max_count or self.size_bytes >= self.max_bytes
