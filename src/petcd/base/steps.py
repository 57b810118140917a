"""How much work a long operation does in one step, before the event loop runs again.

A step takes about a millisecond. Work is counted, not timed, so the simulator can repeat a run. A
loop over items of equal cost takes the step size below that matches their cost. Mixed work is
counted with a `StepBudget`. Only code that cannot know the cost of an item, such as a callback,
also checks the scheduler's clock (`Scheduler.is_step_over`).

Write a long operation as a generator that yields between steps, or as a `..._step` method that
returns whether work remains. A test finds such functions and measures their steps.

The simulator varies the step sizes, so read them as `steps.STEP_ROWS`, and not on import.
"""

from collections.abc import Generator, Iterator
from heapq import merge
from typing import Any, Final

STEP_ITEMS = 1024
"""For items of about a microsecond each, such as the fields of a message."""
STEP_KEYS = 350
"""For items of 2 to 3 microseconds each, such as keys that are read or hashed."""
STEP_ROWS = 200
"""For items of about 5 microseconds each, such as rows that are decoded, written or deleted."""
STEP_REQUESTS = 128
"""For items of 10 microseconds or more, such as requests that are served or failed."""
STEP_BYTES = 512 << 10
"""The bytes that a step reads or copies, which also bounds its memory. A step includes the row that
reaches this limit, so an operation makes progress even if one row is larger."""

# Copying this many bytes counts as one of STEP_ITEMS, and as one of STEP_ROWS.
ITEM_BYTES: Final = 512
ROW_BYTES: Final = 1024

Row = tuple[bytes, bytes]


class StepBudget:
    """Counts the work of a generator, and of the generators that it delegates to."""

    __slots__ = ("_left", "step_work")

    def __init__(self, step_work: int = 0) -> None:
        """`step_work` is the work of one step, by default `STEP_ITEMS`."""
        self.step_work = step_work or STEP_ITEMS
        self._left = self.step_work

    def spend(self, units: int = 1) -> bool:
        """Count `units` of work as done, and return whether the caller must yield now."""
        self._left -= units
        if self._left > 0:
            return False
        self._left = self.step_work
        return True

    def charge(self, units: int) -> None:
        """Count `units` of work at a point where the caller cannot yield."""
        self._left -= units


def finish[T](steps: Generator[None, None, T]) -> T:
    """Run all steps of a generator without pausing, and return its result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


def sort_steps[T](items: list[T]) -> Generator[None, None, list[T]]:
    """Return the items in ascending order. `items` is empty afterwards."""
    runs: list[list[Any]] = []
    while items:
        run: list[Any] = items[-4 * STEP_ITEMS :]
        del items[-4 * STEP_ITEMS :]
        run.sort()
        if not items and not runs:
            return run
        runs.append(run)
        yield
    ordered: list[T] = []
    for item in merge(*runs):
        ordered.append(item)
        if len(ordered) % STEP_ITEMS == 0:
            yield
    return ordered


def take_rows(rows: Iterator[Row], rows_max: int) -> tuple[list[Row], bool]:
    """Take (key, value) rows until there are `rows_max` rows or STEP_BYTES of values.

    Returns the rows taken and a flag. The flag is True if either limit was reached, and False if
    the iterator `rows` ran out first.
    """
    taken: list[Row] = []
    left = STEP_BYTES
    for row in rows:
        taken.append(row)
        left -= len(row[1])
        if left <= 0 or len(taken) == rows_max:
            return taken, True
    return taken, False
