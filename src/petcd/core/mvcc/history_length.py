"""Estimates the rows since a revision, so that a watch can choose between a scan and a search.

Each revision has one row, and transactions and range deletes have extra rows. The estimate only
affects the cost of a watch, never its events.
"""

from array import array
from bisect import bisect_left
from typing import Final

# One in this many extra rows is recorded.
SAMPLE_ROWS: Final = 64


class HistoryLength:
    """Records the revisions of a sample of the extra rows."""

    __slots__ = ("_revisions", "_unsampled")

    def __init__(self) -> None:
        self._revisions = array("Q")
        self._unsampled = 0

    def add(self, revision: int, extra_rows: int) -> None:
        """Record extra rows at the newest revision."""
        self._unsampled += extra_rows
        while self._unsampled >= SAMPLE_ROWS:
            self._unsampled -= SAMPLE_ROWS
            self._revisions.append(revision)

    def forget(self, revision: int) -> None:
        """Drop the records below the compact revision `revision`."""
        del self._revisions[: bisect_left(self._revisions, revision)]

    def rows(self, first: int, newest: int) -> int:
        """Return the approximate number of rows in the revisions [first, newest]."""
        samples = len(self._revisions) - bisect_left(self._revisions, first)
        return newest + 1 - first + SAMPLE_ROWS * samples
