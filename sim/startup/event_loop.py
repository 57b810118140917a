"""An asyncio event loop and a thread pool for one simulated process."""

import asyncio
import itertools
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor, Future
from contextlib import suppress
from contextvars import Context
from typing import Any, cast

from sim.loop import Callback, Handle, Process, Schedule

UPTIME_S = 1000.0
THREAD_JOB_S = 0.002
# Without this delay, rounding could run a timer just before its time.
_TIMER_DELAY_S = 1e-9


class _Numbered:
    """Hashes by order of creation, so that a set of futures has the same order in every run."""

    def __init__(self, *args: Any, loop: EventLoop) -> None:
        self._number = next(loop.numbers)
        cast(Any, super()).__init__(*args, loop=loop)

    def __hash__(self) -> int:
        return self._number


class _Future(_Numbered, asyncio.Future[Any]):
    pass


class _Task(_Numbered, asyncio.Task[Any]):
    pass


class EventLoop:
    """The part of `asyncio.AbstractEventLoop` that a server uses, except for sockets."""

    def __init__(self, schedule: Schedule) -> None:
        self.process = Process(schedule, 0)
        self.numbers = itertools.count()
        self._schedule = schedule
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._error: BaseException | None = None

    def time(self) -> float:
        return UPTIME_S + self._schedule.now_s

    def call_soon(self, callback: Callback, *args: Any, context: Context | None = None) -> Handle:
        return self.process.call_soon(self._step, callback, args, context)

    call_soon_threadsafe = call_soon

    def call_later(self, delay_s: float, callback: Callback, *args: Any) -> Handle:
        due_s = self._schedule.now_s + delay_s + _TIMER_DELAY_S
        return self.process.call_at_global(due_s, self._step, callback, args, None)

    def call_at(self, time_s: float, callback: Callback, *args: Any) -> Handle:
        return self.call_later(time_s - self.time(), callback, *args)

    def create_future(self) -> asyncio.Future[Any]:
        return _Future(loop=self)

    def create_task[T](self, steps: Coroutine[Any, Any, T], **_: object) -> asyncio.Task[T]:
        task = _Task(steps, loop=self)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def run_in_executor(self, pool: Executor, work: Callback, *args: Any) -> asyncio.Future[Any]:
        return asyncio.wrap_future(pool.submit(work, *args))

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Fail the run on an error that production would only log."""
        if not isinstance(error := context.get("exception"), OSError):
            self._error = self._error or error

    def get_debug(self) -> bool:
        return False

    def is_closed(self) -> bool:
        return False

    def stepped(self) -> None:
        """Called after each callback that the process survives."""

    def _step(self, callback: Callback, args: tuple[Any, ...], context: Context | None) -> None:
        asyncio._set_running_loop(cast(asyncio.AbstractEventLoop, self))
        try:
            if context is None:
                callback(*args)
            else:
                context.run(callback, *args)
        except Exception:
            if not self.process.ended:
                raise
        finally:
            asyncio._set_running_loop(None)
        if not self.process.ended:
            if self._error is not None:
                raise self._error
            self.stepped()

    def unwind(self) -> None:
        """Close the coroutines of an ended process, which the garbage collector would do later."""
        assert self.process.ended
        for task in list(self._tasks):
            self._step(_close, (task.get_coro(),), None)
        self._tasks.clear()


def _close(steps: Coroutine[Any, Any, Any]) -> None:
    while cast(Any, steps).cr_frame is not None:
        with suppress(Exception, asyncio.CancelledError):  # A `finally` block may await again.
            steps.throw(asyncio.CancelledError())


class ThreadPool(Executor):
    """Replaces `ThreadPoolExecutor`. Each job is one later step of the running loop."""

    def __init__(self, threads: int, name: str) -> None:
        self._loop = asyncio.get_running_loop()

    def delay_s(self, work: object) -> float:
        """Return how long a job takes."""
        return THREAD_JOB_S

    def submit(self, work: Callable[..., Any], /, *args: Any, **_: Any) -> Future[Any]:
        future: Future[Any] = Future()

        def run() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    result = work(*args)
                except Exception as error:
                    future.set_exception(error)
                else:
                    future.set_result(result)

        self._loop.call_later(self.delay_s(work), run)
        return future
