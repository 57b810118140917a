"""Time slices: how much work a long operation does before it yields to the event loop.

A time slice is limited by a number of rows and a number of bytes. The row limit depends on the
operation, because the cost per row varies. The byte limit is the same for all operations: reading,
copying and sending one MiB takes about a millisecond, and the data read occupies memory. A slice
ends with the row that fills it, so a row of any size makes progress. The largest rows (1.5 MiB by
default) fill a slice on their own.

Write a time-sliced operation as a generator, or as a `..._step` method that returns whether work
remains. `tests/unit/test_slices.py` finds such functions and requires an entry for each in its
table, which measures the cost of their slices.
"""

from collections.abc import Iterator
from typing import Final

SLICE_BYTES: Final = 512 << 10

Row = tuple[bytes, bytes]


def take_slice(rows: Iterator[Row], rows_max: int) -> tuple[list[Row], bool]:
    """Take one slice of (key, value) rows. Also return whether it is full, so more may follow."""
    taken: list[Row] = []
    left = SLICE_BYTES
    for row in rows:
        taken.append(row)
        left -= len(row[1])
        if left <= 0 or len(taken) == rows_max:
            return taken, True
    return taken, False
