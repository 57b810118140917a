"""What surrounds a member, as it sees it: a loop, workers beside the loop, clocks and chance.

A process gives it the event loop, threads and the system's clocks; the simulator gives it its own
of each. Nothing below `engine` reads a clock, draws a number or starts a thread in another way,
so that a seed decides everything a simulated member does.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar

ResultT = TypeVar("ResultT")


class Handle(Protocol):
    """A call that is due."""

    def cancel(self) -> None:
        """It will not be made."""


class Loop(Protocol):
    """The part of asyncio's event loop that a member uses."""

    def time(self) -> float:
        """Monotonic seconds. See `petcd.transport.event_loop` for the precision."""
        ...

    def call_soon(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Call in the next round."""
        ...

    def call_later(self, delay_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Call after this time."""
        ...

    def call_at(self, time_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Call at this time of the loop."""
        ...

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """Call in the next round; from any thread."""
        ...


class _Never:
    """A call that will not be made."""

    def cancel(self) -> None: ...


class EndingLoop:
    """The process's loop as one member uses it: what is still due when that member ends is never
    called.

    So no work in slices, no timer and no answer of a worker meets a store that is closed, whoever
    asked for it.
    """

    __slots__ = ("_ended", "_loop", "time")

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._ended = False
        self.time = loop.time

    def end(self) -> None:
        """Nothing more is called."""
        self._ended = True

    def call_soon(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """See `Loop`."""
        return self._loop.call_soon(self._call, callback, args)

    def call_later(self, delay_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """See `Loop`."""
        return self._loop.call_later(delay_s, self._call, callback, args)

    def call_at(self, time_s: float, callback: Callable[..., object], /, *args: Any) -> Handle:
        """See `Loop`."""
        return self._loop.call_at(time_s, self._call, callback, args)

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> Handle:
        """See `Loop`. A worker may be done when the process's loop is closed."""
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
    """Runs calls beside the loop, such as a thread. Used in the manner of an Executor."""

    def submit(self, work: Callable[..., ResultT], /, *args: Any) -> "Future[ResultT]":
        """Begin the call; the future has its result."""
        ...


@dataclass(frozen=True, slots=True)
class Environment:
    """All of it.

    wal_worker: for syncs of the write-ahead log; it does one call at a time.
    backend_worker: for commits, copies and hashes of the backend.
    password_workers: for comparing and hashing passwords; each does one call at a time.
    stopwatch_s: a precise monotonic clock, for how long things take.
    wall_ns: nanoseconds since 1970, for what users call the time; no decision hangs on it.
    randrange: randrange(n) is a number in [0, n). Nobody may foresee it: tokens are made with it.
    """

    loop: Loop
    wal_worker: Worker
    backend_worker: Worker
    password_workers: Sequence[Worker]
    stopwatch_s: Callable[[], float]
    wall_ns: Callable[[], int]
    randrange: Callable[[int], int]
