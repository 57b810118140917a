"""Removes the files that no retained restore point needs.

In each timeline, retention picks the oldest snapshot to retain, and removes only the files that end
at or before that snapshot. The last state of a timeline is never removed, because after a disaster
the old timeline may hold the only copy of the data. Several writers may run retention at once.
"""

from __future__ import annotations

import os
from contextlib import suppress

from petcd.storage.backup.catalog import Timeline, read_catalog
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.framing import check_frames
from petcd.storage.backup.names import LATEST, OLDEST, BackupFile
from petcd.storage.backup.writing import create_marker
from petcd.storage.files import sync_directory


def expire(directory: str, *, now_ms: int, age_ms: int, count: int) -> list[str]:
    """Apply the retention rule to all timelines in `directory`, and return the removed paths.

    Every state of the last `age_ms` milliseconds stays restorable, and so does every state since
    the oldest of a timeline's `count` newest snapshots. Raises OSError.
    """
    removed: list[str] = []
    for timeline in read_catalog(directory):
        enough = timeline.snapshots[: max(len(timeline.snapshots) - max(count, 1) + 1, 0)]
        candidates = [file for file in enough if file.end.time_ms <= now_ms - age_ms]
        for snapshot in reversed(candidates):
            if not any(is_expired(file, snapshot) for file in timeline.files):
                break
            if _is_intact(timeline.path(snapshot)):
                removed += _remove_before(timeline, snapshot)
                break
    return removed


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


def _remove_before(timeline: Timeline, oldest: BackupFile) -> list[str]:
    # The marker comes first, so that verification never reports the removed files as missing.
    create_marker(timeline.path(oldest) + OLDEST)
    sync_directory(os.path.dirname(timeline.path(oldest)))
    paths = [timeline.path(file) for file in timeline.files if is_expired(file, oldest)]
    markers = [
        timeline.path(file) + suffix
        for suffix, files in ((LATEST, timeline.latest), (OLDEST, timeline.oldest))
        for file in files
        if is_expired(file, oldest)
    ]
    for path in paths + markers:
        with suppress(FileNotFoundError):
            os.unlink(path)
    return paths
