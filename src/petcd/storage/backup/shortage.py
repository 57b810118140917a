"""What a backup does about a disk that is too small for its retention.

With the retention `auto`, the backup gives up its oldest chains, but only if it can then continue.
It makes room for its own growth at once. Space that others have taken, and a limit that the free
space does not show, count only after `PATIENCE_S`: a pause ends, but removed history is lost.

Any other retention is kept: the backup warns ahead, and removes each chain as soon
as the retention permits. Either way, `retention.expire` removes only files of the writer's own
branch, before an intact snapshot.
"""

import time
from collections.abc import Callable
from typing import Final

from petcd.base.recent_growth import RecentGrowth
from petcd.storage.backup.ages import SnapshotAges, remove_unused_markers
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.names import format_time
from petcd.storage.backup.retention import expire, snapshot_age_ms
from petcd.storage.backup.space import BackupSpace, Budget, Guarantee
from petcd.storage.backup.writing import TimelineWriter

SHORTENED: Final = "removed the oldest backup files early, because the disk is nearly full"
FILLING: Final = "the backup will pause, because its disk is too small for the retention"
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
        has_hit_limit: Set this if a write has failed at a limit that the free space does not show.
    """

    def __init__(self, guarantee: Guarantee, age_ms: int, warn: Callable[..., None]) -> None:
        self.is_short = self.is_filling = self.has_hit_limit = False
        self._guarantee = guarantee
        self._age_ms = age_ms
        self._warn = warn
        self._ages = SnapshotAges()
        self._recent = RecentGrowth(_PAUSE_S_MAX)
        self._warning_due_s = 0.0
        self._capacity_bytes = 0  # as it was before the current shortage
        self._short_since_s: float | None = None

    def make_room(self, writer: TimelineWriter, space: BackupSpace) -> None:
        """Remove as many chains as the space demands and the guarantee permits."""
        has_hit_limit, self.has_hit_limit = self.has_hit_limit, False
        budget = space.measure()
        is_short = has_hit_limit or budget.is_short
        has_lasted = self._observe(budget, is_short)
        if is_short:
            is_due = has_lasted or self._is_outgrown(budget)
            if self._guarantee.keeps_period:
                self._expire_by_observed_age(writer)
            elif is_due and budget.files.older_bytes and budget.can_continue:
                self._give_up_oldest(writer, space)
            budget = space.measure()
        self.is_short = budget.is_short
        if self._guarantee.keeps_period:
            self._forecast(writer.branch(), budget)
        remove_unused_markers(writer.path)

    def _observe(self, budget: Budget, is_short: bool) -> bool:
        """Return whether a shortage has lasted for `PATIENCE_S`. The wait then starts again."""
        now_s = time.monotonic()
        since_s = now_s if self._short_since_s is None else self._short_since_s
        if is_short and now_s - since_s < PATIENCE_S:
            self._short_since_s = since_s
            return False
        self._capacity_bytes, self._short_since_s = budget.capacity_bytes, None
        return is_short

    def _is_outgrown(self, budget: Budget) -> bool:
        """Return whether space would be short even if others returned what they have just taken."""
        taken_bytes = max(0, self._capacity_bytes - budget.capacity_bytes)
        return budget._replace(free_bytes=budget.free_bytes + taken_bytes).is_short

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

    def _forecast(self, branch: Timeline, budget: Budget) -> None:
        self._recent.observe(time.monotonic(), budget.files.finished_bytes)
        full_in_s = self._full_in_s(branch, budget)
        was_filling, self.is_filling = self.is_filling, full_in_s is not None
        if self.is_filling and (not was_filling or time.monotonic() >= self._warning_due_s):
            self._warning_due_s = time.monotonic() + WARNING_INTERVAL_S
            self._warn(FILLING, full_in=f"{full_in_s}s")

    def _full_in_s(self, branch: Timeline, budget: Budget) -> int | None:
        """Return when the disk is full at the average rate, unless a chain expires before that."""
        oldest_ms, second_ms, *_ = *(snapshot_age_ms(branch, s) for s in branch.snapshots[:2]), 0, 0
        if budget.room_bytes <= 0:
            return 0
        if oldest_ms <= self._age_ms // _TREND_PART and not budget.is_short:
            return None
        grown_bytes = budget.files.finished_bytes - budget.files.snapshot_bytes
        if self._recent.has_ended(time.monotonic(), 1000 * grown_bytes / max(1, oldest_ms)):
            return None
        full_in_ms = budget.room_bytes * oldest_ms // max(1, grown_bytes)
        return full_in_ms // 1000 if full_in_ms < self._age_ms - second_ms else None
