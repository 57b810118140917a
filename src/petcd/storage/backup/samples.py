"""Compares two histories by their last revisions before a position.

A row of the key bucket has its revision, its value, and its key's version and creation revision.
Two histories that have diverged therefore differ in these rows, unless both have made exactly the
same last `REVISIONS` writes at the same revisions.
"""

import os
import zlib
from bisect import bisect_left
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import pairwise
from typing import Final

from petcd.base.buckets import Row
from petcd.core.mvcc.revision import main_bound, parse_row_key
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.names import BackupFile
from petcd.storage.backup.reading import read_records, read_start
from petcd.storage.backup.records import Mark, Position, Rows, Tail

REVISIONS: Final = 32
# The rows that are sampled per revision. A range delete can have millions.
_ROWS_MAX: Final = 128
# Writers repeat their comparisons every minute, and mostly for the same files.
_CACHED_FILES: Final = 256


@dataclass(slots=True)
class Sample:
    """What one history contains shortly before and at `revision`.

    Attributes:
        rows: (revision, checksum) of each known row.
        complete: The revisions of which no row is missing.
        marks: Known states of the history.
    """

    revision: int
    rows: set[tuple[int, int]] = field(default_factory=set)
    complete: set[int] = field(default_factory=set)
    marks: set[Mark] = field(default_factory=set)

    @property
    def bounds(self) -> tuple[bytes, bytes]:
        """The range of the row keys that the sample covers."""
        return main_bound(max(self.revision - REVISIONS + 1, 0)), main_bound(self.revision + 1)

    def add_rows(self, rows: list[Row]) -> None:
        """Add the rows within `bounds`, from sorted rows of the key bucket."""
        low, high = (bisect_left(rows, (bound,)) for bound in self.bounds)
        for key, value in rows[low:high]:
            revision, sub, _ = parse_row_key(key)
            if sub < _ROWS_MAX:
                self.rows.add((revision, zlib.crc32(value, zlib.crc32(key))))

    def add_complete(self, *, after: int, last: int) -> None:
        """Note that all rows of these revisions have been added."""
        first = max(after, self.revision - REVISIONS) + 1
        self.complete.update(range(first, min(last, self.revision) + 1))

    def tail(self, auth: int = 0) -> Tail:
        """Return the sample in the form that a snapshot stores."""
        return Tail(tuple(sorted(self.rows)), tuple(sorted(self.complete)), auth)

    def contradiction(self, other: Sample) -> str:
        """Return why the two samples cannot be of one history, or an empty string."""
        for one, two in ((self, other), (other, self)):
            if found := [number for number, _ in one.rows - two.rows if number in two.complete]:
                return f"revision {min(found)} differs"
        marks = sorted(self.marks | other.marks)
        for a, b in pairwise(marks):
            if a.revision > b.revision or (a.index == b.index and a.revision != b.revision):
                return f"the revision at index {b.index} differs"
        for a, b in pairwise(mark for mark in marks if mark.auth):
            if a.auth != b.auth and (a.index == b.index or a.auth >> 32 >= b.auth >> 32):
                return f"the users and roles at index {b.index} differ"
        return ""

    def ends_in(self, other: Sample) -> bool:
        """Return whether `other` has a row of this sample's last known revision."""
        shared = self.rows & other.rows
        return bool(shared) and max(shared)[0] == max(self.rows)[0]


def read_sample(
    timeline: Timeline, files: Iterable[BackupFile], at: Position, keys: Keys | None
) -> Sample:
    """Sample `files` at a position, and skip the unreadable files. Raises OSError."""
    sample = Sample(at.revision)
    for file in files:
        if _is_near(file, at):
            path = timeline.path(file)
            part = _sample_file(path, os.stat(path).st_ctime_ns, file, at, keys)
            sample.rows |= part.rows
            sample.complete |= part.complete
            sample.marks |= part.marks
    return sample


def _is_near(file: BackupFile, at: Position) -> bool:
    start, end = file.start, file.end
    if file.is_snapshot:
        return abs(end.revision - at.revision) < REVISIONS
    has_rows = max(start.revision, at.revision - REVISIONS) < min(end.revision, at.revision)
    return has_rows or start.index < at.index <= end.index


@lru_cache(_CACHED_FILES)
def _sample_file(
    path: str, changed_ns: int, file: BackupFile, at: Position, keys: Keys | None
) -> Sample:
    sample, marks = Sample(at.revision), [Mark(*file.start, 0)]
    try:
        if file.is_snapshot:
            rows, complete, auth = read_start(path, keys).tail
            window = range(at.revision - REVISIONS + 1, at.revision + 1)
            sample.rows = {row for row in rows if row[0] in window}
            sample.complete = {number for number in complete if number in window}
            sample.marks = {file.end._replace(auth=auth)}
            return sample
        for record in read_records(path, keys):
            if isinstance(record, Rows):
                sample.add_rows(record.rows)
            elif isinstance(record, Mark) and record.index <= file.end.index:
                marks.append(record)
    except BackupError:
        return Sample(at.revision)
    sample.rows = {row for row in sample.rows if row[0] <= file.end.revision}
    sample.add_complete(after=file.start.revision, last=file.end.revision)
    middle = bisect_left(marks, at.index, key=lambda mark: mark.index)
    sample.marks = set(marks[max(middle - REVISIONS, 0) : middle + 2])
    return sample
