"""A priority queue of lease deadlines, with one deadline per ID.

    _due      id -> time
    _ordered  (time, id), ...    the same deadlines in a sorted list

No operation except `skip` and `clear` touches all deadlines, so revoking many leases never causes
a long pause. IDs with equal deadlines are returned in ID order.

The caller decides what a deadline means and supplies the current time.
"""

from sortedcontainers import SortedList


class Deadlines:
    """One deadline per lease ID. An update is O(log n); finding the earliest is O(1)."""

    __slots__ = ("_due", "_ordered")

    def __init__(self) -> None:
        self._due: dict[int, float] = {}
        self._ordered = SortedList()

    def __len__(self) -> int:
        return len(self._due)

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._due

    def set(self, lease_id: int, time_s: float) -> None:
        """Set the ID's deadline, replacing any existing one."""
        self.discard(lease_id)
        self._due[lease_id] = time_s
        self._ordered.add((time_s, lease_id))

    def discard(self, lease_id: int) -> None:
        """Remove the ID's deadline, if it has one."""
        time_s = self._due.pop(lease_id, None)
        if time_s is not None:
            self._ordered.remove((time_s, lease_id))

    def clear(self) -> None:
        """Remove all deadlines."""
        self._due.clear()
        self._ordered.clear()

    def next_s(self) -> float | None:
        """Return the earliest deadline, or None if there is none."""
        return self._due[self._ordered[0][1]] if self._due else None

    def first_due(self, now_s: float) -> int | None:
        """Return the ID with the earliest deadline if it is due at `now_s`, or else None."""
        if not self._due or self._ordered[0][0] > now_s:
            return None
        lease_id: int = self._ordered[0][1]
        return lease_id

    def move_first(self, lease_id: int, time_s: float) -> None:
        """Set a new deadline for the ID that `first_due` has just returned."""
        first = self._ordered.pop(0)
        assert first[1] == lease_id, (first, lease_id)
        self._due[lease_id] = time_s
        self._ordered.add((time_s, lease_id))

    def skip(self, span_s: float) -> None:
        """Move every deadline `span_s` seconds earlier."""
        self._due = {lease_id: time_s - span_s for lease_id, time_s in self._due.items()}
        self._ordered = SortedList((time_s, lease_id) for lease_id, time_s in self._due.items())
