"""Runs the TLS handshakes of one listener on a thread, and limits their number and duration.

A handshake takes a millisecond or two of CPU time, mostly in OpenSSL and without the GIL. On the
event loop, the handshakes after a failover would delay the established clients. Each listener has
its own thread, so peers never wait for the handshakes of clients.

Invariant: from `begin_step` until `end_step`, only the step uses a connection's TLS session.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from typing import Protocol

from petcd.transport.rejections import Rejection
from petcd.transport.tls.handshake_errors import TOO_SLOW

TIMEOUT_S = 10.0
"""The server closes a connection whose TLS handshake takes longer than this many seconds. etcd's
lack of such a timeout was reported as the vulnerability GHSA-6vch-q96h-7gc3."""
HANDSHAKES_MAX = 1000
"""The most handshakes in progress at one time."""
STEPS_MAX = 8
"""The most steps that are queued or running on the thread. They keep the thread busy during a long
iteration of the event loop, and limit the loop's own work for handshakes in one iteration."""
WAITING_MAX = HANDSHAKES_MAX // 2
"""While more connections wait for the thread, each accept also runs `_STEPS_PER_HANDSHAKE` steps on
the event loop. A larger burst then waits in the kernel's backlog, instead of evicting handshakes
that only wait for this server."""
_STEPS_PER_HANDSHAKE = 2

_Step = Callable[[], bool | Exception]


def _outcome_of[Result](function: Callable[[], Result]) -> Result | Exception:
    try:
        return function()
    except Exception as error:
        return error


class Handshaking(Protocol):
    """A connection whose handshake is in progress."""

    def begin_step(self) -> Callable[[], bool]:
        """Return the function that processes the input so far on the thread."""

    def end_step(self, outcome: bool | Exception) -> None:
        """Continue with the result or the exception of that function, or of `begin_step`."""

    def time_out(self, why: Rejection) -> None:
        """Close the connection and report the reason."""

    def abort(self) -> None:
        """Close the connection without a report."""


class Handshakes:
    """The handshakes in progress on one listener. Call its methods on the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._started_at: dict[Handshaking, float] = {}  # start times, oldest first
        self._waiting: dict[Handshaking, None] = {}  # in the order of their input
        self._steps: SimpleQueue[tuple[Handshaking, _Step] | None] = SimpleQueue()
        self._step_count = 0
        self._thread: threading.Thread | None = None

    def __len__(self) -> int:
        return len(self._started_at)

    def start(self) -> None:
        """Start the thread now, because the process may be unable to start a thread later."""
        if self._thread is None:
            thread = threading.Thread(target=self._run, name="handshakes", daemon=True)
            thread.start()
            self._thread = thread

    def close(self) -> None:
        """Abort all handshakes, and wait briefly for the thread to end."""
        self.abort_all()
        self._waiting.clear()
        if (thread := self._thread) is not None:
            self._thread = None
            self._steps.put(None)
            thread.join(0.2)

    def begin(self, connection: Handshaking) -> None:
        """Track a new connection's handshake. If `HANDSHAKES_MAX` handshakes are already in
        progress, first drop the oldest. The oldest is probably stalled, because a normal handshake
        takes milliseconds."""
        for _ in range(min(_STEPS_PER_HANDSHAKE, len(self._waiting) - WAITING_MAX)):
            waiting, step = self._take_waiting()
            waiting.end_step(_outcome_of(step))
        if len(self._started_at) >= HANDSHAKES_MAX:
            next(iter(self._started_at)).time_out(TOO_SLOW)
        self._started_at[connection] = self._loop.time()

    def end(self, connection: Handshaking) -> None:
        """Stop tracking a connection whose handshake finished or whose client left."""
        self._started_at.pop(connection, None)
        self._waiting.pop(connection, None)

    def request_step(self, connection: Handshaking) -> None:
        """Queue a connection that has new input, and no step on the thread."""
        self._waiting[connection] = None
        self._begin_steps()

    def _take_waiting(self) -> tuple[Handshaking, _Step]:
        del self._waiting[connection := next(iter(self._waiting))]
        step = _outcome_of(connection.begin_step)
        return connection, (lambda: step) if isinstance(step, Exception) else step

    def _begin_steps(self) -> None:
        while self._waiting and self._step_count < STEPS_MAX:
            self._step_count += 1
            self._steps.put(self._take_waiting())

    def _run(self) -> None:
        for connection, step in iter(self._steps.get, None):
            outcome = _outcome_of(step)
            with suppress(RuntimeError):  # The application has closed its event loop.
                self._loop.call_soon_threadsafe(self._end_step, connection, outcome)
            del connection, step, outcome  # An idle thread must not keep a closed connection.

    def _end_step(self, connection: Handshaking, outcome: bool | Exception) -> None:
        self._step_count -= 1
        self._begin_steps()
        connection.end_step(outcome)

    def end_slow(self, now: float) -> None:
        """Drop handshakes that started more than `TIMEOUT_S` before the loop time `now`."""
        for connection in [one for one, at in self._started_at.items() if now - at > TIMEOUT_S]:
            connection.time_out(TOO_SLOW)

    def abort_all(self) -> None:
        """Abort every handshake in progress."""
        for connection in list(self._started_at):
            connection.abort()
