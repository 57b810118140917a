"""The simulated WAL thread. Implements `petcd.server.process.loop_and_clocks.WalWorker`."""

from collections.abc import Callable
from contextlib import suppress
from random import Random

from sim.disk import Disk
from sim.loop import Process, ProcessKilled

# A job that a crash interrupts has made at most this many disk calls.
INTERRUPTED_CALLS_MAX = 4


class WalThread:
    """Runs each job at the end of a seeded delay. The process stalls while it waits for a job."""

    def __init__(self, process: Process, random: Random, disk: Disk) -> None:
        self._process = process
        self._random = random
        self._disk = disk
        self._job: Callable[[], None] | None = None

    @property
    def is_busy(self) -> bool:
        """Whether a job is running in the background."""
        return self._job is not None

    def run(
        self, job: Callable[[], None], wait_s: float, ended: Callable[[Exception | None], None]
    ) -> bool:
        """Start `job`, and return whether it ended within `wait_s`."""
        assert self._job is None, "two WAL jobs at once"
        process, duration_s = self._process, self._disk.sync_s() + self._disk.latency_s
        if duration_s <= wait_s:
            process.stall(duration_s)
            self._perform(job)
            return True
        self._job = job
        process.call_at_global(process.now_s() + duration_s, self._end, ended)
        process.stall(wait_s)
        return False

    def _perform(self, job: Callable[[], None]) -> None:
        self._process.in_worker = True
        try:
            job()
        finally:
            self._process.in_worker = False

    def _end(self, ended: Callable[[Exception | None], None]) -> None:
        job, self._job = self._job, None
        assert job is not None
        try:
            self._perform(job)
        except Exception as error:
            self._process.call_soon(ended, error)
        else:
            self._process.call_soon(ended, None)

    def crash(self) -> None:
        """The process has ended. The running job, if any, got as far as a seeded disk call."""
        job, self._job = self._job, None
        calls = 0 if job is None else self._random.randint(0, INTERRUPTED_CALLS_MAX)
        if job is not None and calls:
            self._disk.crash_in = calls
            with suppress(Exception, ProcessKilled):  # no process is left to receive the error
                self._perform(job)
            self._disk.crash_in = 0
