"""Decides which files form one history, and which history a command means. No clock takes part.

    run        the files that one writer wrote without interruption; one history by construction
    branch     the runs of a timeline that are shown to be one history
    lineage    a branch, the branch that it was restored from, and so on

A run joins a branch only on evidence: a run of the branch continues it, or both have the same rows
where the run ends (see `samples`). A timeline has several branches if, for example, a cloned member
wrote to it. Format 1 files have no runs, and are trusted unless their rows contradict a branch.

A file that the reader cannot decrypt is in no branch, but may be of any. Like a missing file, it
therefore keeps a restore from mistaking an earlier state for the latest state.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from petcd.storage.backup.catalog import Timeline, read_timeline, require_catalog
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import Ambiguous, BackupError, Candidate, CorruptFile
from petcd.storage.backup.key_checks import unreadable_files
from petcd.storage.backup.names import WATCH_WRITER, BackupFile, parse_name
from petcd.storage.backup.reading import read_start
from petcd.storage.backup.records import Origin, Run
from petcd.storage.backup.samples import read_sample
from petcd.storage.backup.spares import with_unnamed

# How often to list a directory again when files vanish because a writer merges or expires them.
LISTINGS_MAX: Final = 5


def with_relisting[Result](list_and_read: Callable[[], Result]) -> Result:
    """Call `list_and_read`, and call it again if a listed file has vanished."""
    for _ in range(LISTINGS_MAX - 1):
        with suppress(FileNotFoundError):
            return list_and_read()
    return list_and_read()


def choose_lineage(directory: str, keys: Keys | None, label: str = "") -> list[Timeline]:
    """Return the current branch followed by its ancestors, or only the branch that `label` names.

    Raises Ambiguous unless all other branches are ancestors of one branch, and have not changed
    since they were restored from. Also raises BackupError and OSError.
    """
    branches = read_branches(directory, keys, label)
    heads = heads_of(branches)
    if len(heads) != 1:
        raise Ambiguous(
            f"{directory} has several histories, and none of them continues all the others",
            [Candidate(one.label) for one in heads or branches],
        )
    return heads + [one for one in reversed(branches) if one is not heads[0]]


def heads_of(branches: list[Timeline]) -> list[Timeline]:
    """Return the branches that no other branch continues."""
    return [one for one in branches if not any(_replaces(child, one) for child in branches)]


def read_branches(directory: str, keys: Keys | None, label: str = "") -> list[Timeline]:
    """Return all branches, or the branches that `label` names. Raises BackupError, OSError."""
    name, _, run = label.partition("@")
    timelines = [with_unnamed(timeline, keys) for timeline in require_catalog(directory, name)]
    branches = [branch for timeline in timelines for branch in branches_of(timeline, keys)]
    if len(branches) > 1 or run:
        for branch in branches:
            check_readable(branch, keys)
    chosen = [one for one in branches if not run or run in one.whole_runs]
    if not chosen:
        labels = ", ".join(one.label for one in branches)
        raise BackupError(f"{directory} has no timeline {label}; did you mean one of {labels}?")
    return chosen


def check_readable(branch: Timeline, keys: Keys | None) -> None:
    """Raise BackupError if a branch has a newer format, or if `keys` decrypt none of its files."""
    for file in [branch.last_file] if branch.last_file else branch.unreadable:
        with suppress(CorruptFile, FileNotFoundError):
            read_start(branch.path(file), keys)


def branches_of(timeline: Timeline, keys: Keys | None) -> list[Timeline]:
    """Split a timeline into one or more branches, the longest first. Raises OSError."""
    for _ in range(LISTINGS_MAX - 1):
        with suppress(FileNotFoundError):
            return _Runs(timeline, keys).branches()
        timeline = read_timeline(timeline.directory, timeline.name)
    return _Runs(timeline, keys).branches()


def origin_of(branch: Timeline) -> Origin | None:
    """Return where the cluster of a branch was restored from, if that is known."""
    return next(filter(None, (Origin.parse(run.origin) for run in branch.runs.values())), None)


def _replaces(child: Timeline, parent: Timeline) -> bool:
    origin = origin_of(child)
    if origin is None or origin.timeline != parent.name or child.name == parent.name:
        return False
    runs = parent.whole_runs | {file.run for file in parent.unreadable}
    # The run chooses between branches. A member with a backup directory of its own has only one
    # branch, which lacks the run if the cluster was restored from another member's directory.
    is_parent = origin.run in runs or not parent.fork
    return is_parent and parent.last_revision <= origin.last_revision


class _Runs:
    """The runs of one timeline."""

    def __init__(self, timeline: Timeline, keys: Keys | None) -> None:
        unreadable = unreadable_files(timeline, keys)
        timeline = timeline.without({timeline.path(file) for file in unreadable})
        self._timeline, self._keys = replace(timeline, unreadable=unreadable), keys
        self._files = timeline.by_run()
        self._runs = {run: self._read_run(files) for run, files in self._files.items()}
        self._parents = {run: self._parent_of(run) for run in self._runs}
        self._order = sorted(self._files, key=lambda run: self._files[run][-1].end, reverse=True)

    def branches(self) -> list[Timeline]:
        found: dict[str, Timeline] = {}
        for tip in self._order:
            if not any(tip in branch.whole_runs for branch in found.values()):
                branch = self._grow(tip)
                found = {run: one for run, one in found.items() if run not in branch.whole_runs}
                found[tip] = branch
        if len(found) > 1:
            return [replace(branch, fork=tip) for tip, branch in found.items()]
        return list(found.values()) or [self._timeline]

    def _read_run(self, files: list[BackupFile]) -> Run:
        """Read the newest file, because merging and retention remove the oldest files first."""
        for file in reversed(files):
            with suppress(BackupError):
                return read_start(self._timeline.path(file), self._keys).run
        return Run()

    def _parent_of(self, run: str) -> BackupFile | None:
        """Return the file that a run continues.

        The ancestry of an unreadable parent is unknown. If no readable run spans that parent, the
        run continues the last readable file before it, as a run does after a compacted gap. No
        plan crosses that gap, so the two histories cannot mix even if they differ.
        """
        parent = parse_name(self._runs[run].parent)
        unreadable = (file.run for file in self._timeline.unreadable)
        if parent is None or parent.run in self._files or parent.run not in unreadable:
            return parent
        starts = {name: min(file.start for file in files) for name, files in self._files.items()}
        earlier = [self._files[name][-1] for name in starts if starts[name] < starts[run]]
        last = max(earlier, key=lambda file: file.end, default=parent)
        return last if last.end.index <= parent.end.index else parent

    def _grow(self, tip: str) -> Timeline:
        """Return the branch of everything that is shown to precede the end of the run `tip`."""
        taken, before = {tip: self._files[tip]}, None
        index_max = taken[tip][-1].end.index
        while taken != before:
            before = dict(taken)
            for run in self._order:
                link = self._link(run, taken)
                for files in (self._files[run], _until(self._files[run], link)):
                    if not files or taken.get(run) == files:
                        break
                    if files[-1].end.index <= index_max and self._belongs(files, link, taken):
                        taken[run] = files
                        break
        return self._branch(taken)

    def _link(self, run: str, taken: dict[str, list[BackupFile]]) -> BackupFile | None:
        """Return the last file of `run` that one of the `taken` runs continues."""
        links = [link for one in taken if (link := self._parents[one]) and link.run == run]
        return max(links, key=lambda link: link.end, default=None)

    def _belongs(
        self, files: list[BackupFile], link: BackupFile | None, taken: dict[str, list[BackupFile]]
    ) -> bool:
        last, timeline = files[-1], self._timeline
        others = [file for run, some in taken.items() if run != last.run for file in some]
        theirs = read_sample(timeline, others, last.end.position, self._keys)
        if link is not None and link.end.index >= last.end.index and not theirs.rows:
            return True  # After an ordinary restart, there is no overlap to compare.
        ours = read_sample(timeline, files, last.end.position, self._keys)
        if ours.contradiction(theirs):
            return False
        if ours.ends_in(theirs) or (link is not None and link.end.revision >= last.end.revision):
            return True
        is_empty = last.end.revision <= 1 and last.writer != WATCH_WRITER
        is_format_1 = last.is_format_1 or any(file.is_format_1 for file in others)
        return is_empty or is_format_1 or self._adds_no_keys(files, taken)

    def _adds_no_keys(self, files: list[BackupFile], taken: dict[str, list[BackupFile]]) -> bool:
        """Return whether a run has no rows to compare, and continues no other branch."""
        if any(file.is_snapshot or file.start.revision < file.end.revision for file in files):
            return False
        parent = self._parents[files[0].run]
        if parent is None or parent.run not in self._files:
            return True
        return parent.run in taken and taken[parent.run][-1].end.index >= parent.end.index

    def _branch(self, taken: dict[str, list[BackupFile]]) -> Timeline:
        files = sorted((one for some in taken.values() for one in some), key=BackupFile.order)
        whole = frozenset(run for run in taken if taken[run] == self._files[run])
        # A marker of a run without files may belong to any branch.
        foreign = self._files.keys() - whole
        return replace(
            self._timeline,
            snapshots=[file for file in files if file.is_snapshot],
            segments=[file for file in files if not file.is_snapshot],
            latest=[file for file in self._timeline.latest if file.run not in foreign],
            alive=[file for file in self._timeline.alive if file.run not in foreign],
            runs={run: self._runs[run] for run in taken},
            whole_runs=whole,
        )


def _until(files: list[BackupFile], last: BackupFile | None) -> list[BackupFile]:
    """Return a run's files up to `last`. A merged segment that contains `last` is shortened."""
    if last is None:
        return []
    return [
        file if file.end.index <= last.end.index else file._replace(end=last.end)
        for file in files
        if file.end.index <= last.end.index or file.start.index < last.end.index
    ]
