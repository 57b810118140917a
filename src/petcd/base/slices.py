"""Time slices: how much work a long operation does before it yields to the event loop.

A time slice is limited by a number of rows and a number of bytes. The row limit depends on the
operation, because the cost per row varies. The byte limit (SLICE_BYTES) is the same for all
operations, because reading, copying and sending one MiB always takes about a millisecond. The byte
limit also bounds the memory that a slice occupies. A slice includes the row that reaches the byte
limit, so an operation makes progress even if a single row exceeds the limit. The largest rows (1.5
MiB by default) fill a slice on their own.

Write a time-sliced operation as a generator, or as a `..._step` method that returns whether work
remains. `tests/unit/test_slices.py` finds such functions and fails unless each is listed in its
table of operations. The test measures the cost of one slice of each listed operation.
"""

from collections.abc import Iterator
from typing import Final

SLICE_BYTES: Final = 512 << 10

Row = tuple[bytes, bytes]


def take_slice(rows: Iterator[Row], rows_max: int) -> tuple[list[Row], bool]:
    """Take (key, value) rows until there are `rows_max` rows or SLICE_BYTES of values.

    Returns the rows taken and a flag. The flag is True if either limit was reached, and False if
    the iterator `rows` ran out first.
    """
    taken: list[Row] = []
    left = SLICE_BYTES
    for row in rows:
        taken.append(row)
        left -= len(row[1])
        if left <= 0 or len(taken) == rows_max:
            return taken, True
    return taken, False
