"""Estimates when a growing size reaches its limit: the space quota, a disk or a backup's limit."""

from collections import deque
from typing import Final

# The rate is measured over one to two steps. A step is this part of the scale, and a change below
# this part of a step is noise.
_STEP_PART: Final = 10
_SAMPLES_PER_WINDOW: Final = 10
_CONTINUING_SHARE: Final = 0.1


class Forecast:
    """Extrapolates the growth since a size last shrank.

    A forecast begins once the growth has lasted for `trend_s`, so that one large write is not taken
    for a trend. It ends after a pause of `pause_s`.
    """

    def __init__(self, *, pause_s: float, trend_s: float = 0.0) -> None:
        self._recent = _RecentGrowth(pause_s)
        self._trend_s = trend_s
        self._steps: deque[tuple[float, int]] = deque(maxlen=2)  # the time and size at each start
        self._growing_since_s = 0.0

    def observe(self, now_s: float, used_bytes: int, free_bytes: int, *, scale_bytes: int) -> int:
        """Record the size, and return the seconds until `free_bytes` are used, or 0 if unknown.

        Each `now_s` is a reading of one monotonic clock. Growth counts from a hundredth of
        `scale_bytes` on.
        """
        self._recent.observe(now_s, used_bytes)
        steps, step_bytes = self._steps, max(1, scale_bytes) / _STEP_PART
        if steps and used_bytes < steps[-1][1] - step_bytes / _STEP_PART:
            steps.clear()
        if not steps or used_bytes >= steps[-1][1] + step_bytes:
            steps.append((now_s, used_bytes))
        span_s, grown_bytes = now_s - steps[0][0], used_bytes - steps[0][1]
        is_noise = grown_bytes < step_bytes / _STEP_PART
        if is_noise or self._recent.has_ended(now_s, grown_bytes / max(1.0, span_s)):
            self._growing_since_s = now_s
            return 0
        if free_bytes <= 0 or now_s - self._growing_since_s < self._trend_s:
            return 0
        return max(1, int(span_s * free_bytes / grown_bytes))


class _RecentGrowth:
    """The growth within the last `window_s`. Each `now_s` is a reading of one monotonic clock.

    Only increases count, so that a cleanup does not hide the writes around it.
    """

    def __init__(self, window_s: float) -> None:
        self._window_s = window_s
        self._samples: deque[tuple[float, int]] = deque()  # the time, and the growth until then
        self._size_bytes = 0
        self._grown_bytes = 0
        self._paused_at_s: float | None = None
        self._pauses_s = deque([0.0, 0.0], maxlen=2)

    def observe(self, now_s: float, size_bytes: int) -> None:
        """Record the current size."""
        self._grown_bytes += max(0, size_bytes - self._size_bytes)
        self._size_bytes = size_bytes
        samples = self._samples
        if not samples or now_s - samples[-1][0] >= self._window_s / _SAMPLES_PER_WINDOW:
            samples.append((now_s, self._grown_bytes))
        while len(samples) > 1 and now_s - samples[1][0] >= self._window_s:
            samples.popleft()

    def has_ended(self, now_s: float, bytes_per_s: float) -> bool:
        """Return whether the growth at the average rate `bytes_per_s` has ended.

        Growth that has resumed twice is periodic, like that of a batch job. It ends only after
        twice its usual pause, so that a warning does not come and go. Call this method regularly.
        """
        if not self._is_paused(now_s, bytes_per_s):
            if self._paused_at_s is not None:
                self._pauses_s.append(now_s - self._paused_at_s + self._window_s)
            self._paused_at_s = None
            return False
        if self._paused_at_s is None:
            self._paused_at_s = now_s
        return now_s - self._paused_at_s >= 2 * min(self._pauses_s)

    def _is_paused(self, now_s: float, bytes_per_s: float) -> bool:
        """Return whether a whole window has had less than a tenth of the rate `bytes_per_s`."""
        if not self._samples:
            return False
        start_s, start_bytes = self._samples[0]
        span_s, grown_bytes = now_s - start_s, self._grown_bytes - start_bytes
        least_bytes = _CONTINUING_SHARE * bytes_per_s * self._window_s
        return span_s >= self._window_s and grown_bytes < least_bytes
