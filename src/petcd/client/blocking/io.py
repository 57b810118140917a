"""The client's runtime services for blocking code: clock, randomness, connections and threads.

This module is the blocking counterpart of `client/aio/io.py`, and defines the same class and method
names. The functions that create locks and threads are looked up each time they are used, so that
gevent's monkey patching takes effect. `threading` is imported only when a background thread is
needed, because the import would slow down every start of `etcdctl`.

A signal handler can raise an exception in the main thread between any two operations. `Lock` and
`Event` therefore change their state in single dictionary or set operations, and never hold an
internal lock that such an exception or a fork could leave locked.
"""

import _thread
import os
import time
from collections.abc import Callable, Sequence
lazy from threading import Thread

from petcd.base.durations import DURATION_S_MAX
from petcd.client.blocking.connection import Connection, hello
from petcd.client.dialing import Clock, DialError, DialTimeout, Race, connect_any
from petcd.client.endpoint import Endpoint
from petcd.client.errors import CONTEXT_DEADLINE, ClientError
from petcd.client.identity import own_identity
from petcd.client.lease_clock import lease_time
from petcd.client.methods import USER_AGENT
lazy from petcd.client.tls import ClientTls


class Io:
    """The blocking runtime.

    A connection with open requests is pinged after `keepalive_s` of silence. 0 disables pings.
    With `checks_liveness`, the faster pings of `petcd.client.liveness` are used instead.
    """

    def __init__(
        self,
        *,
        tls: ClientTls | None = None,
        keepalive_s: float = 0.0,
        keepalive_timeout_s: float = 20.0,
        checks_liveness: bool = False,
        clock: Clock = time.monotonic,
    ) -> None:
        self._tls = tls
        self._new_race: Callable[..., Race] = Race
        self._keepalive_s = keepalive_s
        self._keepalive_timeout_s = keepalive_timeout_s
        self._checks_liveness = checks_liveness
        self.now = clock
        """Returns the monotonic time in seconds."""
        self._cleanups: set[Job] = set()

    shares_connections = False
    """Whether concurrent requests share one connection."""

    @property
    def has_tls(self) -> bool:
        """Whether connections to TLS endpoints are possible."""
        return self._tls is not None

    def home(self) -> object:
        """Return the process ID. A connection is usable only in the process that opened it."""
        return os.getpid()

    def can_spawn(self) -> bool:
        """Return True: unlike an asyncio task, a thread can be started from anywhere."""
        return True

    def call_at_home(self, home: object, function: Callable[[], None]) -> None:
        """Call `function` if `home` is this process. Any thread may wake any other thread."""
        if home == self.home():
            function()

    def caller(self) -> object:
        """Identify the current thread, as the owner of a reentrant lock."""
        return _thread.get_ident()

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
        return int.from_bytes(os.urandom(4)) / (1 << 32)  # `random` is slow to import.

    def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`. A negative duration counts as 0."""
        time.sleep(min(max(seconds, 0.0), DURATION_S_MAX))

    def connect(
        self, endpoints: Sequence[Endpoint], until: float | None, wanted: Callable[[], bool]
    ) -> Connection:
        """Connect to the first endpoint that responds, giving up once `wanted()` is false.

        Raises DialTimeout or DialError.
        """
        left = list(endpoints)
        while True:
            began = self.now()
            endpoint, sock = connect_any(
                left, until, self.now, self._tls, hello(), wanted=wanted, new_race=self._new_race
            )
            try:
                connection = Connection(
                    sock=sock,
                    authority=endpoint.authority,
                    user_agent=USER_AGENT,
                    keepalive_s=self._keepalive_s,
                    keepalive_timeout_s=self._keepalive_timeout_s,
                    checks_liveness=self._checks_liveness,
                    dial_s=self.now() - began,
                    clock=self.now,
                )
                connection.endpoint = endpoint
                fault = connection.greet(until, has_said_hello=not endpoint.tls)
            except BaseException:
                sock.close()
                raise
            if not fault:
                return connection
            connection.close()
            left.remove(endpoint)
            if fault == CONTEXT_DEADLINE:
                # Raise without a message, so that the caller reports the more specific error of an
                # earlier connection attempt, if there was one.
                raise DialTimeout()
            if not left:
                raise DialError(fault, connected=True)

    def ask[T](self, function: Callable[[], T]) -> T:
        """Call a blocking function and return its result. Raises OSError."""
        return function()

    def event(self) -> Event:
        """Create an event."""
        return Event(self)

    def lock(self) -> Lock:
        """Create a mutex."""
        return Lock(self)

    def spawn(self, work: Callable[[], None]) -> Job:
        """Run `work` in a daemon thread."""
        job = Job(self, work)
        job.start()
        return job

    # -- cleanup -----------------------------------------------------------------------------------

    def finish(self, work: Callable[[], None]) -> None:
        """Run the cleanup `work` to its end, even if a signal handler raises in the meantime.

        After such an exception, `work` runs again in a thread, so it must be idempotent. The
        exceptions of `work` propagate.
        """
        try:
            work()
        except ClientError:
            raise
        except BaseException:
            self.finish_later(work)
            raise

    def finish_later(self, work: Callable[[], None]) -> None:
        """Start the cleanup `work` in the background. A ClientError from `work` is ignored."""

        def run() -> None:
            try:
                work()
            except ClientError:
                pass
            finally:
                self._cleanups.discard(job)

        job = Job(self, run)
        self._cleanups.add(job)
        job.start()

    def wait_for_cleanups(self, until: float | None) -> None:
        """Wait until the work given to `finish` and `finish_later` has ended, or the deadline."""
        for job in self._cleanups.copy():
            job.join(until)


class Lock:
    """A mutex that is free again in a forked child."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._holders: dict[int, object] = {}
        """The holder by process ID. A child ignores the entry of its parent."""
        self._waiting: dict[Event, int] = {}
        """The process ID of each waiter, in the order of arrival."""

    def acquire(self, until: float | None = None, holder: object = None) -> bool:
        """Acquire the lock. Return False if the deadline passes first.

        `holder` is any object that identifies this acquisition to `release`.
        """
        holder, process = object() if holder is None else holder, os.getpid()
        turn = Event(self._io)
        try:
            while self._holders.setdefault(process, holder) is not holder:
                if turn not in self._waiting:
                    self._waiting[turn] = process  # Try again, in case of a release now.
                elif turn.wait(until):
                    turn.clear()
                else:
                    return False
            return True
        except BaseException:
            self.release(holder)
            raise
        finally:
            self._waiting.pop(turn, None)
            self._wake_next(process)

    def release(self, holder: object = None) -> None:
        """Release the lock if it is held. With `holder`, release it only if that holder has it."""
        process = os.getpid()
        if holder is None or self._holders.get(process) is holder:
            self._holders.pop(process, None)
        self._wake_next(process)

    def _wake_next(self, process: int) -> None:
        if self._waiting and process not in self._holders:
            for turn, owner in self._waiting.copy().items():
                if owner == process:
                    turn.set()
                    return


class Event:
    """Like `threading.Event`, with a deadline for `wait`, and without importing `threading`."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._is_set = False
        self._gates: set[_thread.LockType] = set()
        """One locked lock for each waiter, which `set` releases."""

    def is_set(self) -> bool:
        """Return whether the event is set."""
        return self._is_set

    def set(self) -> None:
        """Set the event and wake all waiters."""
        self._is_set = True
        for gate in self._gates.copy():
            try:
                gate.release()
            except RuntimeError:
                pass  # An earlier call has already woken this waiter.

    def clear(self) -> None:
        """Clear the event, so that `wait` blocks again."""
        self._is_set = False

    def wait(self, until: float | None = None) -> bool:
        """Wait until the event is set. Return False if the deadline passes first."""
        left = _thread.TIMEOUT_MAX if until is None else max(until - self._io.now(), 0.0)
        gate = _thread.allocate_lock()
        gate.acquire()
        try:
            self._gates.add(gate)
            return self._is_set or gate.acquire(True, min(left, _thread.TIMEOUT_MAX))
        finally:
            self._gates.discard(gate)


class Job:
    """A handle on a background thread."""

    def __init__(self, io: Io, work: Callable[[], None]) -> None:
        self._work: Callable[[], None] | None = work
        self._thread: Callable[[], Thread | None] = lambda: None
        """A weak reference. Freeing a `Thread` runs a Python callback, which would swallow the
        exception of a signal handler if the callback ran in the main thread."""
        self._ident = 0
        self._ended = Event(io)
        self._process = os.getpid()
        self._is_greenlet = _thread.start_new_thread.__module__.startswith("gevent")

    def start(self) -> None:
        """Start the thread."""
        # If a signal handler raises inside `Thread.start`, the new thread can block forever on a
        # lock of `threading`. Signal handlers run only in the main thread, so a short-lived thread
        # makes the call.
        import threading  # noqa: F401  Its first import must be in the application's thread.

        _thread.start_new_thread(self._start_thread, ())

    def _start_thread(self) -> None:
        from weakref import ref

        thread = Thread(target=self._run, name="petcd client", daemon=True)
        self._thread = ref(thread)
        try:
            thread.start()
        except RuntimeError:  # The process is exiting, or has too many threads.
            self._run()

    def _run(self) -> None:
        work, self._work = self._work, None
        assert work is not None
        self._ident = _thread.get_ident()
        try:
            work()
        finally:
            self._ended.set()

    def is_running(self) -> bool:
        """Return whether the thread is still running. Threads do not survive a fork, but the
        greenlets that gevent substitutes for them do."""
        return not self._ended.is_set() and (self._is_greenlet or self._process == os.getpid())

    def join(self, until: float | None = None) -> None:
        """Wait for the thread to finish or for the deadline, unless called from that thread."""
        if self._process != os.getpid() or self._ident == _thread.get_ident():
            return
        if self._ended.wait(until) and (thread := self._thread()) and thread.is_alive():
            thread.join()
