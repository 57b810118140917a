"""Keeps a production member running.

    NEW --start--> STARTING --serves clients--> RUNNING --close--> CLOSED
                      |                          |  ^ |
                      |                          +--+ |   crash: restart after a backoff
                      +--------> FAILED <-------------+   unusable settings or data, or removal

A member that has never served clients is not restarted: `start` raises the reason instead. A
failure after the start is logged, and raised by the application's next use of the server.
"""

import asyncio
import fcntl
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto

from petcd.embedded import in_process
from petcd.embedded.child_process import ChildProcess
from petcd.embedded.errors import MemberRemoved, ServerError
from petcd.embedded.exits import STOP_S, Exit, Kind, failed_start
from petcd.embedded.host_process import HostLog
from petcd.embedded.production_options import ProductionOptions

BACKOFF_S_MIN = 0.1
BACKOFF_S_MAX = 30.0
# After a run of this length, the next crash is followed by the shortest backoff again.
STABLE_S = 60.0
# How long a start waits for the data directory. The member of a killed application needs up to
# STOP_S to exit, and a service manager may restart the application sooner.
LOCK_WAIT_S = STOP_S + 1.0
LOCK_POLL_S = 0.05


class State(Enum):
    """The states of a supervisor. The module docstring shows the transitions."""

    NEW = auto()
    STARTING = auto()
    RUNNING = auto()
    CLOSED = auto()
    FAILED = auto()


def next_backoff_s(previous_s: float, served_s: float) -> float:
    """Return the delay before a restart, given the previous delay and the length of the run."""
    if served_s >= STABLE_S:
        return BACKOFF_S_MIN
    return min(max(2 * previous_s, BACKOFF_S_MIN), BACKOFF_S_MAX)


