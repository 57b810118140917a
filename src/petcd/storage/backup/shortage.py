"""What a backup does about a limit that is too small for its retention.

With the retention `auto`, the backup gives up its oldest chains, but only if it can then continue.
It makes room for its own growth at once. A limit that has shrunk, and a disk that refuses space,
count only after `PATIENCE_S`: a pause ends, but removed history is lost.

Any other retention is kept: the backup warns ahead, and removes each chain as soon
as the retention permits. Either way, `retention.expire` removes only files of the writer's own
branch, before an intact snapshot.
"""

import time
from collections.abc import Callable
from typing import Final

from petcd.base.forecast import Forecast
from petcd.storage.backup.ages import SnapshotAges, remove_unused_markers
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.names import format_time
from petcd.storage.backup.retention import expire, snapshot_age_ms
from petcd.storage.backup.space import BackupSpace, Guarantee, Usage
from petcd.storage.backup.writing import TimelineWriter

SHORTENED: Final = "removed the oldest backup files early, because of the size limit"
FILLING: Final = "the backup will pause, because its size limit is too small for the retention"
WARNING_INTERVAL_S: Final = 600.0
# Outlasts another program's temporary file. A member on the same disk waits this long for room.
PATIENCE_S: Final = 15.0
# A forecast needs this part of the retention, so that one bulk load does not count as a trend.
_TREND_PART: Final = 48
# A forecast ends after a pause of this length in the growth.
_PAUSE_S_MAX: Final = 60.0
# One step gives up one chain, or this part of many small chains.
_STEP_PART: Final = 8


class Shortage:
    """The methods run on the housekeeper's thread, and raise OSError.

    `warn` is called with SHORTENED or FILLING, and with the fields of the log line.

    Attributes:
        is_short: Whether the last `make_room` has left too little space.
        is_filling: Whether the FILLING warning holds.
        was_refused: Set this if the disk has refused a write, for example because of a quota.
    """

    def __init__(self, guarantee: Guarantee, age_ms: int, warn: Callable[..., None]) -> None:
        self.is_short = self.is_filling = self.was_refused = False
        self._guarantee = guarantee
        self._age_ms = age_ms
        self._warn = warn
        self._ages = SnapshotAges()
        self._forecast = Forecast(pause_s=_PAUSE_S_MAX, trend_s=age_ms / 1000 / _TREND_PART)
        self._warning_due_s = 0.0
        self._limit_bytes = 0  # as it was before the current shortage
        self._short_since_s: float | None = None

    def make_room(self, writer: TimelineWriter, space: BackupSpace) -> None:
        """Remove as many chains as the limit demands and the guarantee permits."""
        was_refused, self.was_refused = self.was_refused, False
        usage = space.measure()
        is_short = was_refused or space.is_member_low or usage.is_short
        has_lasted = self._observe(usage, is_short)
        if is_short:
            is_due = has_lasted or self._is_outgrown(usage)
            if self._guarantee.keeps_period:
                self._expire_by_observed_age(writer)
            elif is_due and usage.files.older_bytes and usage.does_removal_help:
                self._give_up_oldest(writer, space)
            usage = space.measure()
        self.is_short = space.is_member_low or usage.is_short
        if self._guarantee.keeps_period:
            self._warn_ahead(writer.branch(), usage)
        remove_unused_markers(writer.path)

    def _observe(self, usage: Usage, is_short: bool) -> bool:
        """Return whether a shortage has lasted for `PATIENCE_S`. The wait then starts again."""
        now_s = time.monotonic()
        since_s = now_s if self._short_since_s is None else self._short_since_s
        if is_short and now_s - since_s < PATIENCE_S:
            self._short_since_s = since_s
            return False
        self._limit_bytes, self._short_since_s = usage.limit_bytes, None
        return is_short

    def _is_outgrown(self, usage: Usage) -> bool:
        """Return whether room would be short even if others returned what they have just taken."""
        return usage._replace(limit_bytes=max(usage.limit_bytes, self._limit_bytes)).is_short

    def _expire_by_observed_age(self, writer: TimelineWriter) -> None:
        branch = writer.branch()
        old = [one for one, age_ms in self._ages.observe(branch).items() if age_ms >= self._age_ms]
        expire(branch, writer.keys, age_ms=0, count=self._guarantee.snapshots, among=old)

    def _give_up_oldest(self, writer: TimelineWriter, space: BackupSpace) -> None:
        snapshots, removed = writer.branch().snapshots, 0
        step = len(snapshots) // _STEP_PART + 1
        for first in range(0, len(snapshots), step):
            among, count = snapshots[first : first + step], self._guarantee.snapshots
            removed += len(expire(writer.branch(), writer.keys, age_ms=0, count=count, among=among))
            if removed and not self._is_outgrown(space.measure()):
                self._short_since_s = None
                break
        if removed and (ranges := writer.branch().ranges()):
            since = format_time(ranges[0].first.time_ms)
            self._warn(SHORTENED, removed_files=removed, restorable_since=since)

    def _warn_ahead(self, branch: Timeline, usage: Usage) -> None:
        """Warn if the backup reaches its limit before its oldest chain expires."""
        now_s, was_filling = time.monotonic(), self.is_filling
        room_bytes = usage.room_bytes - usage.next_bytes
        full_in_s = self._forecast.observe(
            now_s, usage.files.finished_bytes, room_bytes, scale_bytes=usage.limit_bytes
        )
        second_ms = sum(snapshot_age_ms(branch, second) for second in branch.snapshots[1:2])
        self.is_filling = room_bytes <= 0 or 0 < 1000 * full_in_s < self._age_ms - second_ms
        if self.is_filling and (not was_filling or now_s >= self._warning_due_s):
            self._warning_due_s = now_s + WARNING_INTERVAL_S
            self._warn(FILLING, full_in=f"{full_in_s}s")
