# Generated from petcd/client/aio/background.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Background work that only reads, and therefore continues in a forked child."""

from __future__ import annotations

from collections.abc import Callable

from petcd.client.blocking.io import Io, Job
from petcd.client.forks import resume_in_children


class Reader:
    """Runs `work` in the background, and runs it again from the start in a forked child.

    The blocking client restarts `work` right after the fork. The asyncio client needs an event
    loop, so it restarts `work` on the first call of `resume` in a new event loop. `work` is not
    restarted once it has returned or failed, or after `stop`.
    """

    def __init__(self, io: Io, work: Callable[[], None]) -> None:
        self._io = io
        self._work = work
        self._is_finished = False
        self._restarted_by: dict[Job, object] = {}
        """Lets exactly one of several threads replace a job that is no longer running."""
        self._job = io.spawn(self._run)
        resume_in_children(self)

    def _run(self) -> None:
        try:
            self._work()
        except Exception:
            self._is_finished = True
            raise
        self._is_finished = True

    def resume(self) -> None:
        """Restart the work if a fork or the end of an event loop has stopped it."""
        job = self._job
        if self._is_finished or job.is_running() or not self._io.can_spawn():
            return
        caller = object()
        if not self._is_finished and self._restarted_by.setdefault(job, caller) is caller:
            self._job = self._io.spawn(self._run)

    def stop(self) -> None:
        """Prevent restarts. The caller must make the running work return."""
        self._is_finished = True

    def join(self) -> None:
        """Wait until the work has returned."""
        self._job.join()
