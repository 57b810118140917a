"""Simulated time: one event queue for the whole run, and a separate view of it per process.

    Schedule        global virtual time; runs the next event without waiting
      Process       one member's event loop, with a clock that runs slightly fast or slow; it
                    can be paused (SIGSTOP), blocked (slow disk) or killed (kill -9)
        Executor    the process's worker threads; work completes after a seeded delay

Invariants: a process's events that are due at the same time run in the order in which they were
scheduled. A process that has exited runs no more events. Nothing depends on the real clock.
`digest` summarizes which events ran when, so that two runs of one seed can be compared.

asyncio tasks and sockets are not supported, so simulated production code must not need them.
"""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from heapq import heappop, heappush
from random import Random
from typing import Any

from petcd.base.scheduler import Share
from petcd.storage.errors import BackendCorrupt

Callback = Callable[..., object]

# Limits the events at one instant, to detect code that retries forever without a delay.
STEPS_AT_ONCE_MAX = 100_000


class ProcessKilled(BaseException):
    """Unwinds the stack of a process that has exited. Production code must not catch it."""


class Handle:
    """A scheduled event."""

    __slots__ = ("args", "callback", "due_s", "process")

    def __init__(
        self, process: Process, callback: Callback, args: tuple[Any, ...], due_s: float
    ) -> None:
        self.process = process
        self.callback: Callback | None = callback
        self.args = args
        self.due_s = due_s

    def cancel(self) -> None:
        """Cancel the event. A second call does nothing."""
        self.callback = None
        self.args = ()

    def cancelled(self) -> bool:
        """Whether it was cancelled."""
        return self.callback is None

    def when(self) -> float:
        """When it is due, by the clock of its process."""
        return self.process.local_s(self.due_s)


class Schedule:
    """The event queue of a simulation run. `now_s` starts at 0 and never decreases."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.steps = 0
        self.digest = 0
        self.ran: Callable[[Process], None] = lambda process: None
        self.killed: Callable[[Process], None] = lambda process: None
        self._ready: deque[Handle] = deque()
        # Schedules an event for the current time, after the events that are already queued.
        self.soon = self._ready.append
        self._timers: list[tuple[float, int, Handle]] = []
        self._sequence = 0

    def at(self, due_s: float, handle: Handle) -> None:
        """Schedule an event for `due_s`, or for the current time if `due_s` has passed."""
        self._sequence += 1
        heappush(self._timers, (due_s, self._sequence, handle))

    def run(self, until_s: float) -> None:
        """Run all events that are due before `until_s`, and advance the time to `until_s`."""
        self._run_ready()
        while self._timers and self._timers[0][0] < until_s:
            self._advance()
            self._run_ready()
        self.now_s = max(self.now_s, until_s)

    def step(self) -> None:
        """Run the next event, which must exist. A timer that is due waits only for its turn."""
        if self._timers and self._timers[0][0] <= self.now_s:
            self._advance()
        last_step = self.steps + 1
        self._run_ready(last_step)
        while self.steps < last_step:
            self._advance()
            self._run_ready(last_step)

    def _advance(self) -> None:
        """Go to the next timer. All timers of one instant run before the events they schedule."""
        timers = self._timers
        if timers[0][0] > self.now_s:
            self.now_s = timers[0][0]
        while timers and timers[0][0] <= self.now_s:
            self._ready.append(heappop(timers)[2])

    def _run_ready(self, last_step: int = -1) -> None:
        """Run the events of the current instant, or until `steps` equals `last_step`."""
        ready, now_s, limit = self._ready, self.now_s, self.steps + STEPS_AT_ONCE_MAX
        while ready and self.steps != last_step:
            handle = ready.popleft()
            process, callback = handle.process, handle.callback
            if callback is None or process.ended:
                continue
            if process.held_until_s > now_s:
                process.hold(handle)
                continue
            assert self.steps < limit, f"simulated time is stuck at {now_s}"
            self.steps += 1
            self.digest = hash((self.digest, now_s, process.number))
            try:
                callback(*handle.args)
            except ProcessKilled:
                assert process.ended, "killed, but still alive"
                self.killed(process)
            except BackendCorrupt as error:
                # asyncio logs the error and continues, until the queued report stops the member.
                if not any(error in queued.args for queued in ready):
                    raise
            else:
                self.ran(process)


class Process:
    """The event loop of one member.

    `rate` is the number of local seconds per global second. Like a machine's monotonic clock, the
    local clock starts at an arbitrary value.
    """

    def __init__(
        self, schedule: Schedule, number: int, rate: float = 1.0, started_s: float = 0.0
    ) -> None:
        self.schedule = schedule
        self.number = number
        self.ended = False
        self.held_until_s = 0.0
        self.in_worker = False
        self.shares: list[Share] = []  # the scheduler shares that a member's connections use
        # Set by an event that needs no invariant check, such as one that only queues a message.
        self.is_unchanged = False
        self._rate = rate
        self._epoch_s = schedule.now_s
        self._started_s = started_s
        self._held: deque[Handle] = deque()
        self._wake: Handle | None = None

    # -- the event loop interface for production code -----------------------------------------

    def time(self) -> float:
        """Monotonic seconds of this process."""
        schedule = self.schedule
        now_s = schedule.now_s
        if self.held_until_s > now_s:
            now_s = self.held_until_s
        return self._started_s + (now_s - self._epoch_s) * self._rate

    def call_soon(self, callback: Callback, *args: Any, context: object = None) -> Handle:
        """Run a function after the events that are already queued."""
        handle = Handle(self, callback, args, self.schedule.now_s)
        self.schedule.soon(handle)
        return handle

    def call_soon_threadsafe(
        self, callback: Callback, *args: Any, context: object = None
    ) -> Handle:
        """Delegate to `call_soon`, because the simulator has only one thread."""
        return self.call_soon(callback, *args)

    def call_later(
        self, delay: float, callback: Callback, *args: Any, context: object = None
    ) -> Handle:
        """Run a function in `delay` seconds of this process."""
        due_s = self.now_s() + max(0.0, delay) / self._rate
        return self.call_at_global(due_s, callback, *args)

    def call_at(
        self, when: float, callback: Callback, *args: Any, context: object = None
    ) -> Handle:
        """Run a function when `time` has reached `when`."""
        due_s = self._epoch_s + (when - self._started_s) / self._rate
        return self.call_at_global(due_s, callback, *args)

    # -- the interface for the simulator ------------------------------------------------------

    def call_at_global(self, due_s: float, callback: Callback, *args: Any) -> Handle:
        """Run a function in this process at a global time."""
        handle = Handle(self, callback, args, due_s)
        self.schedule.at(due_s, handle)
        return handle

    def now_s(self) -> float:
        """Return the global time that this process has reached, which is ahead while it blocks."""
        now_s = self.schedule.now_s
        return now_s if now_s > self.held_until_s else self.held_until_s  # faster than `max`

    def local_s(self, global_s: float) -> float:
        """Convert a global time to this process's clock."""
        return self._started_s + (global_s - self._epoch_s) * self._rate

    def stall(self, duration_s: float) -> None:
        """Block the event loop for `duration_s`, unless called from a worker thread."""
        if not self.in_worker and duration_s > 0.0:
            self.held_until_s = self.now_s() + duration_s

    def pause(self, duration_s: float) -> None:
        """Pause for `duration_s`. Events that become due meanwhile run afterwards, in order."""
        self.held_until_s = max(self.held_until_s, self.schedule.now_s + duration_s)

    def resume(self) -> None:
        """End a pause."""
        self.held_until_s = min(self.held_until_s, self.schedule.now_s)
        self.call_at_global(self.schedule.now_s, self._release_held)

    def hold(self, handle: Handle) -> None:
        """Defer an event until this process resumes."""
        if handle is self._wake:
            self._wake = None
        else:
            self._held.append(handle)
        if self._wake is None:
            self._wake = self.call_at_global(self.held_until_s, self._release_held)

    def _release_held(self) -> None:
        self._wake = None
        held, self._held = self._held, deque()
        for handle in held:
            self.schedule.soon(handle)

    def end(self) -> None:
        """Stop running events permanently."""
        self.ended = True
        self._held.clear()


