"""Lower bounds on the age of revisions, from which automatic compaction finds its revision.

A sample states that the store had reached a revision at least so many seconds ago. A compaction at
that revision therefore keeps every state of that many seconds.

etcd samples its revision on the monotonic clock, and keeps the samples in memory. No setting of the
wall clock, and no difference between the members' wall clocks, can then make history look old. The
price is that a restart forgets all samples. Here, the samples are stored and exchanged, and that
protection remains, because only ages leave the process, never points in time:

* An age grows only by the monotonic time of the process that holds the sample.
* The time between storing and loading an age, or between sending and receiving it, counts as zero.
  The clock must be precise: with the event loop's cached time, each exchange could gain time.
* Dropping a sample, or rounding an age down, only makes revisions look younger.

By induction, no age exceeds the real age, measured by the fastest of the members' monotonic clocks.
Only the time in which no member that has the sample runs is lost, and nothing is written then.

The stamps of Raft entries cannot serve instead. They hold the proposer's wall time, the database
does not store them, and after a restart a step of the clock is indistinguishable from downtime.
"""

from bisect import bisect_right
from collections.abc import Iterable
from itertools import pairwise
from typing import Final, NamedTuple

# Thinning leaves gaps of up to this share of their age, so 12 hours take fewer than 1,000 samples.
GAP_SHARE: Final = 1 / 64


class Sample(NamedTuple):
    """The store had reached `revision` at least `age_s` seconds ago."""

    age_s: float
    revision: int


class RevisionAges:
    """The samples of one process. Each `now_s` is a reading of the same monotonic clock."""

    def __init__(self) -> None:
        self._points: list[tuple[float, int]] = []  # times and revisions, which both ascend

    def __bool__(self) -> bool:
        return bool(self._points)

    def add(self, now_s: float, revision: int) -> None:
        """Record that the store has reached `revision`."""
        if revision > (self._points[-1][1] if self._points else 1):
            self._points.append((now_s, revision))

    def reached(self, now_s: float, age_s: float) -> int:
        """Return the highest revision that is known to be at least `age_s` old, or 0."""
        count = bisect_right(self._points, now_s - age_s, key=lambda point: point[0])
        return self._points[count - 1][1] if count else 0

    def newest_age_s(self, now_s: float) -> float:
        """Return the age of the newest sample, or 0 if there is none."""
        return now_s - self._points[-1][0] if self._points else 0.0

    def samples(self, now_s: float) -> list[Sample]:
        """Return the samples, oldest first."""
        return [Sample(now_s - time_s, revision) for time_s, revision in self._points]

    def merge(self, now_s: float, samples: Iterable[Sample], revision_max: int) -> None:
        """Add the samples of an earlier process or another member of the same history.

        Samples above the store's revision, `revision_max`, are ignored, because a forced recovery
        could still give those revisions to other writes.
        """
        added = [(now_s - age_s, revision) for age_s, revision in samples]
        points, self._points = sorted(self._points + added), []
        for time_s, revision in points:
            if revision <= revision_max:
                self.add(min(time_s, now_s), revision)

    def thin(self, now_s: float, compact_revision: int) -> None:
        """Drop the samples of compacted revisions, and the samples that add little precision."""
        points = [point for point in self._points if point[1] > compact_revision]
        kept = points[:1]
        for point, following in pairwise(points[1:]):
            if following[0] - kept[-1][0] > (now_s - following[0]) * GAP_SHARE:
                kept.append(point)
        self._points = kept + points[1:][-1:]
