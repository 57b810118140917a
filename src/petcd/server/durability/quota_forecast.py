"""Estimates when the database reaches its quota, and decides when to warn about that."""

from typing import Final

from petcd.base.recent_growth import RecentGrowth

# The rate of growth is measured over one to two steps of this share of the quota.
STEP_SHARE: Final = 0.1
# A level that has caused a warning causes another one only after the use has been below this share.
# A database that grows and shrinks with each compaction therefore does not repeat its warnings.
REARM_SHARE: Final = 0.25
# The forecast ends after a pause of this length in the growth.
PAUSE_S_MAX: Final = 60.0


class QuotaForecast:
    """Follows the bytes in use. Each `now_s` is a reading of the same monotonic clock."""

    def __init__(self, now_s: float, used_bytes: int) -> None:
        self._start = self._step = now_s, used_bytes
        self._warned_level = 0
        self._recent = RecentGrowth(PAUSE_S_MAX)

    def observe(
        self, now_s: float, used_bytes: int, quota_bytes: int, warning_share: float
    ) -> bool:
        """Record the use. Return whether it has reached a new tenth, from `warning_share` on."""
        self._recent.observe(now_s, used_bytes)
        step_bytes = STEP_SHARE * quota_bytes
        if used_bytes < self._step[1] - step_bytes / 10:
            self._start = self._step = now_s, used_bytes
        elif used_bytes >= self._step[1] + step_bytes:
            self._start, self._step = self._step, (now_s, used_bytes)
        if used_bytes < REARM_SHARE * quota_bytes:
            self._warned_level = 0
        level = int(used_bytes / step_bytes)
        is_high = warning_share * quota_bytes <= used_bytes and level > self._warned_level
        if not self.full_in_s(now_s, used_bytes, quota_bytes) or not is_high:
            return False
        self._warned_level = level
        return True

    def full_in_s(self, now_s: float, used_bytes: int, quota_bytes: int) -> int:
        """Return the seconds until the quota is reached, or 0 if there is no measurable growth."""
        start_s, start_bytes = self._start
        grown_bytes, free_bytes = used_bytes - start_bytes, quota_bytes - used_bytes
        if free_bytes <= 0 or grown_bytes < STEP_SHARE * quota_bytes / 10:
            return 0
        if self._recent.has_ended(now_s, grown_bytes / max(1.0, now_s - start_s)):
            return 0
        return max(1, int((now_s - start_s) * free_bytes / grown_bytes))
