"""Which keys came and went lately: how a range differed at a revision not long ago.

Kubernetes lists in pages, all at the revision of the first one, and each page tells how many keys
are left. Without this every key of the range, live or dead, is looked up for each page.

Invariant: the records ascend by revision and are complete behind the revision of the first one,
which may be a mark without a key.

It knows nothing of keys that were only overwritten, and is not stored.
"""

from collections import deque
from typing import Final

# So many are looked through in about a millisecond.
RECORDS_MAX: Final = 10_000

NewAndGone = tuple[set[bytes], set[bytes]]


class Turnover:
    """That of one index."""

    __slots__ = ("_records",)

    def __init__(self, revision: int) -> None:
        """It is told of everything behind `revision`."""
        # (main, key, whether it came)
        self._records: deque[tuple[int, bytes, bool]] = deque([(revision, b"", False)], RECORDS_MAX)

    def note(self, main: int, key: bytes, has_come: bool) -> None:
        """A key that was not live was put, or one that was live was deleted."""
        self._records.append((main, key, has_come))

    def forget(self, revision: int) -> None:
        """Nobody asks for less than `revision` any more: let go of the keys up to there."""
        records = self._records
        if records[0][0] <= revision:
            while records and records[0][0] <= revision:
                records.popleft()
            records.appendleft((revision, b"", False))

    def since(self, revision: int, start: bytes, end: bytes) -> NewAndGone | None:
        """The keys in [start, end) that are live and were not at `revision`, and those that were
        and are not; `end` empty: no end. None when the records do not reach so far back."""
        if self._records[0][0] > revision:
            return None
        new: set[bytes] = set()
        gone: set[bytes] = set()
        for main, key, has_come in reversed(self._records):
            if main <= revision:
                break
            if key < start or (end and key >= end):
                continue
            # A key comes and goes in turns, so two of its records cancel each other.
            if key in new:
                new.remove(key)
            elif key in gone:
                gone.remove(key)
            elif has_come:
                new.add(key)
            else:
                gone.add(key)
        return new, gone