class Executor:
    """The worker threads of a process. A job takes effect only at the end of its duration.

    Each thread runs its jobs in order, and the seed determines which thread finishes first. When
    the process exits, a pending job may or may not have completed.
    """

    def __init__(
        self, process: Process, random: Random, threads: int, duration_s: Callable[[], float]
    ) -> None:
        self._process = process
        self._random = random
        self._duration_s = duration_s
        self._free_at_s = [0.0] * threads
        self._under_way: dict[Future[Any], tuple[Callback, tuple[Any, ...]]] = {}

    def submit(self, work: Callable[..., Any], /, *args: Any) -> Future[Any]:
        """See `concurrent.futures.Executor`."""
        process = self._process
        thread = self._free_at_s.index(min(self._free_at_s))
        start_s = max(process.now_s(), self._free_at_s[thread])
        due_s = start_s + self._duration_s()
        self._free_at_s[thread] = due_s
        future: Future[Any] = Future()
        self._under_way[future] = (work, args)
        process.call_at_global(due_s, self._end, future)
        return future

    @property
    def is_busy(self) -> bool:
        """Whether any job is pending."""
        return bool(self._under_way)

    def crash(self) -> None:
        """Randomly complete or drop each pending job, because the process has exited."""
        for work, args in self._under_way.values():
            if self._random.random() < 0.5:
                try:
                    work(*args)
                except Exception:  # the caller has exited
                    continue
        self._under_way.clear()

    def _end(self, future: Future[Any]) -> None:
        found = self._under_way.pop(future, None)
        if found is None:
            return
        work, args = found
        process = self._process
        process.in_worker = True
        try:
            result = work(*args)
        except Exception as error:
            process.in_worker = False
            future.set_exception(error)
        else:
            process.in_worker = False
            future.set_result(result)
