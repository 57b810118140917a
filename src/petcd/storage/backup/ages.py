"""Lets snapshots age while a full disk keeps the backup from writing.

`retention.snapshot_age_ms` counts only the time that the files record. A backup that waits for
space records none, so its files would never expire. Its process therefore adds the monotonic time
for which it has seen each snapshot. The result is still a lower bound that no clock step can raise.

    .age-<milliseconds>-<name of a snapshot>    empty; the snapshot is at least this old

These markers carry the ages over a restart. A marker only ever stands for a lower bound, so a
marker that is missing, outdated or from another writer cannot expire a file early.
"""

import os
import re
import time
from contextlib import suppress
from typing import Final

from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.names import BackupFile
from petcd.storage.backup.retention import snapshot_age_ms
from petcd.storage.backup.writing import create_marker

_MARKER: Final = re.compile(r"\.age-(\d{1,15})-(.+)", re.ASCII)
# A restart loses at most this part of an age.
_PRECISION_PART: Final = 200


class SnapshotAges:
    """The ages that one process has observed. The methods block, and raise OSError."""

    def __init__(self) -> None:
        self._existed_s: dict[BackupFile, float] = {}  # a monotonic time at which each existed

    def observe(self, branch: Timeline) -> dict[BackupFile, int]:
        """Return the age of each snapshot in milliseconds, and store the ages if possible."""
        directory = os.path.join(branch.directory, branch.name)
        markers, ages_ms = read_markers(directory), {}
        now_s = time.monotonic()  # after the listings, so that every age was true before this time
        for snapshot in branch.snapshots:
            stored_ms = markers.get(snapshot.name, [])
            recorded_ms = max([snapshot_age_ms(branch, snapshot), *stored_ms])
            observed_ms = int(1000 * (now_s - self._existed_s.get(snapshot, now_s)))
            ages_ms[snapshot] = max(recorded_ms, observed_ms)
            if observed_ms > recorded_ms + recorded_ms // _PRECISION_PART:
                with suppress(OSError):  # Some full file systems reject even an empty file.
                    create_marker(_marker_path(directory, snapshot.name, observed_ms))
                    _remove_markers(directory, snapshot.name, stored_ms)
        self._existed_s = {each: now_s - age_ms / 1000 for each, age_ms in ages_ms.items()}
        return ages_ms


def read_markers(directory: str) -> dict[str, list[int]]:
    """Return the stored ages of each snapshot in a timeline's directory. Raises OSError."""
    markers: dict[str, list[int]] = {}
    for match in filter(None, map(_MARKER.fullmatch, os.listdir(directory))):
        markers.setdefault(match[2], []).append(int(match[1]))
    return markers


def remove_unused_markers(directory: str) -> None:
    """Remove the markers of snapshots that no longer exist. Raises OSError."""
    for name, ages_ms in read_markers(directory).items():
        if not os.path.exists(os.path.join(directory, name)):
            _remove_markers(directory, name, ages_ms)


def _remove_markers(directory: str, name: str, ages_ms: list[int]) -> None:
    for age_ms in ages_ms:
        with suppress(FileNotFoundError):
            os.unlink(_marker_path(directory, name, age_ms))


def _marker_path(directory: str, name: str, age_ms: int) -> str:
    return os.path.join(directory, f".age-{age_ms}-{name}")
