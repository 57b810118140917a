"""MsgApp statistics for /v2/stats: a member's counts and rates, and per-follower latencies.

    self     recvAppendRequestCnt, recvPkgRate, recvBandwidthRate, and their send equivalents
    leader   for each follower: latency (ms) and counts (fail, success)

As in etcd, latency is the time to write a message to the connection, not the time until its
response. Rates are computed from the last `SAMPLES_MAX` samples. A sample is one write to or read
from a connection, and may cover several messages. A rate is omitted if the newest sample is more
than a second old. Source: etcd's v2stats package.
"""

from collections import deque
from math import sqrt

SAMPLES_MAX = 200
FRESH_S = 1.0
NEVER_MS = float(1 << 63)
"""A placeholder for a follower's `minimum` latency statistic. etcd reports this value until the
first message has been sent to the follower."""


class AppendRate:
    """The count and rate of MsgApp messages in one direction."""

    __slots__ = ("_samples", "count")

    def __init__(self) -> None:
        self.count = 0
        self._samples: deque[tuple[float, int, int]] = deque(maxlen=SAMPLES_MAX)

    def add(self, now_s: float, count: int, size_bytes: int) -> None:
        """Record `count` messages with a total size of `size_bytes`."""
        self.count += count
        self._samples.append((now_s, count, size_bytes))

    def per_second(self, now_s: float) -> tuple[float, float]:
        """Return messages and bytes per second, or zeros if there was no recent traffic."""
        samples = self._samples
        if not samples or now_s - samples[-1][0] > FRESH_S:
            samples.clear()
            return 0.0, 0.0
        took_s = samples[-1][0] - samples[0][0]
        if took_s <= 0:
            return 0.0, 0.0
        return (
            sum(count for _, count, _ in samples) / took_s,
            sum(size for _, _, size in samples) / took_s,
        )

    def numbers(self, way: str, now_s: float) -> dict[str, object]:
        """Return the statistics with the same field names as etcd. `way` is "recv" or "send". Rates
        of zero are omitted."""
        packages, size = self.per_second(now_s)
        found: dict[str, object] = {f"{way}AppendRequestCnt": self.count}
        if packages:
            found[f"{way}PkgRate"] = packages
            found[f"{way}BandwidthRate"] = size
        return found


class FollowerStats:
    """The MsgApp statistics of one follower. `_sum_ms` is the sum of all latencies, and `_squares`
    is the sum of their squares."""

    __slots__ = ("_current_ms", "_max_ms", "_min_ms", "_squares", "_sum_ms", "fail", "success")

    def __init__(self) -> None:
        self.fail = 0
        self.success = 0
        self._current_ms = 0.0
        self._min_ms = NEVER_MS
        self._max_ms = 0.0
        self._sum_ms = 0.0
        self._squares = 0.0

    def succeeded(self, count: int, took_s: float) -> None:
        """Record that writing `count` messages took `took_s` seconds in total."""
        each_ms = took_s * 1000 / count
        self.success += count
        self._current_ms = each_ms
        self._min_ms = min(self._min_ms, each_ms)
        self._max_ms = max(self._max_ms, each_ms)
        self._sum_ms += took_s * 1000
        self._squares += count * each_ms * each_ms

    def numbers(self) -> dict[str, object]:
        """Return the statistics with etcd's structure and field order."""
        average = variance = 0.0
        if self.success:
            average = self._sum_ms / self.success
            variance = max(self._squares / self.success - average * average, 0.0)
        latency = {
            "current": self._current_ms,
            "average": average,
            "standardDeviation": sqrt(variance),
            "minimum": int(NEVER_MS) if self._min_ms == NEVER_MS else self._min_ms,
            "maximum": self._max_ms,
        }
        return {"latency": latency, "counts": {"fail": self.fail, "success": self.success}}
