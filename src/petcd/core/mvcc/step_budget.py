"""Limits the work that one step of a large write does before the event loop runs again.

Work is measured in units. One unit is the cost of deleting one key: 3 to 8 microseconds.
"""

from __future__ import annotations

from typing import Final

# The default number of work units per step.
STEP_WORK: Final = 200
# Reading, copying or writing this many bytes costs one unit.
UNIT_BYTES: Final = 1024


class StepBudget:
    """The work that the current step of a generator may still do."""

    __slots__ = ("_left", "step_work")

    def __init__(self, step_work: int) -> None:
        self.step_work = step_work
        self._left = step_work

    def spend(self, units: int) -> bool:
        """Count `units` of work as done, and return whether the caller must yield now."""
        self._left -= units
        if self._left > 0:
            return False
        self._left = self.step_work
        return True
