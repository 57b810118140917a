"""Chooses the snapshot and the segments that lead to a revision or time.

A plan starts at the newest snapshot before the target. At each position, the plan continues with
the segment that reaches furthest, whichever run of the branch wrote it. Overlap is harmless: replay
skips the key rows that it already has, and the other changes are idempotent. A segment that fills a
gap lacks the history of users and leases, so it is the last choice.

A target that cannot be reached is an error. The planner never substitutes an older state.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import Ambiguous, Candidate, NotRestorable
from petcd.storage.backup.moments import PRECISION_MS, resolve_time
from petcd.storage.backup.names import BackupFile, format_time
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import Mark


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The state to restore: a revision, a time, an index, or by default the latest state.

    An empty `timeline` leaves the choice to `ancestry`.
    """

    revision: int = 0
    time_ms: int | None = None
    index: int | None = None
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


def plan_restore(lineage: list[Timeline], target: Target, keys: Keys | None) -> Plan:
    """Plan the restore of `target` from a result of `choose_lineage`.

    Raises Ambiguous, NotRestorable, and the errors of `read_records`.
    """
    if not target.revision and target.time_ms is None:
        lineage = lineage[:1]
    plans = [plan for branch in lineage if (plan := _plan(branch, target, keys))]
    if len(plans) > 1:
        candidates = [Candidate(plan.timeline.label) for plan in plans]
        raise Ambiguous(f"several timelines have {_describe(target)}", candidates)
    if not plans:
        raise NotRestorable("\n  ".join(_explain(branch, target) for branch in lineage))
    return plans[0]


def _plan(branch: Timeline, target: Target, keys: Keys | None) -> Plan | None:
    if target.time_ms is not None:
        mark = resolve_time(branch, target.time_ms, keys)
        return None if mark is None else _plan_until(branch, mark.index, keys)
    if target.index is not None:
        return _plan_until(branch, target.index, keys)
    snapshots = [one for one in branch.snapshots if not 0 < target.revision < one.end.revision]
    if not snapshots:
        return None
    plan = plan_from(branch, snapshots[-1], target.revision)
    if target.revision:
        return plan if plan.revision == target.revision else None
    last = max(file.end.index for file in branch.files + branch.latest + branch.alive)
    return plan if plan.steps[-1].until.index >= last else None


def plan_from(timeline: Timeline, snapshot: BackupFile, revision: int) -> Plan:
    """Plan from `snapshot` toward `revision` (0: the end), as far as the segments reach."""
    steps = [Step(snapshot, snapshot.end)]
    for segments in _continuations(timeline, steps):
        if 0 < revision < steps[-1].until.revision:
            break
        furthest = max(segments, key=lambda file: (not file.fills_gap, file.end))
        steps.append(Step(furthest, furthest.end))
    reached = steps[-1].until.revision
    return Plan(timeline, steps, min(reached, revision or reached))


def _plan_until(timeline: Timeline, index: int, keys: Keys | None) -> Plan | None:
    """Plan up to the mark with `index`. Return None if no such mark can be reached."""
    steps = [Step(one, one.end) for one in timeline.snapshots if one.end.index <= index][-1:]
    if not steps:
        return None
    for segments in _continuations(timeline, steps):
        reached = steps[-1].until.index
        options = [Step(file, file.end) for file in segments if file.end.index <= index]
        for file in [one for one in segments if reached < index < one.end.index]:
            records = read_records(timeline.path(file), keys, with_rows=False)
            marks = [one for one in records if isinstance(one, Mark)]
            options += [Step(file, mark) for mark in marks if reached < mark.index <= index]
        if not options:
            break
        steps.append(max(options, key=lambda step: step.until))
    last = steps[-1].until
    return Plan(timeline, steps, last.revision) if last.index == index else None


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


def _explain(timeline: Timeline, target: Target) -> str:
    failed = f"cannot restore {_describe(target)} of timeline {timeline.label}"
    if target.time_ms is not None and timeline.files:
        known_ms = max(map(timeline.known_until_ms, timeline.by_run().values()))
        if target.time_ms > max(known_ms, now_ms() + PRECISION_MS):
            return f"{failed}: that time is in the future; check the date and the time zone"
        if target.time_ms > known_ms:
            return (
                f"{failed}: the backup has nothing after {format_time(known_ms)}, so later changes "
                "may be missing; omit --to-time to restore its latest state"
            )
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
    return "the latest state" if target.index is None else f"index {target.index}"
