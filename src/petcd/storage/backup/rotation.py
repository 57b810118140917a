"""Decides when one segment ends and the next begins.

A segment is opened only when there is something to write, so an idle cluster only renews a marker.
"""

import time
from collections.abc import Callable
from typing import Final

from petcd.storage.backup.records import Mark
from petcd.storage.backup.writing import SegmentWriter, TimelineWriter

# A segment is finished this long after it was opened. The changes in an unfinished segment are lost
# in a crash, so this time is most of the recovery point objective.
SEGMENT_S: Final = 0.8
# How often the `.alive` marker is renewed.
ALIVE_MS: Final = 900
SEGMENT_BYTES: Final = 64 << 20


class SegmentRotation:
    """Writes consecutive segments after `start`, on one thread. The methods raise OSError.

    `finished` is called with the path of each finished segment. `end` is the latest mark.
    """

    def __init__(
        self, writer: TimelineWriter, start: Mark, finished: Callable[[str], None]
    ) -> None:
        self.end = start
        self._writer = writer
        self._finished = finished
        self._segment: SegmentWriter | None = None
        self._due_s = 0.0
        self._alive_ms = 0

    def segment(self) -> SegmentWriter:
        """Return the open segment, and open one if necessary. Call `mark` after adding records."""
        if self._segment is None:
            self._segment = self._writer.segment(self.end.position)
            self._due_s = time.monotonic() + SEGMENT_S
        return self._segment

    def mark(self, mark: Mark) -> None:
        """Record that the records so far form the complete state at `mark`."""
        if mark.position == self.end.position and mark.time_ms <= self.end.time_ms:
            # A segment with only a hash would otherwise get the name of the previous such segment.
            mark = self.end._replace(time_ms=self.end.time_ms + 1, earliest_ms=0)
        mark = mark._replace(time_ms=max(mark.time_ms, self.end.time_ms))
        self.segment().mark(mark)
        self.end = mark

    def confirm(self, time_ms: int, *, is_last: bool = False) -> None:
        """Record that `end` was still current at `time_ms`, unless a segment is open."""
        if self._segment is None and time_ms > (0 if is_last else self._alive_ms + ALIVE_MS):
            if not self._writer.latest:  # A marker counts only for a run that has a file.
                self.mark(self.end._replace(time_ms=time_ms, earliest_ms=0))
                self.finish()
            self._alive_ms = time_ms
            self._writer.mark_alive(self.end._replace(time_ms=time_ms))

    @property
    def open_bytes(self) -> int:
        """The size of the open segment, or 0."""
        return 0 if self._segment is None else self._segment.size

    def wait_s(self) -> float | None:
        """Return the time until the open segment is due, or None if no segment is open."""
        return None if self._segment is None else max(0.0, self._due_s - time.monotonic())

    def finish_if_due(self) -> None:
        """Finish the open segment if it is old or large enough. Call this only after `mark`."""
        if self._segment is not None and (not self.wait_s() or self._segment.size > SEGMENT_BYTES):
            self.finish()

    def finish(self) -> None:
        """Finish the open segment, if there is one."""
        if self._segment is not None:
            path = self._segment.finish()
            self._segment = None
            self._alive_ms = max(self._alive_ms, self.end.time_ms)  # The name has that time.
            self._finished(path)

    def abort(self) -> None:
        """Discard the open segment and the spare files. No segment may be opened afterwards."""
        if self._writer.spares is not None:
            self._writer.spares.close()
        if self._segment is not None:
            self._segment.abort()
            self._segment = None
