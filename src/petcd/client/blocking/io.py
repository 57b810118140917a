"""The client's runtime services for blocking code: clock, randomness, connections and threads.

This module is the blocking counterpart of `client/aio/io.py`, and defines the same class and method
names. The functions that create locks and threads are looked up each time they are used, so that
gevent's monkey patching takes effect. `threading` is imported only when a background thread is
needed, because the import would slow down every start of `etcdctl`.
"""

from __future__ import annotations

import _thread
import os
import time
from collections.abc import Callable, Sequence

from petcd.client.blocking.connection import Connection, hello
from petcd.client.dialing import Clock, DialError, DialTimeout, connect_any
from petcd.client.endpoint import Endpoint
from petcd.client.errors import CONTEXT_DEADLINE
from petcd.client.methods import USER_AGENT

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from threading import Thread
    from typing import TypeVar

    from petcd.client.tls import ClientTls

    T = TypeVar("T")


class Io:
    """The blocking runtime.

    A connection with open requests is pinged after `keepalive_s` of silence. 0 disables pings.
    """

    def __init__(
        self,
        *,
        tls: ClientTls | None = None,
        keepalive_s: float = 0.0,
        keepalive_timeout_s: float = 20.0,
        clock: Clock = time.monotonic,
    ) -> None:
        self._tls = tls
        self._keepalive_s = keepalive_s
        self._keepalive_timeout_s = keepalive_timeout_s
        self.now = clock
        """Returns the monotonic time in seconds."""

    shares_connections = False
    """Whether concurrent requests share one connection."""

    @property
    def has_tls(self) -> bool:
        """Whether connections to TLS endpoints are possible."""
        return self._tls is not None

    def home(self) -> object:
        """Return the process ID. A connection is usable only in the process that opened it."""
        return os.getpid()

    def caller(self) -> object:
        """Identify the current thread, as the owner of a reentrant lock."""
        return _thread.get_ident()

    def random(self) -> float:
        """Return a random number in [0, 1)."""
        from random import random  # rarely needed, and slow to import

        return random()

    def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`. A negative duration counts as 0."""
        time.sleep(max(seconds, 0.0))

    def connect(
        self, endpoints: Sequence[Endpoint], until: float | None, wanted: Callable[[], bool]
    ) -> Connection:
        """Connect to the first endpoint that responds, giving up once `wanted()` is false.

        Raises DialTimeout or DialError.
        """
        left = list(endpoints)
        while True:
            endpoint, sock = connect_any(left, until, self.now, self._tls, hello(), wanted=wanted)
            connection = Connection(
                sock=sock,
                authority=endpoint.authority,
                user_agent=USER_AGENT,
                keepalive_s=self._keepalive_s,
                keepalive_timeout_s=self._keepalive_timeout_s,
                clock=self.now,
            )
            connection.endpoint = endpoint
            fault = connection.greet(until, has_said_hello=not endpoint.tls)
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

    def ask(self, function: Callable[[], T]) -> T:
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
        from threading import Thread

        thread = Thread(target=work, name="petcd client", daemon=True)
        thread.start()
        return Job(thread)


class Lock:
    """A mutex that resets itself in a forked child."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._lock = _thread.allocate_lock()
        self._process = os.getpid()

    def acquire(self, until: float | None = None) -> bool:
        """Acquire the lock. Return False if the deadline passes first."""
        # The thread that held the lock at the fork does not exist in the child.
        if self._process != os.getpid():
            self._process, self._lock = os.getpid(), _thread.allocate_lock()
        if until is None:
            return self._lock.acquire()
        return self._lock.acquire(True, max(until - self._io.now(), 0.0))

    def release(self) -> None:
        """Release the lock."""
        self._lock.release()


class Event:
    """Like `threading.Event`, with a deadline for `wait`, and without importing `threading`."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._is_set = False
        self._changing = _thread.allocate_lock()
        self._gate = _thread.allocate_lock()
        """Locked while the event is clear. Each waiter acquires it and immediately releases it."""
        self._gate.acquire()

    def is_set(self) -> bool:
        """Return whether the event is set."""
        return self._is_set

    def set(self) -> None:
        """Set the event and wake all waiters."""
        with self._changing:
            if not self._is_set:
                self._is_set = True
                self._gate.release()

    def clear(self) -> None:
        """Clear the event, so that `wait` blocks again."""
        with self._changing:
            if self._is_set:
                self._gate.acquire()
                self._is_set = False

    def wait(self, until: float | None = None) -> bool:
        """Wait until the event is set. Return False if the deadline passes first."""
        left = _thread.TIMEOUT_MAX if until is None else max(until - self._io.now(), 0.0)
        if not self._gate.acquire(True, left):
            return False
        self._gate.release()
        return True


class Job:
    """A handle on a background thread."""

    def __init__(self, thread: Thread) -> None:
        self._thread = thread

    def is_running(self) -> bool:
        """Return whether the thread is still running. Threads do not survive a fork."""
        return self._thread.is_alive()

    def join(self) -> None:
        """Wait for the thread to finish, unless called from the thread itself."""
        from threading import current_thread

        if self._thread is not current_thread():
            self._thread.join()
