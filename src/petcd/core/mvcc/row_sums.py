"""The CRC-32C of the key bucket in blocks of rows, so that a compaction hashes only what changed.

A CRC is linear: ``crc(a + b) = crc(a) * x^(8 * len(b)) + crc(b)``, modulo the CRC's polynomial. A
block therefore stores its CRC and that power of x, and blocks are joined without their rows.

etcd reads every row in every compaction, so its hash also changes when a stored row becomes
corrupt. Here, row checksums and the scrub detect that fault. The hash still exposes a member that
applied an entry differently, because every row is read from the backend before it counts.

Invariant: the blocks cover the bucket from its start, without gaps. They cover only completed
revisions, whose rows never change. The caller reports each deleted row to `RowSums.forget`.

Source: zlib combines two CRCs with the same algebra.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Generator
from typing import Final

import google_crc32c

from petcd.base import steps
from petcd.base.buckets import Rows
from petcd.base.steps import ROW_BYTES, StepBudget
from petcd.base.untracked import untracked
from petcd.core.mvcc.revision import KEY_BUCKET

# A deleted row makes the next hash read at most this many rows. A block takes about 200 bytes.
BLOCK_ROWS = 64
# Bounds a scan of adjacent blocks, because a scan does not pause within deleted rows.
SCAN_BLOCKS = 8
# Polynomials have the coefficient of x^0 in the highest of their 32 bits.
_POLYNOMIAL: Final = 0x82F63B78
_ONE: Final = 1 << 31

# (CRC, x^(8 * bytes), number of rows)
Sum = tuple[int, int, int]
_EMPTY: Final[Sum] = (0, _ONE, 0)


def sum_of(data: bytes, rows: int = 0) -> Sum:
    """Return the sum of `data`. By linearity, a start value of 1 adds the power of x to the CRC."""
    crc: int = google_crc32c.extend(0, data)
    shifted: int = google_crc32c.extend(_ONE, data)
    return crc, crc ^ shifted, rows


def join_sums(first: Sum, second: Sum) -> Sum:
    """Return the sum of the concatenated data."""
    first_crc, first_power, first_rows = first
    crc, factor, rows = second
    power, bit = 0, _ONE
    while bit:  # multiplies both polynomials of `first` by `factor`
        if first_crc & bit:
            crc ^= factor
        if first_power & bit:
            power ^= factor
        factor = factor >> 1 ^ _POLYNOMIAL if factor & 1 else factor >> 1
        bit >>= 1
    return crc, power, first_rows + rows


class RowSums:
    """The sums of adjacent blocks of rows. Block n ends before the row key ``_ends[n]``."""

    __slots__ = ("_ends", "_sums")

    def __init__(self) -> None:
        self._ends: list[bytes] = untracked([])
        self._sums: list[Sum | None] = untracked([])  # None if the block has to be read

    def forget(self, row: bytes) -> None:
        """Record that a row was deleted."""
        n = bisect_right(self._ends, row)
        if n < len(self._sums):
            self._sums[n] = None

    def sum_steps(self, backend: Rows, low: bytes, high: bytes) -> Generator[None, None, Sum]:
        """Return the sum of the rows in [low, high). No row may be deleted between the steps."""
        first = self._split(low) if low else 0
        stop = self._split(high)
        blocks, budget = RowSums(), StepBudget(steps.STEP_KEYS)
        total = _EMPTY
        for n in range(first, stop):
            known, end = self._sums[n], self._ends[n]
            if budget.spend(BLOCK_ROWS if known is None else 1):
                yield
            if known is None:
                if n % SCAN_BLOCKS and n + 1 < stop and self._sums[n + 1] is None:
                    continue  # one scan reads both blocks
                known = _EMPTY
                for rows in backend.scan_chunks(KEY_BUCKET, low, end, BLOCK_ROWS):
                    data = b"".join([part for row in rows for part in row])
                    read = sum_of(data, len(rows))
                    blocks._append(rows[-1][0] + b"\0", read)
                    total = join_sums(total, read)
                    if budget.spend(len(rows) + len(data) // ROW_BYTES):
                        yield
            blocks._append(end, known)
            total, low = join_sums(total, known), end
        self._ends[first:stop], self._sums[first:stop] = blocks._ends, blocks._sums
        return total

    def _split(self, bound: bytes) -> int:
        """Make a block end at `bound`, and return the position of the next block."""
        n = bisect_left(self._ends, bound)
        if n == len(self._ends) or self._ends[n] != bound:
            self.forget(bound)
            self._ends.insert(n, bound)
            self._sums.insert(n, None)
        return n + 1

    def _append(self, end: bytes, block: Sum) -> None:
        """Add a block. Small neighbours are joined, so the average block stays half full."""
        last = self._sums[-1] if self._sums else None
        if last is not None and last[2] + block[2] <= BLOCK_ROWS:
            self._ends[-1], self._sums[-1] = end, join_sums(last, block)
        else:
            self._ends.append(end)
            self._sums.append(block)
