"""Automatic compaction policies. Call a policy's `revision_due` every `interval_s` seconds.

    periodic   retain the history of the last `retention`; a bare number means hours
    revision   retain the last `retention` revisions

The periodic policy samples (time, revision) ten times per retention period, and at least every six
minutes. It compacts to the revision of the newest sample that is older than the retention period.
Only the leader compacts, but every member takes samples, so that a new leader can compact without
first waiting a whole retention period.

Source: etcd's compactor. Unlike etcd, petcd enables automatic compaction by default, so that
history cannot grow without bound. A migrated cluster keeps etcd's default (`member.migration`).
"""

from collections import deque

from petcd.server.config.flag_values import read_retention

REVISION_INTERVAL_S = 300.0
PERIODIC_INTERVAL_S_MAX = 3600.0
SAMPLES_IN_RETENTION = 10


class RevisionCompaction:
    """Keeps the last `retention` revisions."""

    def __init__(self, retention: int) -> None:
        self.interval_s = REVISION_INTERVAL_S
        self._retention = retention
        self._last = 0

    def revision_due(self, now_s: float, revision: int, is_leader: bool = True) -> int | None:
        """Return the current revision minus the retention, or None if no compaction is due."""
        due = revision - self._retention
        if due <= 0 or due == self._last or not is_leader:
            return None
        self._last = due
        return due

    def skip(self, span_s: float) -> None:
        """Do nothing: this policy does not depend on time."""


class PeriodicCompaction:
    """Keeps the history of the last `retention_s` seconds."""

    def __init__(self, retention_s: float) -> None:
        period_s = min(retention_s, PERIODIC_INTERVAL_S_MAX)
        self.interval_s = period_s / SAMPLES_IN_RETENTION
        self._period_s = period_s
        self._retention_s = retention_s
        self._samples: deque[tuple[float, int]] = deque()
        self._last_s: float | None = None
        self._last = 0

    def revision_due(self, now_s: float, revision: int, is_leader: bool = True) -> int | None:
        """Record a sample and return the revision to compact to, or None if none is due."""
        self._samples.append((now_s, revision))
        due = 0
        while self._samples and now_s - self._samples[0][0] >= self._retention_s:
            due = self._samples.popleft()[1]
        if due:
            # The sample with revision `due` is the newest one that is older than the retention
            # period. Put it back, so that a later call can still compact to `due` if this call does
            # not.
            self._samples.appendleft((now_s - self._retention_s, due))
        if due <= self._last or not is_leader:
            return None
        if self._last_s is not None and now_s - self._last_s < self._period_s:
            return None
        self._last_s, self._last = now_s, due
        return due

    def skip(self, span_s: float) -> None:
        """Age all samples by `span_s` seconds, as if the clock had jumped forward."""
        self._samples = deque((time_s - span_s, revision) for time_s, revision in self._samples)
        if self._last_s is not None:
            self._last_s -= span_s


def auto_compaction(mode: str, retention: str) -> RevisionCompaction | PeriodicCompaction | None:
    """Return the policy that the flags select, or None if disabled. Raises ValueError."""
    kept = read_retention(mode, retention)
    if not kept:
        return None
    return RevisionCompaction(int(kept)) if mode == "revision" else PeriodicCompaction(kept)
