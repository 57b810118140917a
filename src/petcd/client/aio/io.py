"""The client's runtime services for asyncio: clock, randomness, connections and concurrency.

`client/blocking/` is generated from modules of this package. Those modules use these services only
through an `Io` object, so the simulator can substitute its own `Io`. In all methods, `until` is a
deadline on the `now()` clock, or None for no deadline.
"""

import asyncio
import os
import random
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any

from petcd.client.aio.connection import KEEPALIVE_S, KEEPALIVE_TIMEOUT_S, Connection, connect_any
from petcd.client.endpoint import Endpoint
from petcd.client.errors import ClientError
from petcd.client.identity import own_identity
from petcd.client.lease_clock import lease_time
from petcd.transport.dialing import Dialer
from petcd.transport.name_lookups import run_in_thread
lazy from petcd.client.tls import ClientTls


class Io:
    """The clock, randomness, connections and background tasks of the asyncio client.

    A connection with open requests sends a keepalive ping after `keepalive_s` seconds without data
    from the server. With `checks_liveness`, it also sends the faster pings of
    `petcd.client.liveness`.
    """

    def __init__(
        self,
        *,
        tls: ClientTls | None = None,
        keepalive_s: float = KEEPALIVE_S,
        keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S,
        checks_liveness: bool = False,
    ) -> None:
        self._checks_liveness = checks_liveness
        self._tls = tls
        self._keepalive_s = keepalive_s
        self._keepalive_timeout_s = keepalive_timeout_s
        self._dialer = Dialer()
        self._user: tuple[int, int, asyncio.AbstractEventLoop | None] = (0, 0, None)
        """The process, thread and event loop that used the client last."""
        self._moving: dict[int, threading.Lock] = {}
        """The lock for `_user` by process ID, because a fork can leave a lock held."""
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
        used only in the process and event loop that opened it.

        Raises RuntimeError if another event loop is still using the client.
        """
        process, loop = os.getpid(), asyncio._get_running_loop()
        if loop is not self._user[2] and loop is not None:
            self._move_to(process, loop)
        return process, loop

    def _move_to(self, process: int, loop: asyncio.AbstractEventLoop) -> None:
        with self._moving.setdefault(process, threading.Lock()):
            its_process, its_thread, other = self._user
            if other is not None and its_process == process and its_thread != threading.get_ident():
                # `asyncio.run` briefly stops its loop before it cancels the remaining tasks.
                has_tasks = bool(self._running) and not other.is_closed()
                if other.is_running() or has_tasks:
                    raise RuntimeError(
                        "this AsyncClient is in use by the event loop of another thread; create "
                        "one AsyncClient per event loop, or share a petcd.Client"
                    )
            self._user = process, threading.get_ident(), loop

    def can_spawn(self) -> bool:
        """Return whether `spawn` can be called here, which requires a running event loop."""
        return asyncio._get_running_loop() is not None

    def call_at_home(self, home: object, function: Callable[[], None]) -> None:
        """From any thread, schedule `function` on the event loop that `home` identifies."""
        if isinstance(home, tuple) and home[0] == os.getpid():
            with suppress(RuntimeError):  # The event loop is closed.
                home[1].call_soon_threadsafe(function)

    def caller(self) -> object:
        """Return the current task. Reentrant locks use this value to recognize their owner."""
        return asyncio.current_task()

    def now(self) -> float:
        """Return the monotonic time in seconds."""
        return time.monotonic()

    def identity(self) -> bytes:
        """Identify this process to other clients, as the holder of a lock."""
        return own_identity()

    def lease_time(self) -> float:
        """Return the time on the clock of lease deadlines, which includes machine sleep."""
        return lease_time()

    def wall_time(self) -> float:
        """Return the seconds since 1970, for times that other clients read."""
        return time.time()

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
        began = self.now()
        connection = await connect_any(
            endpoints,
            until=until,
            dialer=self._dialer,
            tls=self._tls,
            keepalive_s=self._keepalive_s,
            keepalive_timeout_s=self._keepalive_timeout_s,
        )
        if self._checks_liveness:
            connection.check_liveness(self.now() - began)
        return connection

    async def ask[T](self, function: Callable[[], T]) -> T:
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
        self.home()
        task = asyncio.get_running_loop().create_task(work())
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return Job(task)

    # -- cleanup -----------------------------------------------------------------------------------

    @cached_property
    def _cleanups(self) -> dict[Event, object]:
        """For each cleanup in progress, the event that signals its end, and its `home`."""
        return {}

    async def finish(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run the cleanup `work` to its end, even if the caller is cancelled in the meantime.

        A cancelled caller does not wait for the end. `work` must be idempotent, because the
        blocking client repeats it after an interrupt. The exceptions of `work` propagate.
        """
        failures: list[Exception] = []

        async def record_failure() -> None:
            try:
                await work()
            except Exception as error:
                failures.append(error)

        await self._start_cleanup(record_failure).wait()
        if failures:
            raise failures.pop()

    def finish_later(self, work: Callable[[], Awaitable[None]]) -> None:
        """Start the cleanup `work` in the background. A ClientError from `work` is ignored."""
        if self.can_spawn():
            self._start_cleanup(work)

    def _start_cleanup(self, work: Callable[[], Awaitable[None]]) -> Event:
        done = self.event()

        async def run() -> None:
            try:
                await work()
            except ClientError:
                pass
            finally:
                del self._cleanups[done]
                done.set()

        self.spawn(run)
        self._cleanups[done] = self.home()
        return done

    async def wait_for_cleanups(self, until: float | None) -> None:
        """Wait until the work given to `finish` and `finish_later` has ended, or the deadline."""
        while pending := [done for done, home in self._cleanups.items() if home == self.home()]:
            if not await pending[0].wait(until):
                return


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
            if not future.done() and not future.get_loop().is_closed():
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
    """A mutex that is free again in a forked child or a new event loop.

    Waiters acquire it in the order of arrival.
    It waits on `Event` objects created by an `Io`, instead of using asyncio directly.
    """

    def __init__(self, io: Io) -> None:
        self._io = io
        self._home: object = None
        self._holder: object = None
        self._waiting: deque[tuple[object, Event]] = deque()

    async def acquire(self, until: float | None = None, holder: object = None) -> bool:
        """Acquire the lock. Return False if the deadline passes first.

        `holder` is any object that identifies this acquisition to `release`.
        """
        holder = object() if holder is None else holder
        if self._home != self._io.home():
            self._home, self._holder, self._waiting = self._io.home(), None, deque()
        if self._holder is None:
            self._holder = holder
            return True
        waiting, waiter = self._waiting, (holder, self._io.event())
        waiting.append(waiter)
        try:
            await waiter[1].wait(until)
        except BaseException:
            self.release(holder)
            raise
        finally:
            if not waiter[1].is_set():
                waiting.remove(waiter)
        return self._holder is holder

    def release(self, holder: object = None) -> None:
        """Release the lock if it is held. With `holder`, release it only if that holder has it."""
        if holder is not None and holder is not self._holder:
            return
        self._holder = None
        if self._waiting and self._home == self._io.home():
            self._holder, turn = self._waiting.popleft()
            turn.set()


class Job:
    """A handle on a background task."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task
        self._process = os.getpid()

    def cancel(self) -> None:
        """Cancel the task."""
        self._task.cancel()

    def is_running(self) -> bool:
        """Return whether the task is still running. Tasks survive neither a fork nor the end of
        their event loop."""
        task = self._task
        return not task.done() and self._process == os.getpid() and not task.get_loop().is_closed()

    async def join(self) -> None:
        """Wait for the task to finish, unless called from the task itself or another event loop."""
        is_here = self.is_running() and self._task.get_loop() is asyncio._get_running_loop()
        if is_here and self._task is not asyncio.current_task():
            await asyncio.wait([self._task])
