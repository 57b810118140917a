"""Syntax that only one of the two clients supports.

`client["key"]` exists only in the blocking client (`petcd.client.blocking.items`). `Entered` exists
only in the asyncio client: `devtools/generators/blocking.py` replaces `Entered[T]` with `T` in the
blocking client. Only the asyncio client can await a callback, and only the blocking client needs to
guard its `with` statements against signals.
"""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, suppress
from contextvars import copy_context
from inspect import isawaitable, iscoroutinefunction
from math import inf
from types import TracebackType
from typing import Any, cast

from petcd.client.aio.io import Io


class Items[V]:
    """The methods that only the asyncio client has. In the blocking client, the class of the same
    name provides the `client["key"]` syntax."""

    __slots__ = ()

    async def aclose(self) -> None:
        """Close the client, as `close` does. `contextlib.aclosing` calls this method."""
        await cast("Any", self).close()


class Entered[M: AbstractAsyncContextManager[Any]]:
    """Wraps a coroutine whose result is an async context manager, such as a lease. If a method `f`
    returns an `Entered`, callers can write either `async with f() as result:` or `result = await
    f()`."""

    def __init__(self, making: Coroutine[Any, Any, M]) -> None:
        self._making = making
        self._made: M | None = None

    def __await__(self) -> Generator[Any, Any, M]:
        return self._making.__await__()

    async def __aenter__(self) -> M:
        self._made = await self._making
        await self._made.__aenter__()
        return self._made

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        assert self._made is not None
        await self._made.__aexit__(kind, error, traceback)


def check_callback(name: str, callback: object) -> None:
    """Raise TypeError unless the argument `name` is a regular or async function, or None."""
    if callback is not None and not callable(callback):
        raise TypeError(f"{name} must be a function, not {type(callback).__name__}")


async def call_back(callback: Callable[..., object], *arguments: object) -> None:
    """Call a regular or async function of the application, and wait until it has finished."""
    result = callback(*arguments)
    if isawaitable(result):
        await result


def is_failure(error: BaseException) -> bool:
    """Return whether a function of the application has failed with `error`, which need not end the
    caller. A function raises CancelledError if it awaits another task that was cancelled."""
    if isinstance(error, asyncio.CancelledError):
        task = asyncio.current_task()
        return task is not None and not task.cancelling()
    return isinstance(error, Exception)


def run_now(function: Callable[..., object], *arguments: object) -> None:
    """Do nothing: only the blocking client can send requests from a regular method."""


class Moment:
    """Lasts long enough to pass an object to a new task, but not for a request and its response,
    which take at least three iterations of the event loop."""

    def __init__(self) -> None:
        self._count_down(3)

    def _count_down(self, iterations: int) -> None:
        loop = asyncio._get_running_loop()
        self.has_passed = loop is None or not iterations
        if loop is not None and iterations:
            loop.call_soon(self._count_down, iterations - 1)


class _ThreadLeadership:
    """A `Leadership` whose `wait` blocks if it is called outside the event loop."""

    CHECK_S = 0.1

    def __init__(self, leadership: Any) -> None:
        self._leadership = leadership
        self.cancelled = threading.Event()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._leadership, name)

    def wait(self, timeout: float | None = None) -> Any:
        """Wait until the task must stop, even if the event loop is blocked."""
        if asyncio._get_running_loop() is not None:
            return self._leadership.wait(timeout)
        until = inf if timeout is None else time.monotonic() + timeout
        while not self._leadership.is_over and not self.cancelled.is_set():
            if (left_s := until - time.monotonic()) <= 0:
                return False
            self.cancelled.wait(min(left_s, self.CHECK_S))
        return True


async def run_task(task: Callable[[Any], object], leadership: object) -> None:
    """Run a singleton's task. A regular function runs in a thread, where it cannot block the lease
    renewal. A thread cannot be cancelled, so a cancellation waits for the function to return."""
    if iscoroutinefunction(task):
        await task(leadership)
        return
    term, thread = _ThreadLeadership(leadership), ThreadPoolExecutor(1, "petcd singleton")
    running = asyncio.wrap_future(thread.submit(copy_context().run, task, term))
    thread.shutdown(wait=False)
    try:
        await asyncio.wait([running])
    except asyncio.CancelledError:
        term.cancelled.set()
        while not running.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait([running])
        if isinstance(unstarted := running.result(), Coroutine):
            unstarted.close()
        raise
    await call_back(running.result)


def guarded_exit[F: Callable[..., Any]](method: F) -> F:
    """Return the `__aexit__` method unchanged. asyncio cancels a task only where the task awaits,
    so an `async with` statement always calls the method."""
    return method


def guard_block(manager: object, io: Io, cleanup: Callable[[], Awaitable[None]]) -> None:
    """Do nothing, for the reason given in `guarded_exit`."""
