"""Hold-down periods, during which a member that failed does not get the leadership back.

Each repeated failure doubles the period, so a member that fails only while it leads causes fewer
and fewer leader changes. This module is deterministic and does no I/O.
"""

# The hold-down period after a member's first failure, unless the failure is serious.
BRIEF_S = 2.0
DOUBLINGS_MAX = 6
# A member's failures are forgotten this many periods after its last hold-down has ended.
FORGOTTEN_AFTER_PERIODS = 10


class HoldDowns:
    """The failures that one member has seen, by the ID of the member that failed."""

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._by_id: dict[int, tuple[int, float]] = {}  # (failures, end of the hold-down)

    def add(self, member_id: int, now_s: float, *, is_serious: bool = False) -> float:
        """Record a failure, and return the length of the resulting hold-down period."""
        oldest_s = now_s - FORGOTTEN_AFTER_PERIODS * self._period_s
        self._by_id = {one: known for one, known in self._by_id.items() if known[1] > oldest_s}
        failures = max(self._by_id.get(member_id, (0, 0.0))[0] + 1, 2 if is_serious else 1)
        if failures == 1:
            length_s = min(BRIEF_S, self._period_s)
        else:
            length_s = self._period_s * (1 << min(failures - 2, DOUBLINGS_MAX))
        self._by_id[member_id] = (failures, now_s + length_s)
        return length_s

    def held(self, now_s: float) -> list[int]:
        """Return the IDs of the members whose hold-down period has not ended."""
        return [member_id for member_id, (_, end_s) in self._by_id.items() if now_s < end_s]
