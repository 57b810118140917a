"""Estimates when the database reaches its quota, and decides when to warn about that."""

from typing import Final

from petcd.base.forecast import Forecast

# Each further share of the quota causes another warning.
LEVEL_SHARE: Final = 0.1
# A level that has caused a warning causes another one only after the use has been below this share.
# A database that grows and shrinks with each compaction therefore does not repeat its warnings.
REARM_SHARE: Final = 0.25
# The forecast ends after a pause of this length in the growth.
PAUSE_S_MAX: Final = 60.0


class QuotaForecast:
    """Follows the bytes in use. Each `now_s` is a reading of the same monotonic clock."""

    def __init__(self, now_s: float, used_bytes: int) -> None:
        self._warned_level = 0
        self._forecast = Forecast(pause_s=PAUSE_S_MAX)
        self.full_in_s(now_s, used_bytes, 0)

    def observe(
        self, now_s: float, used_bytes: int, quota_bytes: int, warning_share: float
    ) -> bool:
        """Record the use. Return whether it has reached a new tenth, from `warning_share` on."""
        if used_bytes < REARM_SHARE * quota_bytes:
            self._warned_level = 0
        level = int(used_bytes / (LEVEL_SHARE * quota_bytes))
        is_high = warning_share * quota_bytes <= used_bytes and level > self._warned_level
        if not self.full_in_s(now_s, used_bytes, quota_bytes) or not is_high:
            return False
        self._warned_level = level
        return True

    def full_in_s(self, now_s: float, used_bytes: int, quota_bytes: int) -> int:
        """Return the seconds until the quota is reached, or 0 if there is no measurable growth."""
        free_bytes = quota_bytes - used_bytes
        return self._forecast.observe(now_s, used_bytes, free_bytes, scale_bytes=quota_bytes)
