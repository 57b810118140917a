"""Resolves a wall-clock time to a state of one branch, or fails.

Times never jump within a run (see `clock`), so each run gives at most one reading of a time. A time
resolves only if some run knows the state at that time, and no other run contradicts that state.

The backup cannot tell whether a clock was right before or after a step. The times before a step are
therefore read twice, as recorded and as corrected by the step, and both results must agree.
"""

from bisect import bisect_right
from typing import Final, NamedTuple

from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.clock import STEP_MS
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import Ambiguous, Candidate
from petcd.storage.backup.names import BackupFile, format_time, is_covered, parse_name
from petcd.storage.backup.reading import read_records, read_start
from petcd.storage.backup.records import Mark, Run

PRECISION_MS: Final = 1000
"""A resolved state was current at most this long before the requested time."""
LOOKAHEAD_MS: Final = 600_000
"""How far past the next change the marks are read. A writer that dates changes by another member's
clock learns only from later changes that this clock was ahead."""


class _Reading(NamedTuple):
    """What one run says about a time.

    Attributes:
        state: The last state that was recorded by then.
        rival: The first later state that may have been reached by then too.
        limit: The last state that can have existed shortly after the time, if the run knows.
        is_direct: Whether the run had begun by then.
    """

    state: Mark
    rival: Mark | None
    limit: Mark | None
    is_direct: bool


def resolve_time(branch: Timeline, time_ms: int, keys: Keys | None) -> Mark | None:
    """Return the state at `time_ms`, or None if the branch does not cover that time.

    Raises Ambiguous, and the errors of `read_records`.
    """
    recorded = _resolve(branch, time_ms, {}, keys)
    if shifts := _shifts_ms(branch):
        corrected = _resolve(branch, time_ms, shifts, keys)
        found = [mark for mark in (recorded, corrected) if mark is not None]
        if len(found) == 1 or (found and _is_after(max(found), min(found))):
            raise _doubt(branch, time_ms, "a writer's clock was set to another time", found)
    return recorded


def _shifts_ms(branch: Timeline) -> dict[str, int]:
    """Return by how much the clock of each run has been stepped since that run."""
    runs = sorted(branch.runs.values(), key=lambda run: run.began_ms - run.offset_ms)
    final = {run.clock: run.offset_ms for run in runs}
    shifts = {name: final[run.clock] - run.offset_ms for name, run in branch.runs.items()}
    return {name: shift for name, shift in shifts.items() if abs(shift) > STEP_MS}


def _resolve(
    branch: Timeline, time_ms: int, shifts: dict[str, int], keys: Keys | None
) -> Mark | None:
    readings = [
        reading
        for run, files in branch.by_run().items()
        if (reading := _read(branch, files, time_ms - shifts.get(run, 0), keys))
    ]
    if any(one.is_direct and one.rival is None for one in readings):
        readings = [one for one in readings if one.is_direct]
    if not readings:
        return None
    state = max(one.state for one in readings)
    if any(one.limit and _is_after(state, one.limit) for one in readings):
        why = "the writers' clocks differ, or a clock showed that time twice"
        raise _doubt(branch, time_ms, why, [one.state for one in readings])
    rivals = [one.rival for one in readings if one.rival]
    if len(rivals) == len(readings):
        why = "the backup was interrupted, so changes may have happened at unknown times"
        raise _doubt(branch, time_ms, why, [state, min(rivals)])
    return state


def _read(
    branch: Timeline, files: list[BackupFile], time_ms: int, keys: Keys | None
) -> _Reading | None:
    run, known_ms = branch.runs[files[0].run], branch.known_until_ms(files)
    position = bisect_right(files, time_ms, key=lambda file: file.end.time_ms)
    before = files[position - 1] if position else parse_name(run.parent)
    if time_ms > known_ms + PRECISION_MS:
        return None
    marks = []
    if before is not None and before.end.time_ms <= time_ms:
        marks.append(_last_mark(branch, before, keys))
    if not marks and time_ms < run.began_ms and before is not None:
        return None
    # Read on until the changes are known to be later. Only marks without a gap between them count.
    later_ms = None
    for file in sorted(files[position:], key=lambda file: (file.start.index, file.end)):
        if marks and file.start.index > marks[-1].index:
            found = [] if file.is_snapshot else _marks(branch, file, keys)
            if not found or found[0].time_ms > time_ms:
                known_ms = marks[-1].time_ms
                break
            marks = found
        elif not file.is_snapshot:
            found = _marks(branch, file, keys)
            marks += [one for one in found if not marks or one.index >= marks[-1].index]
        if not marks or marks[0].time_ms > time_ms:
            return None
        if later_ms is None and _earliest_ms(marks[-1]) > time_ms + PRECISION_MS:
            later_ms = _earliest_ms(marks[-1])
        if later_ms is not None and marks[-1].time_ms > later_ms + LOOKAHEAD_MS:
            break
    if time_ms > known_ms + PRECISION_MS:
        return None
    return _reading(marks, time_ms, known_ms, run)


def _reading(marks: list[Mark], time_ms: int, known_ms: int, run: Run) -> _Reading:
    """Interpret consecutive marks, the last of which was still current at `known_ms`."""
    state = max(mark for mark in marks if mark.time_ms <= time_ms)
    later = [mark for mark in marks if _is_after(mark, state)]
    after = next(iter(later), None)
    rival = next((mark for mark in later if 0 < mark.earliest_ms < time_ms - PRECISION_MS), None)
    if time_ms < run.began_ms:
        # A pause before a run may really be a clock that was set ahead. Only a time between two
        # changes that the run has dated by their proposals is certain.
        parent = parse_name(run.parent)
        is_own = parent is None or state.index > parent.end.index
        if not (is_own and after and 0 < after.earliest_ms < run.began_ms):
            rival = rival or after or state
    limit = max(mark for mark in marks if _earliest_ms(mark) <= time_ms + PRECISION_MS)
    has_limit = known_ms > time_ms + PRECISION_MS
    return _Reading(state, rival, limit if has_limit else None, run.began_ms <= time_ms)


def _marks(branch: Timeline, file: BackupFile, keys: Keys | None) -> list[Mark]:
    records = read_records(branch.path(file), keys, with_rows=False)
    return [one for one in records if isinstance(one, Mark) and one.index <= file.end.index]


def _last_mark(branch: Timeline, file: BackupFile, keys: Keys | None) -> Mark:
    """Return the end of a file with the checksum of the users, which the file's name lacks."""
    if file not in branch.files:
        merged = next((one for one in branch.segments if is_covered(file, by=one)), None)
        if merged is None:
            return file.end
        file = merged._replace(end=file.end)
    if file.is_snapshot:
        return file.end._replace(auth=read_start(branch.path(file), keys).tail.auth)
    return file.end._replace(auth=max((one.auth for one in _marks(branch, file, keys)), default=0))


def _earliest_ms(mark: Mark) -> int:
    return mark.earliest_ms or mark.time_ms - PRECISION_MS


def _is_after(mark: Mark, other: Mark) -> bool:
    """Return whether keys, users or roles changed between `other` and the later `mark`."""
    return mark.revision > other.revision or 0 < other.auth < mark.auth


def _doubt(branch: Timeline, time_ms: int, why: str, marks: list[Mark]) -> Ambiguous:
    return Ambiguous(
        f"cannot tell the state at {format_time(time_ms)}: {why}",
        [Candidate(branch.label, index) for index in sorted({mark.index for mark in marks})],
    )