class Supervisor:
    """Starts, restarts and stops one member. The methods that are not async are thread-safe."""

    def __init__(self, options: ProductionOptions) -> None:
        self._options = options
        self._log = HostLog(options.config.name)
        self._data_dir = os.path.join(options.directory, options.config.data_dir)
        self._state = State.NEW
        self._task: asyncio.Task[None] | None = None
        self._child: ChildProcess | None = None
        self._stop = asyncio.Event()
        self._start_ended = asyncio.Event()
        # Held until the supervision ends. Setting an Event instead could block the event loop on
        # a waiting thread whose signal handler is closing the server.
        self._running = threading.Lock()
        self._running.acquire()
        self._serving_since_s: float | None = None
        self._failure = Exit(Kind.PERMANENT, "")
        self._is_reported = False
        self._process_id = 0

    @property
    def has_begun(self) -> bool:
        """Whether `start` was called."""
        return self._state is not State.NEW

    @property
    def pid(self) -> int | None:
        """The ID of the running child process, if there is one."""
        child = self._child
        return None if child is None else child.pid

    async def start(self) -> None:
        """Start the member, and wait until it serves clients. Raises ServerError."""
        self._state, self._process_id = State.STARTING, os.getpid()
        self._task = asyncio.get_running_loop().create_task(self._supervise())
        timeout_s = self._options.start_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                await self._start_ended.wait()
        except TimeoutError:
            raise ServerError(
                f"member {self._options.config.name} did not start within {timeout_s} s: check "
                "that a majority of the cluster is running and reachable, and read the `petcd` log"
            ) from None
        self.check_running()

    async def close(self) -> None:
        """Stop the member and wait for its exit. Does nothing in a forked process."""
        if self._task is not None and self._process_id == os.getpid():
            self._stop.set()
            await asyncio.wait([self._task])

    async def wait(self, timeout_s: float | None) -> bool:
        """Wait for the end of the supervision. Returns False after a timeout."""
        self._check_waitable()
        assert self._task is not None
        await asyncio.wait([self._task], timeout=timeout_s)
        return self.wait_blocking(0)

    def wait_blocking(self, timeout_s: float | None) -> bool:
        """Block until the end of the supervision. Returns False after a timeout."""
        self._check_waitable()
        limit_s = -1.0 if timeout_s is None else min(max(timeout_s, 0.0), threading.TIMEOUT_MAX)
        if self._running.acquire(timeout=limit_s):
            self._running.release()
        has_ended = self._state in (State.CLOSED, State.FAILED)
        self._raise_failure()
        return has_ended

    def check_running(self) -> None:
        """Raise ServerError unless the member has started, and has not stopped permanently."""
        self._raise_failure()
        if self._state is State.CLOSED:
            raise ServerError("the server is closed: create a new server")
        if self._state is not State.RUNNING:
            raise ServerError("the server has not started: use a `with` block or call start()")

    def raise_unreported(self) -> None:
        """Raise the permanent failure, unless the application has already received it."""
        if not self._is_reported and self._process_id == os.getpid():
            self._raise_failure()

    def _check_waitable(self) -> None:
        if self._state is State.NEW:
            self.check_running()
        if self._process_id != os.getpid():
            raise ServerError("the server belongs to the parent process, not to this forked child")

    def _raise_failure(self) -> None:
        if self._state is not State.FAILED:
            return
        self._is_reported = True
        config = self._options.config
        if self._failure.kind is Kind.REMOVED:
            raise MemberRemoved(
                f"member {config.name} was removed from its cluster: to add the member again, "
                f"delete {config.data_dir} and start with join="
            )
        raise ServerError(f"member {config.name} cannot start: {self._failure.why}")

    async def _supervise(self) -> None:
        state = State.CLOSED
        try:
            await self._wait_for_data_dir()
            failure = await self._run_until_failure()
            if failure is not None:
                self._failure, state = failure, State.FAILED
                if self._state is State.RUNNING:
                    self._log.alert("error", "the member has stopped permanently", why=failure.why)
        finally:
            self._state = state
            self._start_ended.set()
            self._running.release()

    async def _run_until_failure(self) -> Exit | None:
        """Run the member repeatedly. Return the permanent failure, or None after `close`."""
        backoff_s = 0.0
        while not self._stop.is_set():
            self._serving_since_s = None
            ended = await self._run_once(self._on_ready)
            if self._stop.is_set() and ended.kind is not Kind.REMOVED:
                break
            if ended.kind is not Kind.TEMPORARY or self._state is State.STARTING:
                return ended
            has_data = os.path.isdir(os.path.join(self._data_dir, "member"))
            if not has_data and not self._options.config.join.urls:
                # A restart would bootstrap an empty cluster, and obstruct the return of the data.
                return Exit(Kind.PERMANENT, f"its data is missing from {self._data_dir}")
            backoff_s = next_backoff_s(backoff_s, self._served_s())
            self._log.alert("error", "restarting the member", why=ended.why, delay_s=backoff_s)
            await self._sleep(backoff_s)
        return None

    async def _run_once(self, ready: Callable[[], None]) -> Exit:
        try:
            if not self._options.process:
                return await in_process.run(self._options.config, ready, self._stop)
            self._child = ChildProcess(self._options, self._log)
            return await self._child.run(ready, self._stop)
        except Exception as error:  # The application must learn of any failure to run the member.
            return failed_start(error)
        finally:
            self._child = None

    def _on_ready(self) -> None:
        self._state = State.RUNNING
        self._serving_since_s = asyncio.get_running_loop().time()
        self._start_ended.set()

    def _served_s(self) -> float:
        since_s = self._serving_since_s
        return 0.0 if since_s is None else asyncio.get_running_loop().time() - since_s

    async def _sleep(self, span_s: float) -> None:
        """Sleep for `span_s` seconds, or until `close` is called."""
        with suppress(TimeoutError):
            async with asyncio.timeout(span_s):
                await self._stop.wait()

    async def _wait_for_data_dir(self) -> None:
        """Wait up to `LOCK_WAIT_S` until no other process uses the data directory."""
        data_dir, loop = self._data_dir, asyncio.get_running_loop()
        if not _is_locked(data_dir):
            return
        self._log.alert("warn", "waiting for another process to exit", data_dir=data_dir)
        until_s = loop.time() + LOCK_WAIT_S
        while _is_locked(data_dir) and not self._stop.is_set():
            if loop.time() > until_s:
                return
            await self._sleep(LOCK_POLL_S)


def _is_locked(data_dir: str) -> bool:
    """Return whether a member holds the lock of `petcd.storage.datadir.DataDir`."""
    try:
        # NFS grants an exclusive lock only on a file that is open for writing.
        with open(os.path.join(data_dir, "member", "lock"), "r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # Closing the file would not release the lock if another thread has forked meanwhile.
            fcntl.flock(file, fcntl.LOCK_UN)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False
