"""Judges a member's disk by the duration of its recent WAL syncs.

A sample is the average duration of the syncs that ended within one heartbeat interval. A member
that writes little has too few samples, so the member adds probes: syncs without entries.

This module is deterministic and does no I/O. `leader_choice` compares the members' disks.
"""

from collections import deque
from statistics import median, median_low

# A sync that takes this long is slow. The limit does not depend on Raft's timers, so that short
# timers do not turn the scheduling delays of a busy machine into a slow disk.
SLOW_S = 0.1
# A disk is degraded once its syncs have been slow for this long, and for `SAMPLES` samples.
DEGRADED_AFTER_S = 2.0
SAMPLES = 5
# The typical duration is known if at least `SAMPLES_MIN` samples are younger than `FRESH_S`.
SAMPLES_MIN = 3
FRESH_S = 10.0
# A probe is due after `PROBE_GAP_S` without a sample. After a burst of `PROBES_MAX` probes, only
# one probe per `PROBE_REFILL_S` is allowed, because probes delay writes and enlarge the WAL.
PROBE_GAP_S = 0.15
PROBES_MAX = 20
PROBE_REFILL_S = 3.0


class DiskHealth:
    """The recent WAL syncs of one member."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES)  # (time, duration)
        # The current series of slow samples. Two consecutive fast samples end the series.
        self._slow_count = 0
        self._slow_since_s = self._slow_until_s = 0.0
        self._was_slow = False
        self._probes_repaid_s = float("-inf")  # when the budget of probes is full again

    def add(self, now_s: float, sync_s: float, stall_s: float) -> None:
        """Record a sample. `stall_s` is the time for which the process was stalled meanwhile.

        A stall prolongs the measured syncs whatever the disk does, so the stall is subtracted
        before the sample counts as slow.
        """
        self._samples.append((now_s, sync_s))
        is_slow = sync_s - stall_s >= SLOW_S
        if is_slow:
            if not self.is_suspect(now_s):
                self._slow_count, self._slow_since_s = 0, now_s
            self._slow_count += 1
            self._slow_until_s = now_s
        elif not self._was_slow:
            self._slow_count = 0
        self._was_slow = is_slow

    def is_suspect(self, now_s: float) -> bool:
        """Whether a series of slow syncs has begun, and has not ended."""
        return self._slow_count > 0 and now_s - self._slow_until_s < FRESH_S

    def is_degraded(self, now_s: float) -> bool:
        """Whether the syncs are slow, and have been slow for too long to be a passing delay."""
        return (
            self._was_slow
            and self.is_suspect(now_s)
            and self._slow_count >= SAMPLES
            and self._slow_until_s - self._slow_since_s >= DEGRADED_AFTER_S
        )

    def typical_s(self, now_s: float) -> float | None:
        """Return the median of the recent samples, or None if there are too few."""
        fresh = [sync_s for at_s, sync_s in self._samples if now_s - at_s < FRESH_S]
        return median(fresh) if len(fresh) >= SAMPLES_MIN else None

    def latest_s(self) -> float | None:
        """Return the median of the last samples, however old, or None if there are no samples."""
        return median_low(sync_s for _, sync_s in self._samples) if self._samples else None

    def cautious_s(self, now_s: float, busy_s: float) -> float | None:
        """Like `typical_s`, but at least the latest sample and `busy_s`, the age of a running sync.

        A follower reports this duration, so that a disk that has just become slow does not count as
        fast.
        """
        typical_s = self.typical_s(now_s)
        return None if typical_s is None else max(typical_s, self._samples[-1][1], busy_s)

    def take_probe(self, now_s: float) -> bool:
        """Return whether a probe is due and within the budget. If so, charge it to the budget."""
        if self._samples and now_s - self._samples[-1][0] < PROBE_GAP_S:
            return False
        repaid_s = max(self._probes_repaid_s, now_s) + PROBE_REFILL_S
        if repaid_s - now_s > PROBES_MAX * PROBE_REFILL_S:
            return False
        self._probes_repaid_s = repaid_s
        return True
