"""Chooses the timeline, the snapshot and the segments that lead to a revision or time.

A plan starts at the newest snapshot before the target. At each position, the plan continues with
the segment that reaches furthest, whichever writer wrote that segment. Overlap is harmless: replay
skips the key rows that it already has, and the other changes are idempotent.

A target that cannot be reached is an error. The planner never substitutes an older state.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from petcd.storage.backup.catalog import Timeline, last_time_ms
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError, NotRestorable
from petcd.storage.backup.names import BackupFile, format_time
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import Mark

# A restore by time warns or fails if it may miss the requested time by more than this.
PRECISION_MS: Final = 1000


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The state to restore: a revision, a time, or by default the latest state.

    An empty `timeline` selects the timeline that contains the revision or time.
    """

    revision: int = 0
    time_ms: int | None = None
    timeline: str = ""


class Step(NamedTuple):
    """A file to replay, up to the mark `until`."""

    file: BackupFile
    until: Mark


@dataclass(slots=True)
class Plan:
    """A snapshot and the segments after it. Replay omits everything after `revision`."""

    timeline: Timeline
    steps: list[Step]
    revision: int
    warnings: list[str] = field(default_factory=list)


def choose_timeline(timelines: list[Timeline], target: Target) -> Timeline:
    """Return the timeline of `target`. Raises BackupError if several timelines qualify."""
    if target.revision:
        found = [one for one in timelines if _has_revision(one, target.revision)] or timelines[-1:]
    elif (time_ms := target.time_ms) is not None:
        begun = [one for one in timelines if _first_time_ms(one) <= time_ms] or timelines[:1]
        found = _concurrent(begun)
    else:
        found = _concurrent(timelines)
    if len(found) > 1:
        raise BackupError(
            f"cannot choose between the timelines {', '.join(one.name for one in found)}, any of "
            f"which may hold {_describe(target)}; see `petcd backup list`, and pass --timeline"
        )
    return found[0]


def plan_restore(timeline: Timeline, target: Target, keys: Keys | None) -> Plan:
    """Plan the restore of `target`. Raises NotRestorable, and the errors of `read_records`."""
    for snapshot in reversed(timeline.snapshots):
        if target.time_ms is None and not 0 < target.revision < snapshot.end.revision:
            plan = plan_from(timeline, snapshot, target.revision)
            is_complete = plan.revision == target.revision or not _later_files(plan)
            if is_complete and plan.revision >= target.revision:
                return plan
            break
        if target.time_ms is not None and snapshot.end.time_ms <= target.time_ms:
            plan = _plan_until(timeline, snapshot, target.time_ms, keys)
            if _is_known_at(plan, target.time_ms):
                return plan
            break
    raise NotRestorable(_explain(timeline, target))


def plan_from(timeline: Timeline, snapshot: BackupFile, revision: int) -> Plan:
    """Plan from `snapshot` toward `revision` (0: the end), as far as the segments reach."""
    steps = [Step(snapshot, snapshot.end)]
    for segments in _continuations(timeline, steps):
        if 0 < revision < steps[-1].until.revision:
            break
        furthest = max(segments, key=lambda file: file.end)
        steps.append(Step(furthest, furthest.end))
    reached = steps[-1].until.revision
    return Plan(timeline, steps, min(reached, revision or reached))


def _plan_until(timeline: Timeline, snapshot: BackupFile, time_ms: int, keys: Keys | None) -> Plan:
    """Plan from `snapshot` to the last state that any writer had seen at `time_ms`."""
    steps = [Step(snapshot, snapshot.end)]
    warnings = []
    for segments in _continuations(timeline, steps):
        options = [Step(file, file.end) for file in segments if file.end.time_ms <= time_ms]
        upcoming = []
        for file in [] if options else segments:
            records = read_records(timeline.path(file), keys, with_rows=False)
            index = steps[-1].until.index
            marks = [one for one in records if isinstance(one, Mark) and one.index > index]
            options += [Step(file, mark) for mark in marks if mark.time_ms <= time_ms]
            upcoming += marks[:1]
        if not options:
            warnings = _late_warnings(upcoming, time_ms)
            break
        steps.append(max(options, key=lambda step: step.until))
    return Plan(timeline, steps, steps[-1].until.revision, warnings)


def _continuations(timeline: Timeline, steps: list[Step]) -> Iterator[list[BackupFile]]:
    """Yield the segments that continue after the last step, until there are none."""
    segments, unseen = timeline.segments, 0
    found: list[BackupFile] = []
    while True:
        index = steps[-1].until.index
        while unseen < len(segments) and segments[unseen].start.index <= index:
            found.append(segments[unseen])
            unseen += 1
        found = [file for file in found if file.end.index > index]
        if not found:
            return
        yield found


def _late_warnings(upcoming: list[Mark], time_ms: int) -> list[str]:
    """Warn if no writer knows whether the next changes happened before or after `time_ms`."""
    if not upcoming or not all(0 < one.earliest_ms < time_ms - PRECISION_MS for one in upcoming):
        return []
    mark = min(upcoming)
    return [
        f"the changes up to revision {mark.revision} happened at unknown times between "
        f"{format_time(mark.earliest_ms)} and {format_time(mark.time_ms)}, and are not restored; "
        "use --to-revision to include them"
    ]


def _later_files(plan: Plan) -> list[BackupFile]:
    """Return the files, including missing ones that markers name, that end after the plan."""
    index = plan.steps[-1].until.index
    return [file for file in plan.timeline.files + plan.timeline.latest if file.end.index > index]


def _is_known_at(plan: Plan, time_ms: int) -> bool:
    """Return false if `time_ms` is in a gap. Adds a warning if it is after the timeline's end."""
    last, later = plan.steps[-1].until, _later_files(plan)
    present = set(plan.timeline.segments)
    if any(file.start.index <= last.index and file in present for file in later):
        return True
    same_state = [file.end.time_ms for file in plan.timeline.files if file.end.index == last.index]
    known_ms = max([last.time_ms, *same_state])
    if time_ms <= known_ms + PRECISION_MS:
        return True
    plan.warnings.append(
        f"timeline {plan.timeline.name} has nothing after {format_time(known_ms)}; either the "
        "cluster was idle, or later changes were not backed up"
    )
    return not later


def _explain(timeline: Timeline, target: Target) -> str:
    failed = f"cannot restore {_describe(target)} of timeline {timeline.name}"
    ranges = [
        f"revisions {first.revision} to {last.revision} "
        f"({format_time(first.time_ms)} to {format_time(last.time_ms)})"
        for first, last in timeline.ranges()
    ]
    if not ranges:
        return f"{failed}: the timeline has no usable snapshot; see `petcd backup list`"
    return (
        f"{failed}: only {' and '.join(ranges)} are restorable; pass --to-revision or --to-time "
        "with a value in that range"
    )


def _describe(target: Target) -> str:
    if target.revision:
        return f"revision {target.revision}"
    if target.time_ms is not None:
        return f"the state at {format_time(target.time_ms)}"
    return "the latest state"


def _has_revision(timeline: Timeline, revision: int) -> bool:
    return any(first.revision <= revision <= last.revision for first, last in timeline.ranges())


def _first_time_ms(timeline: Timeline) -> int:
    return min(file.end.time_ms for file in timeline.files + timeline.latest)


def _concurrent(timelines: list[Timeline]) -> list[Timeline]:
    """Return the last timeline, and the timelines that were still written after it began."""
    since_ms = _first_time_ms(timelines[-1])
    return [one for one in timelines[:-1] if last_time_ms(one) > since_ms] + timelines[-1:]
