"""Runs long jobs in a worker thread, one job at a time.

A snapshot or hash of a large store occupies a worker for seconds. Such jobs run one at a time
because backend commits use the same thread pool, and must always find a free thread. Password
hashing has separate workers.
"""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, TypeVar

from petcd.server.process.loop_and_clocks import Environment, Worker

Prepare = Callable[[], Callable[[], Any]]
Done = Callable[["Future[Any]"], None]
_T = TypeVar("_T")


def outcome_of(future: "Future[_T]") -> _T | Exception:
    """Return the result of a finished job, or the exception that the job raised."""
    error = future.exception()
    return error if isinstance(error, Exception) else future.result()


class LongJobs:
    """A queue of jobs that run one at a time in a worker thread.

    All methods of the queue itself run on the event loop thread.
    """

    def __init__(self, environment: Environment, worker: Worker | None = None) -> None:
        """`worker` defaults to the backend worker."""
        self._loop = environment.loop
        self._worker = worker or environment.backend_worker
        self._waiting: deque[tuple[Prepare, Done]] = deque()
        self._running = False
        self._stopped = False

    def run(self, prepare: Prepare, done: Done) -> None:
        """Queue a job.

        When the job starts, `prepare` runs on the loop and returns a function, which runs in the
        worker. `done` is then called on the loop with the future that holds the result.
        """
        if self._stopped:
            return
        self._waiting.append((prepare, done))
        if not self._running:
            self._start()

    def clean_up(self, work: Callable[[], Any]) -> None:
        """Queue `work` and ignore its result."""
        self.run(lambda: work, lambda future: None)

    def stop(self) -> None:
        """Discard the queued jobs and accept no new jobs."""
        self._stopped = True
        self._waiting.clear()

    def _start(self) -> None:
        prepare, done = self._waiting.popleft()
        self._running = True
        future: Future[Any]
        try:
            future = self._worker.submit(prepare())
        except Exception as error:  # report it to the caller and continue with the next job
            future = Future()
            future.set_exception(error)
        future.add_done_callback(
            lambda future: self._loop.call_soon_threadsafe(self._ended, future, done)
        )

    def _ended(self, future: "Future[Any]", done: Done) -> None:
        self._running = False
        if self._waiting:
            self._start()
        done(future)
