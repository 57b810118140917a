"""Writes log lines in a thread, so that a log file or pipe that blocks cannot freeze the member.

The caller normally waits for its line, so the log is as current as a directly written log. Once a
line has taken longer than the wait, later lines are queued without waiting until the thread has
caught up. Lines that do not fit into the queue are dropped.
"""

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait

WAIT_S = 0.02
# How long the last lines of a process may delay its exit.
FINAL_WAIT_S = 2.0
LINES_MAX = 10_000


class LogThread:
    """Passes lines to `write` in order, on a separate thread. Thread-safe."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._worker = ThreadPoolExecutor(1, "log")
        self._room = threading.Semaphore(LINES_MAX)
        self._last: Future[None] = self._worker.submit(lambda: None)
        self._last.result()

    def write(self, line: str) -> None:
        """Queue a line, and wait briefly for it unless earlier lines are still unwritten."""
        if not self._room.acquire(blocking=False):
            return
        is_behind = not self._last.done()
        try:
            written = self._last = self._worker.submit(self._write_queued, line)
        except RuntimeError:  # the interpreter is exiting, and has ended the thread
            self._write_queued(line)
            return
        if not is_behind:
            wait([written], WAIT_S)

    def drain(self) -> None:
        """Wait for the queued lines, for up to `FINAL_WAIT_S`."""
        wait([self._last], FINAL_WAIT_S)

    def _write_queued(self, line: str) -> None:
        self._write(line)
        self._room.release()
