"""Merges small segments and applies the retention rule, periodically and on a separate thread.

A busy writer creates about one segment per second. The segments of each completed five minutes are
merged, and later the segments of each completed hour. The parts are deleted only after the merged
file is durable, so every state stays restorable throughout.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.names import BackupFile
from petcd.storage.backup.records import Position
from petcd.storage.backup.retention import expire
from petcd.storage.backup.rotation import SEGMENT_BYTES
from petcd.storage.backup.writing import TimelineWriter

INTERVAL_S: Final = 300.0
WINDOWS_MS: Final = (3_600_000, 300_000)


def merge_segments(
    writer: TimelineWriter,
    now_ms: int,
    finished: Callable[[str], None],
    before_part: Callable[[], None] = lambda: None,
) -> None:
    """Merge the writer's own small segments, and call `finished` with each new file's path.

    `before_part` is called before each segment is copied, and may raise to stop. Raises OSError,
    and BackupError for an unreadable segment after it has merged the other windows.
    """
    timeline = read_timeline(writer.directory, writer.timeline)
    unreadable = None
    for parts in _groups(timeline, writer.writer, now_ms):
        merged = writer.segment(parts[0].start)
        try:
            for part in parts:
                before_part()
                merged.copy(timeline.path(part))
            path = merged.finish()
        except BackupError as error:
            unreadable = error
            continue
        finally:
            merged.abort()
        for part in parts:
            with suppress(FileNotFoundError):
                os.unlink(timeline.path(part))
        finished(path)
    if unreadable is not None:
        raise unreadable


def _groups(timeline: Timeline, writer: str, now_ms: int) -> Iterator[list[BackupFile]]:
    """Yield series of at least two adjacent segments that end in the same completed window."""
    groups: list[list[BackupFile]] = []
    growing: dict[tuple[int, Position], tuple[list[BackupFile], int]] = {}  # by window and end
    for file in timeline.segments:
        window = _window_ms(file.end.time_ms, now_ms)
        if file.writer != writer or window is None:
            continue
        size = os.path.getsize(timeline.path(file))
        parts, total = growing.pop((window, file.start), ([], 0))
        if not parts or total + size > SEGMENT_BYTES:
            if file.start == file.end.position:
                continue  # The merged file would get the name of one of its parts.
            parts, total = [], 0
            groups.append(parts)
        parts.append(file)
        growing[window, file.end.position] = (parts, total + size)
    return (parts for parts in groups if len(parts) > 1)


def _window_ms(time_ms: int, now_ms: int) -> int | None:
    """Return the start of the longest completed window that contains `time_ms`, if there is one."""
    for length_ms in WINDOWS_MS:
        if time_ms // length_ms < now_ms // length_ms:
            return time_ms - time_ms % length_ms
    return None


class _Closed(Exception):
    """The housekeeper was closed during a merge."""


class Housekeeper:
    """Maintains a backup directory until `close`.

    `finished` gets the path of each merged segment, and `report` a message for each failure.
    `check` runs before each write, and may raise OSError. All three run on a separate thread.
    """

    def __init__(
        self,
        directory: str,
        *,
        retention_s: float,
        retention_count: int,
        finished: Callable[[str], None],
        report: Callable[[str], None],
        check: Callable[[], None] = lambda: None,
    ) -> None:
        self._directory = directory
        self._age_ms = int(retention_s * 1000)
        self._count = retention_count
        self._finished = finished
        self._report = report
        self._check = check
        self._writer: TimelineWriter | None = None
        self._is_closed = False
        self._wakeup = threading.Event()
        threading.Thread(target=self._run, name="backup-housekeeping", daemon=True).start()

    def use(self, writer: TimelineWriter) -> None:
        """Merge the segments of this writer from now on."""
        self._writer = writer

    def run_soon(self) -> None:
        """Start the next run now, for example after a snapshot or when the disk is full."""
        self._wakeup.set()

    def close(self) -> None:
        """Stop the thread without waiting for it."""
        self._is_closed = True
        self._wakeup.set()

    def _run(self) -> None:
        while True:
            self._wakeup.wait(INTERVAL_S)
            self._wakeup.clear()
            if self._is_closed:
                return
            for job in (self._expire, self._merge):
                try:
                    job(time.time_ns() // 1_000_000)
                except _Closed:
                    return
                except FileNotFoundError:
                    pass  # Another writer's retention was faster, or the writer reports the loss.
                except (OSError, BackupError) as error:
                    self._report(str(error))

    def _expire(self, now_ms: int) -> None:
        expire(self._directory, now_ms=now_ms, age_ms=self._age_ms, count=self._count)

    def _merge(self, now_ms: int) -> None:
        if self._writer is not None:
            merge_segments(self._writer, now_ms, self._finished, self._before_part)

    def _before_part(self) -> None:
        if self._is_closed:
            raise _Closed
        self._check()
