"""Determines when each revision was written, for `petcd backup run`.

Watch events carry no time, and the time at which an event arrives is wrong if the watch is catching
up. A thread therefore reads the cluster's current revision several times per second. A revision was
written after the last read that did not see it, and before the first read that did.
"""

import threading
import time
from collections import deque
from contextlib import suppress
from typing import Final, NamedTuple

from petcd.client.errors import ClientError
from petcd.storage.backup.clock import now_ms
from petcd.tools.backup_agent.source import Source

SAMPLE_INTERVAL_S: Final = 0.25
STATUS_INTERVAL_S: Final = 5.0
SAMPLES_MAX: Final = 100_000
"""Enough for a watch that lags by seven hours. Later revisions then get wider time intervals."""
PRECISION_MS: Final = 1000
"""A time that is known to within this many milliseconds counts as exact."""


class Interval(NamedTuple):
    """When a revision was written. `earliest_ms` is 0 if `latest_ms` counts as exact."""

    earliest_ms: int
    latest_ms: int


class _Sample(NamedTuple):
    revision: int
    reached_by_ms: int
    current_at_ms: int


class RevisionClock:
    """Bounds the time of each revision by samples of the cluster's revision. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._samples: deque[_Sample] = deque()
        self._earliest_ms = 0

    def add(self, revision: int, *, sent_ms: int, received_ms: int) -> None:
        """Record that a read between `sent_ms` and `received_ms` found `revision` current."""
        with self._lock:
            samples = self._samples
            if samples and revision < samples[-1].revision:  # The cluster has been replaced.
                samples.clear()
            if samples and samples[-1].revision == revision:
                samples[-1] = samples[-1]._replace(current_at_ms=sent_ms)
            elif len(samples) < SAMPLES_MAX:
                samples.append(_Sample(revision, received_ms, sent_ms))

    def start_at(self, time_ms: int) -> None:
        """Record that all revisions that are still to be looked up were written after `time_ms`."""
        with self._lock:
            self._earliest_ms = time_ms if time_ms <= now_ms() else 1  # by another clock

    def clear(self) -> None:
        """Forget the samples, because the wall clock has been set."""
        with self._lock:
            self._samples.clear()

    def interval(self, revision: int, received_ms: int) -> Interval:
        """Return when `revision` was written, given that its events arrived at `received_ms`.

        Revisions must be looked up in ascending order.
        """
        with self._lock:
            samples = self._samples
            while samples and samples[0].revision < revision:
                self._earliest_ms = max(self._earliest_ms, samples.popleft().current_at_ms)
            latest_ms = min(samples[0].reached_by_ms, received_ms) if samples else received_ms
            is_exact = latest_ms - self._earliest_ms <= PRECISION_MS
            return Interval(0 if is_exact else self._earliest_ms, latest_ms)


class Sampler:
    """Samples the cluster on a thread, from `start` until `stop` is set.

    `revision`, `raft_index` and the two sizes are the latest values, or 0 before the first sample.
    `version` is the storage version.
    """

    def __init__(self, source: Source, clock: RevisionClock, stop: threading.Event) -> None:
        self._source = source
        self._clock = clock
        self._stop = stop
        self.revision = self.raft_index = self.data_bytes = self.total_bytes = 0
        self.version = ""
        self._status_due_s = 0.0

    def start(self) -> None:
        """Start the thread."""
        threading.Thread(target=self._run, name="backup-sampler", daemon=True).start()

    def _run(self) -> None:
        while not self._stop.is_set():
            with suppress(ClientError):  # The watch fails too, and reports the cause.
                self.sample()
            self._stop.wait(SAMPLE_INTERVAL_S)

    def sample(self) -> None:
        """Take one sample. Raises ClientError."""
        sent_ms = now_ms()
        revision = self._source.header().revision
        if sent_ms <= (received_ms := now_ms()):
            self._clock.add(revision, sent_ms=sent_ms, received_ms=received_ms)
        if revision != self.revision or time.monotonic() >= self._status_due_s:
            self.revision, self._status_due_s = revision, time.monotonic() + STATUS_INTERVAL_S
            status = self._source.status()
            self.raft_index, self.version = status.raftIndex, status.storageVersion
            self.data_bytes, self.total_bytes = status.dbSizeInUse, status.dbSize
