"""The thread that writes the WAL. Implements `petcd.server.process.loop_and_clocks.WalWorker`.

Every write waits for the handoff to this thread and back, so the handoff uses bare locks. A
`ThreadPoolExecutor` would add a queue, a future and a condition variable to each write.
"""

import threading
from collections.abc import Callable

from petcd.server.process.loop_and_clocks import Loop


class WalThread:
    """Runs one job at a time for an event loop, which may wait briefly for the job to end."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._job: Callable[[], None] | None = None
        self._ended: Callable[[Exception | None], None] | None = None
        self._error: Exception | None = None
        # Two signals. Each lock is held while there is nothing to signal.
        self._has_job, self._has_result = threading.Lock(), threading.Lock()
        self._has_job.acquire()
        self._has_result.acquire()
        # Decides how a result is delivered. If the loop takes this lock first, the loop has stopped
        # waiting, and the thread must schedule a callback.
        self._decided = threading.Lock()
        self._thread = threading.Thread(target=self._serve, name="wal", daemon=True)
        self._is_started = False

    def run(
        self, job: Callable[[], None], wait_s: float, ended: Callable[[Exception | None], None]
    ) -> bool:
        """Start `job`, and return whether it ended within `wait_s`. See `WalWorker.run`."""
        if not self._is_started:
            self._is_started = True
            self._thread.start()
        self._job, self._ended = job, ended
        self._has_job.release()
        if not self._has_result.acquire(True, wait_s):
            if self._decided.acquire(False):
                return False
            self._has_result.acquire()  # the job has just ended
        self._decided.release()
        if self._error is not None:
            raise self._error
        return True

    def stop(self) -> None:
        """Wait for the current job, if any, and end the thread. Idempotent."""
        while self._thread.is_alive():
            if not self._has_job.locked():  # the thread has not picked up its last signal yet
                self._thread.join(0.001)
            else:
                self._has_job.release()
                self._thread.join()

    def _serve(self) -> None:
        while True:
            self._has_job.acquire()
            job, ended, self._job = self._job, self._ended, None
            if job is None or ended is None:
                return
            self._error = None
            try:
                job()
            except Exception as error:  # the loop receives the error
                self._error = error
            if self._decided.acquire(False):
                self._has_result.release()
            else:
                self._decided.release()
                self._loop.call_soon_threadsafe(ended, self._error)
