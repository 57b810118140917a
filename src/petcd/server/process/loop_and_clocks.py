"""A member's interface to the event loop, worker threads, clocks and randomness.

A real process supplies the real implementations, and the simulator supplies its own. `Engine` and
its components read clocks, draw random numbers and start threads only through these interfaces, so
a seed fully determines the behaviour of a simulated member.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import Any, Protocol

from petcd.base.frozen import Frozen


class Handle(Protocol):
    """A scheduled callback."""

    def cancel(self) -> None:
        """Cancel the callback."""


class Loop(Protocol):
    """The part of asyncio's event loop that a member uses."""

    def time(self) -> float:
        """Return monotonic time in seconds. See `petcd.transport.event_loop` for the precision."""

    def call_soon(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` for the next loop iteration."""

    def call_later(self, delay_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` to run after `delay_s` seconds."""

    def call_at(self, time_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` for the loop time `time_s`."""

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` for the next loop iteration, from any thread."""


class _Never:
    """The handle of a callback that will never run."""

    def cancel(self) -> None: ...


class EndingLoop:
    """Wraps the event loop for one member, and drops the member's callbacks once it has stopped.

    This ensures that no stepwise work, timer or worker result runs against a closed store.
    """

    __slots__ = ("_ended", "_loop", "time")

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._ended = False
        self.time = loop.time

    def end(self) -> None:
        """Drop all pending and future callbacks."""
        self._ended = True

    def call_soon(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` for the next loop iteration."""
        return self._loop.call_soon(self._call, callback, args)

    def call_later(self, delay_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` to run after `delay_s` seconds."""
        return self._loop.call_later(delay_s, self._call, callback, args)

    def call_at(self, time_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` for the loop time `time_s`."""
        return self._loop.call_at(time_s, self._call, callback, args)

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Schedule `callback` from any thread.

        Once `end` has been called, a closed event loop is not an error: the callback is silently
        dropped.
        """
        try:
            return self._loop.call_soon_threadsafe(self._call, callback, args)
        except RuntimeError:
            if not self._ended:
                raise
            return _Never()

    def _call(self, callback: Callable[..., object], args: tuple[Any, ...]) -> None:
        if not self._ended:
            callback(*args)


class Worker(Protocol):
    """Runs functions off the loop, typically in a thread. A subset of `Executor`."""

    def submit[ResultT](self, work: Callable[..., ResultT], /, *args: Any) -> Future[ResultT]:
        """Start `work(*args)` and return a future for its result."""


class WalWorker(Protocol):
    """Runs WAL operations off the loop, one job at a time."""

    def run(
        self, job: Callable[[], None], wait_s: float, ended: Callable[[Exception | None], None]
    ) -> bool:
        """Start `job`, and wait for up to `wait_s` seconds.

        If the job ends within that time, return True or raise the job's exception. Otherwise return
        False, and later call `ended` on the loop with the job's exception or None.
        """


class Environment(Frozen):
    """The loop, workers, clocks and random source of one member.

    Attributes:
        wal_worker: Writes and syncs the WAL.
        backend_worker: Runs commits, copies and hashes of the backend.
        password_workers: Verify and hash passwords. Each runs one call at a time.
        stopwatch_s: A precise monotonic clock for measuring durations.
        wall_ns: Nanoseconds since the Unix epoch, for user-visible times. Raft and lease timing
            do not depend on it.
        randrange: `randrange(n)` returns a number in [0, n). It must be unpredictable, because
            auth tokens are generated from it.
    """

    loop: Loop
    wal_worker: WalWorker
    backend_worker: Worker
    password_workers: Sequence[Worker]
    stopwatch_s: Callable[[], float]
    wall_ns: Callable[[], int]
    randrange: Callable[[int], int]
