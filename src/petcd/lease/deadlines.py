"""A priority queue of lease deadlines: a heap with lazy deletion and one valid entry per ID.

Changing or removing a deadline does not search the heap. The old entry remains, and is recognized
as stale when it reaches the top, because its time differs from the one in `_due`.

    _due   id -> time             the current deadlines
    _heap  (time, id), ...        every item of _due, plus stale entries

Invariants: the heap never has more than twice as many entries as there are deadlines, plus a
constant. IDs with equal deadlines are returned in ID order.

The caller decides what a deadline means and supplies the current time.
"""

import heapq

# The heap is rebuilt when its stale entries outnumber the current deadlines by more than this.
STALE_ENTRIES_MIN = 64


class Deadlines:
    """One deadline per lease ID. An update is amortized O(log n); finding the earliest is O(1)."""

    __slots__ = ("_due", "_heap")

    def __init__(self) -> None:
        self._due: dict[int, float] = {}
        self._heap: list[tuple[float, int]] = []

    def __len__(self) -> int:
        return len(self._due)

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._due

    def set(self, lease_id: int, time_s: float) -> None:
        """Set the ID's deadline, replacing any existing one."""
        self._due[lease_id] = time_s
        heapq.heappush(self._heap, (time_s, lease_id))
        self._bound()

    def discard(self, lease_id: int) -> None:
        """Remove the ID's deadline, if it has one."""
        if self._due.pop(lease_id, None) is not None:
            self._bound()

    def clear(self) -> None:
        """Remove all deadlines."""
        self._due.clear()
        self._heap.clear()

    def next_s(self) -> float | None:
        """Return the earliest deadline, or None if there is none."""
        self._drop_stale()
        return self._heap[0][0] if self._heap else None

    def first_due(self, now_s: float) -> int | None:
        """Return the ID with the earliest deadline if it is due at `now_s`, or else None."""
        self._drop_stale()
        if not self._heap or self._heap[0][0] > now_s:
            return None
        return self._heap[0][1]

    def move_first(self, lease_id: int, time_s: float) -> None:
        """Set a new deadline for the ID that `first_due` has just returned."""
        assert self._heap[0][1] == lease_id, lease_id
        self._due[lease_id] = time_s
        heapq.heapreplace(self._heap, (time_s, lease_id))

    def skip(self, span_s: float) -> None:
        """Move every deadline `span_s` seconds earlier."""
        self._due = {lease_id: time_s - span_s for lease_id, time_s in self._due.items()}
        self._rebuild()

    def _drop_stale(self) -> None:
        heap, due = self._heap, self._due
        while heap and due.get(heap[0][1]) != heap[0][0]:
            heapq.heappop(heap)

    def _bound(self) -> None:
        if len(self._heap) > 2 * len(self._due) + STALE_ENTRIES_MIN:
            self._rebuild()

    def _rebuild(self) -> None:
        self._heap = [(time_s, lease_id) for lease_id, time_s in self._due.items()]
        heapq.heapify(self._heap)
