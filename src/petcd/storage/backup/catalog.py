"""Lists the timelines in a backup directory and their restorable ranges, from file names alone.

A state is restorable if a snapshot and an unbroken series of segments lead to it. The segments may
overlap, and may come from different writers. Files with other names are ignored.
"""

import os
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.names import (
    ALIVE,
    LATEST,
    OLDEST,
    TIMELINE,
    BackupFile,
    is_expired,
    parse_name,
)
from petcd.storage.backup.records import Mark, Run


class Range(NamedTuple):
    """Every state from `first` to `last` is restorable."""

    first: Mark
    last: Mark


@dataclass(frozen=True, slots=True)
class Timeline:
    """The files of a timeline, or of one of its branches (see `ancestry`), sorted by their start.

    Attributes:
        latest: The files that `.latest` markers name, whether or not these files exist.
        oldest: The snapshots that `.oldest` markers name, whether or not these snapshots exist.
        alive: The states and times that `.alive` markers name.
        runs: The runs that contribute files to a branch.
        whole_runs: The runs that belong to a branch up to their end.
        fork: The last run of a branch, if the timeline has several branches.
        unreadable: The files that the reader's keys cannot decrypt. A branch has them in `latest`.
        unnamed: By name, the path of each segment that is still in a spare file (see `spares`).
    """

    directory: str
    name: str
    snapshots: list[BackupFile]
    segments: list[BackupFile]
    latest: list[BackupFile]
    oldest: list[BackupFile]
    alive: list[BackupFile]
    runs: dict[str, Run] = field(default_factory=dict)
    whole_runs: frozenset[str] = frozenset()
    fork: str = ""
    unreadable: list[BackupFile] = field(default_factory=list)
    unnamed: dict[str, str] = field(default_factory=dict)

    @property
    def label(self) -> str:
        """The value of --timeline that selects this branch."""
        return f"{self.name}@{self.fork}" if self.fork else self.name

    @property
    def last_file(self) -> BackupFile | None:
        """The file with the last state."""
        return max(self.files, key=lambda file: file.end, default=None)

    @property
    def last_revision(self) -> int:
        """The highest revision that was written, even if its file is missing."""
        return max((one.end.revision for one in self.files + self.latest + self.alive), default=0)

    def by_run(self) -> dict[str, list[BackupFile]]:
        """Return the files of each run, sorted by their end."""
        runs: dict[str, list[BackupFile]] = {}
        for file in sorted(self.files, key=lambda file: file.end):
            runs.setdefault(file.run, []).append(file)
        return runs

    def known_until_ms(self, files: list[BackupFile]) -> int:
        """Return until when the last state of a run from `by_run` is known to have been current."""
        last = files[-1]
        alive = [one for one in self.alive if one.run == last.run]
        return max(one.end.time_ms for one in (last, *alive) if one.end.index == last.end.index)

    def retains(self, file: BackupFile) -> bool:
        """Return whether `file` belongs to the period that retention has left restorable."""
        # A copy collects the markers of many passes, and keeps the files between these markers.
        return not self.oldest or not is_expired(file, self.oldest[0])

    def reaches(self, index: int) -> bool:
        """Return whether the state at `index`, or a later state, is restorable."""
        return any(last.index >= index for _, last in self.ranges())

    @property
    def files(self) -> list[BackupFile]:
        """All snapshots and segments."""
        return self.snapshots + self.segments

    @property
    def end(self) -> Mark | None:
        """The last state in any file, which is not restorable if it follows a gap."""
        return max((file.end for file in self.files), default=None)

    def path(self, file: BackupFile) -> str:
        """Return the path of one of the timeline's files."""
        if (spare := self.unnamed.get(file.name)) and os.path.exists(spare):
            return spare
        return os.path.join(self.directory, self.name, file.name)

    def without(self, paths: Collection[str]) -> Timeline:
        """Return the timeline as it would be if the files at `paths` were missing.

        These files are added to `latest`, so the timeline's latest state does not change.
        """
        if not paths:
            return self
        return replace(
            self,
            snapshots=[file for file in self.snapshots if self.path(file) not in paths],
            segments=[file for file in self.segments if self.path(file) not in paths],
            latest=self.latest + [file for file in self.files if self.path(file) in paths],
        )

    def ranges(self) -> list[Range]:
        """Return the restorable ranges in ascending order. There is a gap between any two."""
        ranges: list[Range] = []
        furthest = Mark(0, 0, 0)  # A segment that starts before a snapshot can continue past it.
        for file in sorted(self.files, key=lambda file: file.start.index):
            furthest = max(furthest, file.end)
            if ranges and file.start.index <= ranges[-1].last.index:
                ranges[-1] = Range(ranges[-1].first, furthest)
            elif file.is_snapshot:
                ranges.append(Range(file.end, furthest))
        return ranges


def read_timeline(directory: str, name: str) -> Timeline:
    """List one timeline, which is empty if it does not exist. Raises OSError."""
    try:
        names = os.listdir(os.path.join(directory, name))
    except FileNotFoundError, NotADirectoryError:
        names = []
    files = _parse_all(names)
    return Timeline(
        directory,
        name,
        snapshots=[file for file in files if file.is_snapshot],
        segments=[file for file in files if not file.is_snapshot],
        latest=_parse_all(one.removesuffix(LATEST) for one in names if one.endswith(LATEST)),
        oldest=_parse_all(one.removesuffix(OLDEST) for one in names if one.endswith(OLDEST)),
        alive=_parse_all(one.removesuffix(ALIVE) for one in names if one.endswith(ALIVE)),
    )


def read_catalog(directory: str) -> list[Timeline]:
    """List the timelines in `directory`, sorted by the time of their last state. Raises OSError."""
    with os.scandir(directory) as entries:
        names = [one.name for one in entries if TIMELINE.fullmatch(one.name) and one.is_dir()]
    timelines = [read_timeline(directory, name) for name in sorted(names)]
    return sorted((one for one in timelines if one.files or one.latest), key=_last_time_ms)


def require_catalog(directory: str, name: str = "") -> list[Timeline]:
    """List the timelines in `directory`, or only the timeline `name`.

    Raises BackupError if there is none, and OSError.
    """
    if os.path.isfile(directory):
        raise BackupError(
            f"{directory} is a file, not a backup directory; to restore a snapshot file, use "
            "`etcdutl snapshot restore`"
        )
    timelines = read_catalog(directory)
    parent, own_name = os.path.split(os.path.abspath(directory))
    if not timelines and read_timeline(parent, own_name).files:
        raise BackupError(
            f"{directory} is one timeline of a backup; pass the backup directory {parent} instead"
        )
    if not timelines:
        raise BackupError(f"{directory} contains no backup; pass the directory of --backup-dir")
    chosen = [timeline for timeline in timelines if name in ("", timeline.name)]
    if not chosen:
        names = ", ".join(timeline.name for timeline in timelines)
        raise BackupError(f"{directory} has no timeline {name}; its timelines are {names}")
    return chosen


def _last_time_ms(timeline: Timeline) -> int:
    """Return the time of the newest file that was written to a non-empty timeline."""
    return max(file.end.time_ms for file in timeline.files + timeline.latest)


def _parse_all(names: Iterable[str]) -> list[BackupFile]:
    files = [file for file in map(parse_name, names) if file is not None]
    return sorted(files, key=BackupFile.order)
