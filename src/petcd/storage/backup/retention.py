"""Removes the files that no retained restore point needs.

Retention picks the oldest snapshot of a branch to retain, and removes only the files that end at or
before that snapshot, and that no other branch uses. Several writers may run retention at once.

Ages count only the time for which the backup has run. A wrong clock therefore removes nothing
early, and a backup that has stopped never shrinks.
"""

from __future__ import annotations

import os
from contextlib import suppress

from petcd.storage.backup.ancestry import branches_of
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.framing import check_frames
from petcd.storage.backup.names import ALIVE, LATEST, OLDEST, BackupFile
from petcd.storage.backup.writing import create_marker
from petcd.storage.files import sync_directory


def expire(
    branch: Timeline, keys: Keys | None, *, age_ms: int, count: int, dry_run: bool = False
) -> list[str]:
    """Apply the retention rule to one branch, and return the removed paths.

    Every state of the last `age_ms` milliseconds stays restorable, and so does every state since
    the oldest of the `count` newest snapshots. Raises OSError.
    """
    enough = branch.snapshots[: max(len(branch.snapshots) - max(count, 1) + 1, 0)]
    needed = _used_by_others(branch, keys)
    # The writers of an idle cluster add no files, but their `.alive` markers need one file each.
    revision = branch.last_revision
    idle = {one.run for one in branch.alive if one.end.revision == revision}
    needed |= {files[-1].name for run, files in branch.by_run().items() if run in idle}
    for snapshot in reversed(enough):
        files = [one for one in branch.files if is_expired(one, snapshot)]
        paths = [branch.path(one) for one in files if one.name not in needed]
        if not paths:
            break
        if snapshot_age_ms(branch, snapshot) >= age_ms and _is_intact(branch.path(snapshot)):
            if not dry_run:
                _remove_before(branch, snapshot, paths)
            return paths
    return []


def snapshot_age_ms(branch: Timeline, snapshot: BackupFile) -> int:
    """Return the longest time for which one writer has run since `snapshot`."""
    totals: dict[str, int] = {}
    for run, files in branch.by_run().items():
        first = next((one for one in files if not is_expired(one, snapshot)), None)
        if first is not None:
            since_ms = max(first.end.time_ms, branch.runs[run].began_ms)
            span_ms = max(branch.known_until_ms(files) - since_ms, 0)
            totals[first.writer] = totals.get(first.writer, 0) + span_ms
    return max(totals.values(), default=0)


def _used_by_others(branch: Timeline, keys: Keys | None) -> set[str]:
    if not branch.fork:
        return set()
    branches = branches_of(read_timeline(branch.directory, branch.name), keys)
    return {
        file.name for one in branches if one.fork not in branch.whole_runs for file in one.files
    }


def is_expired(file: BackupFile, oldest: BackupFile) -> bool:
    """Return whether `file` is unnecessary for restoring the snapshot `oldest` and later states."""
    if file.start.index == file.end.index:
        return file.end < oldest.end  # An idle cluster's snapshots differ only in their time.
    return file.end.index <= oldest.end.index


def _is_intact(path: str) -> bool:
    try:
        check_frames(path)
    except (BackupError, FileNotFoundError):
        return False
    return True


def _remove_before(timeline: Timeline, oldest: BackupFile, paths: list[str]) -> None:
    # The marker comes first, so that verification never reports the removed files as missing.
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
    for path in paths + markers:
        with suppress(FileNotFoundError):
            os.unlink(path)
