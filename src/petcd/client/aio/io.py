"""The client's runtime services for asyncio: clock, randomness, connections and concurrency.

`client/blocking/` is generated from modules of this package. Those modules use these services only
through an `Io` object, so the simulator can substitute its own `Io`. In all methods, `until` is a
deadline on the `now()` clock, or None for no deadline.
"""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from petcd.client.aio.connection import KEEPALIVE_S, KEEPALIVE_TIMEOUT_S, Connection, connect_any
from petcd.client.endpoint import Endpoint
from petcd.transport.dialing import Dialer
from petcd.transport.name_lookups import run_in_thread

if TYPE_CHECKING:
    from petcd.client.tls import ClientTls

T = TypeVar("T")


class Io:
    """The clock, randomness, connections and background tasks of the asyncio client.

    A connection with open requests sends a keepalive ping after `keepalive_s` seconds without data
    from the server.
    """

    def __init__(
        self,
        *,
        tls: ClientTls | None = None,
        keepalive_s: float = KEEPALIVE_S,
        keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S,
    ) -> None:
        self._tls = tls
        self._keepalive_s = keepalive_s
        self._keepalive_timeout_s = keepalive_timeout_s
        self._dialer = Dialer()
        self._running: set[asyncio.Task[None]] = set()
        """Strong references to the background tasks, because the event loop holds only weak ones.
        """

    shares_connections = True
    """Whether concurrent requests share one connection."""

    @property
    def has_tls(self) -> bool:
        """Whether connections to TLS endpoints are possible."""
        return self._tls is not None

    def home(self) -> object:
        """Return a value that identifies the current process and event loop. A connection can be
        used only in the process and event loop that opened it."""
        return os.getpid(), asyncio.get_running_loop()

    def caller(self) -> object:
        """Return the current task. Reentrant locks use this value to recognize their owner."""
        return asyncio.current_task()

    def now(self) -> float:
        """Return the monotonic time in seconds."""
        return time.monotonic()

    def random(self) -> float:
        """Return a random number in [0, 1)."""
        return random.random()

    async def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`. A negative duration counts as 0."""
        await asyncio.sleep(seconds)

    async def connect(
        self, endpoints: Sequence[Endpoint], until: float | None, wanted: Callable[[], bool]
    ) -> Connection:
        """Connect to the first endpoint that responds. Raises DialTimeout or DialError.

        `wanted` is a function that returns False once the connection is no longer needed. The
        parameter exists for the blocking client's version of this method. This asyncio version
        ignores it, because an attempt that is no longer needed is stopped by cancelling its task.
        """
        return await connect_any(
            endpoints,
            until=until,
            dialer=self._dialer,
            tls=self._tls,
            keepalive_s=self._keepalive_s,
            keepalive_timeout_s=self._keepalive_timeout_s,
        )

    async def ask(self, function: Callable[[], T]) -> T:
        """Run a blocking function in a thread and return its result. Raises OSError."""
        return await run_in_thread("petcd client", function)

    def event(self) -> Event:
        """Create an event."""
        return Event()

    def lock(self) -> Lock:
        """Create a mutex."""
        return Lock(self)

    def spawn(self, work: Callable[[], Coroutine[Any, Any, None]]) -> Job:
        """Run `work` in a background task."""
        task = asyncio.get_running_loop().create_task(work())
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return Job(task)


class Event:
    """An event like `asyncio.Event`, with two differences: `wait` takes a deadline, and the event
    can be used from more than one event loop."""

    def __init__(self) -> None:
        self._is_set = False
        self._waiting: set[asyncio.Future[bool]] = set()

    def is_set(self) -> bool:
        """Return whether the event is set."""
        return self._is_set

    def set(self) -> None:
        """Set the event and wake all waiters."""
        self._is_set = True
        for future in self._waiting:
            if not future.done():
                future.set_result(True)

    def clear(self) -> None:
        """Clear the event, so that `wait` blocks again."""
        self._is_set = False

    async def wait(self, until: float | None = None) -> bool:
        """Wait until the event is set. Return False if the deadline passes first."""
        if self._is_set:
            return True
        loop = asyncio.get_running_loop()
        future: asyncio.Future[bool] = loop.create_future()
        self._waiting.add(future)
        timer = None
        if until is not None:
            timer = loop.call_later(until - time.monotonic(), _time_is_up, future)
        try:
            return await future
        finally:
            self._waiting.discard(future)
            if timer is not None:
                timer.cancel()


def _time_is_up(future: asyncio.Future[bool]) -> None:
    if not future.done():
        future.set_result(False)


class Lock:
    """A mutex that waits on `Event` objects created by an `Io`, instead of using asyncio directly.
    """

    def __init__(self, io: Io) -> None:
        self._io = io
        self._freed: Event | None = None

    async def acquire(self, until: float | None = None) -> bool:
        """Acquire the lock. Return False if the deadline passes first."""
        while self._freed is not None:
            if not await self._freed.wait(until):
                return False
        self._freed = self._io.event()
        return True

    def release(self) -> None:
        """Release the lock."""
        assert self._freed is not None, "released without being held"
        freed, self._freed = self._freed, None
        freed.set()


class Job:
    """A handle on a background task."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task

    def cancel(self) -> None:
        """Cancel the task."""
        self._task.cancel()

    def is_running(self) -> bool:
        """Return whether the task is still running. Tasks do not outlive their event loop."""
        return not self._task.done()

    async def join(self) -> None:
        """Wait for the task to finish, unless called from the task itself."""
        if self._task is not asyncio.current_task():
            await asyncio.wait([self._task])
