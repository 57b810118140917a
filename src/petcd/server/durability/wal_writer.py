"""Keeps all WAL operations off the event loop, so that a disk that hangs cannot freeze the member.

    FREE --start--> the job ends within the wait --> FREE
                    otherwise WRITING --job ends--> WRITTEN --finish (next Raft cycle)--> FREE

A job runs in the WAL thread. While the disk is fast, the loop waits for the job for up to `WAIT_S`,
which is quicker than being woken by the thread. A job that takes longer continues in the
background.

Invariants: one job runs at a time, and only jobs touch the WAL's files. A failed job is fatal and
never retried, because the state of the disk is then unknown.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from petcd.base.prometheus import LATENCY_BOUNDS_S, Histogram
from petcd.core.raft.types import Entry, HardState
from petcd.server.process.loop_and_clocks import Environment
from petcd.server.start.opening import WriteAheadLog

# The longest time for which the event loop waits for a job. Local SSDs sync within this time. On a
# cloud disk, waiting would block the loop for most of the time.
WAIT_S: Final = 0.001
# If the average job takes longer than `WAIT_S`, the loop waits only this long. The short wait
# releases the GIL, which the WAL thread needs until it has started the fsync.
SHORT_WAIT_S: Final = 0.0002
# `check` trusts a sync for this long, which bounds the writes that health checks can cause.
CHECKED_S: Final = 3.0
CHECK_POLL_S: Final = 0.02

FREE: Final = 0
WRITING: Final = 1
WRITTEN: Final = 2


class WalWriter:
    """Runs jobs on one member's WAL. Methods run on the loop thread unless they say otherwise.

    Attributes:
        hard_state: Raft's latest hard state, if it is not in the WAL yet. A change of only the
            commit index need not be durable, because Raft learns the index again after a restart.
            Such a change is therefore written with the next job, or by `write_commit_index`.
        is_commit_index_due: Whether `write_commit_index` should run once Raft has nothing to write.
        is_probe_due: Whether `probe` should run as soon as Raft has nothing to write.
    """

    def __init__(
        self,
        environment: Environment,
        wal: WriteAheadLog,
        written: Callable[[], None],
        synced: Callable[[float], None],
    ) -> None:
        """`written` is called when a job has ended in the background, and must call `finish`.

        `synced` is called with the duration of each batch's fsync, in seconds.
        """
        self.wal = wal
        self.hard_state: HardState | None = None
        self.is_commit_index_due = self.is_probe_due = False
        self.write_durations_s = Histogram(LATENCY_BOUNDS_S)
        self.sync_durations_s = Histogram(LATENCY_BOUNDS_S)
        self._loop = environment.loop
        self._worker = environment.wal_worker
        self._stopwatch_s = environment.stopwatch_s
        self._written = written
        self._synced = synced
        self._state = FREE
        self._then: Callable[[], None] | None = None
        self._syncs = True  # whether the current job proves that the disk stores writes
        self._error: Exception | None = None
        self._started_s = 0.0
        self._average_s = 0.0
        # The durations that `append` measured, until they are reported.
        self._write_s = self._sync_s = -1.0
        self._submitted_s = self._synced_s = 0.0
        # The number and total duration of the batches since the last `take_average_s`.
        self._batches = 0
        self._batches_s = 0.0
        self._taken_state: HardState | None = None
        self._finished_s = float("-inf")

    @property
    def is_free(self) -> bool:
        """Whether a job may start."""
        return self._state == FREE

    @property
    def is_writing(self) -> bool:
        """Whether a job is running in the background."""
        return self._state == WRITING

    @property
    def busy_s(self) -> float:
        """How long the current job has been running in the background, or 0 if there is none."""
        return self._loop.time() - self._started_s if self._state == WRITING else 0.0

    def take_hard_state(self) -> HardState | None:
        """Return the unwritten hard state, which the caller's next job must save."""
        hard_state, self.hard_state = self.hard_state, None
        self.is_commit_index_due = False
        if hard_state is not None:
            self._taken_state = hard_state
        return hard_state

    def take_average_s(self) -> float | None:
        """Return how long a batch has taken to become durable, on average since the last call.

        The result is None if no batch was written.
        """
        if not self._batches:
            return None
        average_s = self._batches_s / self._batches
        self._batches, self._batches_s = 0, 0.0
        return average_s

    def probe(self) -> None:
        """Measure the disk by writing and syncing the latest hard state. Raises StorageFailed.

        A sync without a write would not reach the disk.
        """
        self.is_probe_due = False
        self.take_hard_state()
        self.start(partial(self.append, self._taken_state, []), _do_nothing)

    def write_commit_index(self) -> None:
        """Write the latest hard state without a sync. Raises StorageFailed.

        The record survives a crash of the process, and usually reaches the disk in the same page as
        the next batch.
        """
        self.start(partial(self.wal.save, self.take_hard_state(), []), _do_nothing, syncs=False)

    def check(self, timeout_s: float, verdict: Callable[[str | None], None]) -> None:
        """Call `verdict` with None once a recent job has shown that the disk stores writes."""
        if self._loop.time() - self._finished_s < CHECKED_S:
            verdict(None)
        elif timeout_s <= 0:
            verdict("a write to the WAL hangs")
        else:
            self.is_probe_due = self._state == FREE
            self._loop.call_later(CHECK_POLL_S, self.check, timeout_s - CHECK_POLL_S, verdict)

    def start(self, job: Callable[[], None], then: Callable[[], None], syncs: bool = True) -> None:
        """Run `job` in the WAL thread, and afterwards `then` on the loop.

        `then` runs inside this call if the job is quick, and otherwise inside `finish`. Raises
        StorageFailed.
        """
        assert self._state == FREE, self._state
        self._state, self._then, self._syncs = WRITING, then, syncs
        self._submitted_s = self._stopwatch_s()
        wait_s = WAIT_S if self._average_s < WAIT_S else SHORT_WAIT_S
        if self._worker.run(job, wait_s, self._ended):
            self._state = WRITTEN
            self.finish()
        else:
            self._started_s = self._loop.time()

    def _ended(self, error: Exception | None) -> None:
        assert self._state == WRITING, self._state
        self._state, self._error = WRITTEN, error
        self._written()

    def finish(self) -> None:
        """Continue after a job that has ended, if there is one. Raises the job's error."""
        if self._state != WRITTEN:
            return
        if self._error is not None:
            raise self._error
        then = self._then
        assert then is not None
        self._state, self._then = FREE, None
        if self._syncs:
            self._finished_s = self._loop.time()
        then()
        if self._sync_s >= 0:
            write_s, sync_s, self._sync_s = self._write_s, self._sync_s, -1.0
            self._average_s += (min(write_s + sync_s, 4 * WAIT_S) - self._average_s) / 16
            self._batches += 1
            self._batches_s += self._synced_s - self._submitted_s
            self.write_durations_s.observe(write_s)
            self.sync_durations_s.observe(sync_s)
            self._synced(sync_s)

    def append(self, hard_state: HardState | None, entries: list[Entry]) -> None:
        """Write one batch to the WAL and sync it. Runs in a job."""
        started_s = self._stopwatch_s()
        self.wal.save(hard_state, entries)
        written_s = self._stopwatch_s()
        self.wal.sync()
        self._synced_s = synced_s = self._stopwatch_s()
        self._write_s, self._sync_s = written_s - started_s, synced_s - written_s

    def close(self) -> None:
        """Write the last hard state on the calling thread, at shutdown. No job may be running."""
        assert self._state != WRITING
        hard_state = self.take_hard_state()
        if hard_state is not None:
            self.wal.save(hard_state, [])


def _do_nothing() -> None:
    pass
