"""Tells whether a size still grows, so that a forecast from its average rate ends in time."""

from collections import deque
from typing import Final

_SAMPLES_PER_WINDOW: Final = 10
_CONTINUING_SHARE: Final = 0.1


class RecentGrowth:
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
        return span_s >= self._window_s and grown_bytes < _CONTINUING_SHARE * bytes_per_s * span_s
