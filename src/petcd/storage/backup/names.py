"""The names of the files in a timeline's directory.

::

    snapshot-<index>-r<revision>-<time>-<run>.backup
    segment-<start index>-<index>-r<start revision>-<revision>-<time>-<run>.backup
    <name of a run's newest file>.latest            empty; reveals a missing last file
    <name of the oldest retained snapshot>.oldest   empty; older files were removed by retention
    <name of a snapshot>.alive                      empty; the state was still current at that time

A run is `<writer>x<random digits>`, and in format 1 only `<writer>`. A `g` after the run marks a
segment that fills a gap. Older releases parse these names, and so reject the files instead of
overlooking them.

A name describes the file's contents, so listing a backup needs neither reads nor the key.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from petcd.storage.backup.records import Mark, Position

LATEST: Final = ".latest"
OLDEST: Final = ".oldest"
ALIVE: Final = ".alive"
SNAPSHOT_REQUEST: Final = ".snapshot-request"
"""The file with which `petcd backup snapshot` requests a snapshot from a timeline's writers."""
SPARES: Final = ".spare-"
"""Followed by a writer's name, the directory of that writer's spare files (see `spares`)."""
GAP: Final = "g"
TIMELINE: Final = re.compile(r"[0-9a-z][0-9a-z-]*")
WRITER: Final = re.compile(r"[0-9a-w]+")
WATCH_WRITER: Final = "run"
"""The writer name of `petcd backup run`. A member's writer name is its member ID."""
_TAIL: Final = r"-(\d{8}T\d{6}\.\d{3}Z)-([0-9a-z]+)\.backup"
_SNAPSHOT: Final = re.compile(r"snapshot-(\d+)-r(\d+)" + _TAIL, re.ASCII)
_SEGMENT: Final = re.compile(r"segment-(\d+)-(\d+)-r(\d+)-(\d+)" + _TAIL, re.ASCII)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


class BackupFile(NamedTuple):
    """A snapshot of the state at `end`, or a segment with the changes from `start` to `end`."""

    name: str
    is_snapshot: bool
    start: Position
    end: Mark
    run: str
    fills_gap: bool = False

    @property
    def writer(self) -> str:
        """The member ID, or WATCH_WRITER."""
        return self.run.partition("x")[0]

    @property
    def is_format_1(self) -> bool:
        """Whether the file has no start record, so that its ancestry is unknown."""
        return "x" not in self.run

    def order(self) -> tuple[Position, Mark, str]:
        """Return the key that sorts files by their start."""
        return self.start, self.end, self.name


def file_name(start: Position | None, end: Mark, run: str) -> str:
    """Return the name of a segment, or of a snapshot if `start` is None.

    A name cannot repeat, because `run` is unique (see `writing`), and each segment or snapshot of a
    run ends at a later position or time than the one before (see `SegmentRotation.mark`). A merged
    segment spans more than any of its parts. Only a merge that is repeated after a crash produces a
    name twice, and then with the same records.
    """
    moment = _EPOCH + end.time_ms * _MILLISECOND
    tail = f"{moment:%Y%m%dT%H%M%S}.{end.time_ms % 1000:03d}Z-{run}.backup"
    if start is None:
        return f"snapshot-{end.index:012d}-r{end.revision}-{tail}"
    return f"segment-{start.index:012d}-{end.index:012d}-r{start.revision}-{end.revision}-{tail}"


def parse_name(name: str) -> BackupFile | None:
    """Return what a file name says about the file, or None if it is not a backup file's name."""
    if match := _SEGMENT.fullmatch(name):
        start_index, index, start_revision, revision, time, run = match.groups()
    elif match := _SNAPSHOT.fullmatch(name):
        index, revision, time, run = match.groups()
        start_index, start_revision = index, revision
    else:
        return None
    try:
        end = Mark(int(index), int(revision), milliseconds_of(datetime.fromisoformat(time)))
    except ValueError:
        return None
    start = Position(int(start_index), int(start_revision))
    return BackupFile(
        name, match.re is _SNAPSHOT, start, end, run.removesuffix(GAP), run.endswith(GAP)
    )


def is_covered(file: BackupFile, *, by: BackupFile) -> bool:
    """Return whether the segment `by` can be the result of merging `file` with other segments."""
    is_same_run = not file.is_snapshot and file.run == by.run
    return is_same_run and by.start <= file.start and file.end <= by.end


def is_expired(file: BackupFile, oldest: BackupFile) -> bool:
    """Return whether `file` is unnecessary for restoring the snapshot `oldest` and later states."""
    if file.start.index == file.end.index:
        return file.end < oldest.end  # An idle cluster's snapshots differ only in their time.
    return file.end.index <= oldest.end.index


def milliseconds_of(moment: datetime) -> int:
    """Convert a datetime with a time zone to milliseconds since the Unix epoch."""
    return (moment - _EPOCH) // _MILLISECOND


def format_time(time_ms: int) -> str:
    """Format milliseconds since the Unix epoch as an RFC 3339 time in UTC."""
    moment = _EPOCH + time_ms * _MILLISECOND
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
