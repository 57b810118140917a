"""Gives lagging watchers enough time to catch up, even while writes saturate the member.

Catching up is normally a job of the scheduler, which gets about a millisecond per event-loop
iteration. Writes can produce events faster than that, and the watchers' lag would then grow without
limit. While watchers lag, the time spent on applying writes therefore earns credit for catching up.
If the job does not use the credit, the `applying` module pauses until the credit is spent.

A watcher whose client reads too slowly has no work here, so that client does not delay writes.
"""

from collections.abc import Callable
from typing import Final

from petcd.base.scheduler import CLIENT, Scheduler

# The credit per second of applying. It exceeds 1 because watchers at different revisions each read
# the history separately.
CREDIT_FACTOR: Final = 3.0
# Applying pauses once this much credit has accumulated, and each Raft cycle spends this much.
STEP_S: Final = 0.003
# Bounds one pause of applying.
CREDIT_S_MAX: Final = 0.012


class WatchCatchUp:
    """Runs `step`, which serves lagging watchers and returns whether work remains."""

    def __init__(self, scheduler: Scheduler, name: str, step: Callable[[], bool]) -> None:
        self._step = step
        self._stopwatch_s = scheduler.stopwatch_s
        self._job = scheduler.job(name, self._run_step, CLIENT)
        self._has_work = False
        self._credit_s = 0.0

    def start(self) -> None:
        """Schedule the steps. No step runs inside this call."""
        self._has_work = True
        self._job.start()

    def earn_since(self, started_s: float) -> None:
        """Record that the member has been applying writes since the time `started_s`."""
        if self._has_work:
            earned_s = CREDIT_FACTOR * (self._stopwatch_s() - started_s)
            self._credit_s = min(self._credit_s + earned_s, CREDIT_S_MAX)

    @property
    def is_due(self) -> bool:
        """Whether there is enough credit for `spend`."""
        return self._credit_s >= STEP_S

    def spend(self) -> None:
        """Run steps for `STEP_S`, or until no work remains."""
        left_s = self._credit_s - STEP_S
        while self._has_work and self._credit_s > left_s:
            self._run_step()

    def _run_step(self) -> bool:
        started_s = self._stopwatch_s()
        self._has_work = self._step()
        took_s = self._stopwatch_s() - started_s
        self._credit_s = max(0.0, self._credit_s - took_s) if self._has_work else 0.0
        return self._has_work
