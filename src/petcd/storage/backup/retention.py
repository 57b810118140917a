"""Removes the files that no retained restore point needs.

Retention picks the oldest snapshot of a branch to retain, and removes only the files that end at or
before that snapshot, and that no other branch uses. Several writers may run retention at once.

Ages count only the time for which the backup has run. A wrong clock therefore removes nothing
early, and a backup that has stopped shrinks only for lack of space (`shortage`). Files that cannot
be decrypted are in no branch: they add neither an age nor a snapshot, and are never removed.
"""

import os
from collections.abc import Container
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from petcd.storage.backup.ancestry import branches_of
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.names import ALIVE, LATEST, OLDEST, BackupFile, is_expired
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.writing import create_marker
from petcd.storage.disk_space import FULL_ERRORS
from petcd.storage.files import sync_directory


def expire(
    branch: Timeline,
    keys: Keys | None,
    *,
    age_ms: int,
    count: int,
    among: Container[BackupFile] | None = None,
    dry_run: bool = False,
) -> list[str]:
    """Apply the retention rule to one branch, and return the removed paths.

    Every state of the last `age_ms` milliseconds stays restorable, and so does every state since
    the oldest of the `count` newest intact snapshots. If given, `among` has the snapshots that may
    become the oldest. Raises OSError.
    """
    count = max(count, 1)
    enough = branch.snapshots[: max(len(branch.snapshots) - count + 1, 0)]
    needed = _used_by_others(branch, keys)
    # The writers of an idle cluster add no files, but their `.alive` markers need one file each.
    revision = branch.last_revision
    idle = {one.run for one in branch.alive if one.end.revision == revision}
    needed |= {files[-1].name for run, files in branch.by_run().items() if run in idle}
    for snapshot in reversed([one for one in enough if among is None or one in among]):
        files = [one for one in branch.files if is_expired(one, snapshot)]
        paths = [branch.path(one) for one in files if one.name not in needed]
        if not paths:
            break
        if snapshot_age_ms(branch, snapshot) < age_ms:
            continue
        retained = branch.snapshots[branch.snapshots.index(snapshot) :]
        intact = (one for one in retained if _is_intact(branch.path(one), keys))
        if next(intact, None) == snapshot and len([*islice(intact, count - 1)]) == count - 1:
            if not dry_run:
                _remove_before(branch, snapshot, paths)
            return paths
    return []


def snapshot_age_ms(branch: Timeline, snapshot: BackupFile) -> int:
    """Return for how long the backup has certainly run since `snapshot`.

    Each duration is measured within one run, whose clock never jumps. The runs of one writer cannot
    overlap, so their durations add up. Different writers can run at the same time, so a writer adds
    to another writer's total only from its first index that the other writer never saw. That order
    needs no clock, and also exists if no write creates a revision. A writer that lags sees entries
    late, so the clocks must confirm the order too. A wrong clock can therefore only lower the age.
    """
    writers: dict[str, list[list[BackupFile]]] = {}
    for files in sorted(branch.by_run().values(), key=lambda files: files[-1].end):
        if later := [file for file in files if not is_expired(file, snapshot)]:
            writers.setdefault(later[0].writer, []).append(later)
    totals = [_Total(0, -1, 0)]
    for runs in sorted(writers.values(), key=lambda runs: runs[-1][-1].end):
        age_ms = max(
            total.age_ms + sum(_duration_ms(branch, files, after=total) for files in runs)
            for total in totals
        )
        totals.append(_Total(age_ms, runs[-1][-1].end.index, branch.known_until_ms(runs[-1])))
    return max(total.age_ms for total in totals)


class _Total(NamedTuple):
    """The age of a snapshot when a writer stopped, and that writer's last index and time."""

    age_ms: int
    last_index: int
    until_ms: int


def _duration_ms(branch: Timeline, files: list[BackupFile], *, after: _Total) -> int:
    """Return for how long the run with `files` has continued after another writer stopped."""
    first = next((file for file in files if file.end.index > after.last_index), None)
    if first is None:
        return 0
    since_ms = max(first.end.time_ms, branch.runs[first.run].began_ms, after.until_ms)
    return max(branch.known_until_ms(files) - since_ms, 0)


def _used_by_others(branch: Timeline, keys: Keys | None) -> set[str]:
    if not branch.fork:
        return set()
    branches = branches_of(read_timeline(branch.directory, branch.name), keys)
    return {
        file.name for one in branches if one.fork not in branch.whole_runs for file in one.files
    }


def _is_intact(path: str, keys: Keys | None) -> bool:
    try:
        for _ in read_records(path, keys, with_rows=False):
            pass
    except BackupError, FileNotFoundError:
        return False
    return True


def _remove_before(timeline: Timeline, oldest: BackupFile, paths: list[str]) -> None:
    # The marker comes first, so that verification never reports the removed files as missing.
    try:
        create_marker(timeline.path(oldest) + OLDEST)
    except OSError as error:
        if error.errno not in FULL_ERRORS:
            raise
        _remove(paths)  # A false report after a crash is better than a disk that stays full.
        create_marker(timeline.path(oldest) + OLDEST)
    sync_directory(os.path.dirname(timeline.path(oldest)))
    markers = [
        timeline.path(file) + suffix
        for suffix, files in (
            (LATEST, timeline.latest),
            (OLDEST, timeline.oldest),
            (ALIVE, timeline.alive),
        )
        for file in files
        if is_expired(file, oldest) and (suffix != ALIVE or file.end.revision < oldest.end.revision)
    ]
    _remove(paths + markers)


def _remove(paths: list[str]) -> None:
    for path in paths:
        with suppress(FileNotFoundError):
            os.unlink(path)
