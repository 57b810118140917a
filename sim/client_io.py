"""Runs the Python client in the simulator, with simulated tasks, clock and connections.

    SimClient   a petcd.AsyncClient with an Io in its own simulated process
      SimIo     runs tasks as coroutines that the schedule's events resume
        Link    adapts a connection to one member process (`sim.calls`) for `petcd.client.aio`

This module uses neither asyncio nor a real clock. All randomness comes from the seed.
"""

import types
from collections import deque
from collections.abc import Callable, Coroutine, Generator, Sequence
from math import inf
from random import Random
from typing import Any

from petcd.client import errors as e
from petcd.client.aio.channel import Channel
from petcd.client.aio.client import AsyncClient
from petcd.client.aio.io import Io
from petcd.client.codecs import TEXT
from petcd.client.dialing import DialError
from petcd.client.endpoint import Endpoint, parse_endpoint
from petcd.client.liveness import CHECK_S, Check
from petcd.client.methods import Metadata
from petcd.client.requests.view import View
from sim.calls import Connection, ServerCall
from sim.loop import Process
from sim.state import SimulationState

STREAMS_MAX = 4
"""The limit that a connection announces. It is low, so that long polls need more connections."""
DIAL_S = 0.01


class Cancelled(BaseException):
    """Unwinds a task that was cancelled."""


@types.coroutine
def _park() -> Generator[None, Any, Any]:
    return (yield)


class Task:
    """A coroutine of a client."""

    def __init__(self, io: SimIo, coroutine: Coroutine[Any, Any, Any]) -> None:
        self._io = io
        self._coroutine = coroutine
        self._next: tuple[object, bool] | None = None
        self._ended = Event(io)
        io.tasks.add(self)
        self.resume(None)

    def resume(self, value: object, *, cancelled: bool = False) -> None:
        """Resume the coroutine with the awaited value."""
        if self._next is None:
            self._io.process.call_soon(self._step)
        self._next = value, cancelled

    def _step(self) -> None:
        assert self._next is not None
        (value, cancelled), self._next = self._next, None
        if self._ended.is_set():
            return
        before, self._io.current = self._io.current, self
        try:
            if cancelled:
                self._coroutine.throw(Cancelled())
            else:
                self._coroutine.send(value)
        except StopIteration, Cancelled, e.ClientClosed:
            self._ended.set()
            self._io.tasks.discard(self)
        finally:
            self._io.current = before

    def cancel(self) -> None:
        """Cancel the task at its current await."""
        self.resume(None, cancelled=True)

    def is_running(self) -> bool:
        """Whether the task has not finished."""
        return not self._ended.is_set()

    async def join(self) -> None:
        """Wait until the task has finished."""
        if self._io.current is not self:
            await self._ended.wait()


class Event:
    """See `petcd.client.aio.io.Event`."""

    def __init__(self, io: SimIo) -> None:
        self._io = io
        self._is_set = False
        self._waiting: list[Task] = []

    def is_set(self) -> bool:
        """Whether `wait` would return immediately."""
        return self._is_set

    def set(self) -> None:
        """Set the event, and wake all waiters."""
        self._is_set = True
        for task in self._waiting:
            task.resume(True)
        self._waiting.clear()

    def clear(self) -> None:
        """Reset the event, so that `wait` blocks."""
        self._is_set = False

    async def wait(self, until: float | None = None) -> bool:
        """Wait until the event is set. Return False if the deadline `until` passes first."""
        if self._is_set:
            return True
        task = self._io.current
        assert task is not None
        self._waiting.append(task)
        timer = None
        if until is not None:
            timer = self._io.process.call_at(until, self._time_is_up, task)
        try:
            return bool(await _park())
        finally:
            if timer is not None:
                timer.cancel()
            if task in self._waiting:
                self._waiting.remove(task)

    def _time_is_up(self, task: Task) -> None:
        if task in self._waiting:
            self._waiting.remove(task)
            task.resume(False)


class SimIo(Io):
    """See `petcd.client.aio.io.Io`."""

    def __init__(self, sim: SimulationState, process: Process, random: Random) -> None:
        self.process = process
        self.current: Task | None = None
        self.tasks: set[Task] = set()
        """The unfinished tasks."""
        self._sim = sim
        self._random = random
        self._slots = {f"{slot.info.name}:2379": slot for slot in sim.slots}

    def home(self) -> object:
        """Return the client's own process, which never changes."""
        return self.process

    def can_spawn(self) -> bool:
        """Return True: simulated tasks need no event loop."""
        return True

    def caller(self) -> object:
        """Return the current task."""
        return self.current

    def now(self) -> float:
        """Return the monotonic time of this process in seconds."""
        return self.process.time()

    def lease_time(self) -> float:
        """Return `now`, which continues while the process is paused."""
        return self.now()

    def wall_time(self) -> float:
        """Return the time of the members whose clocks have not been set."""
        return self._sim.origin.epoch_s + self._sim.schedule.now_s

    def identity(self) -> bytes:
        return b"sim:1"

    def random(self) -> float:
        """Return a seeded random number."""
        return self._random.random()

    async def sleep(self, seconds: float) -> None:
        """Sleep in simulated time."""
        await self.event().wait(self.now() + max(seconds, 0.0))

    def event(self) -> Any:
        """Create an event."""
        return Event(self)

    def spawn(self, work: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        """Start a concurrent task."""
        return Task(self, work())

    async def connect(
        self, endpoints: Sequence[Endpoint], until: float | None, wanted: Callable[[], bool]
    ) -> Any:
        """Connect to the first member that is serving. Raises DialError."""
        for endpoint in endpoints:
            await self.sleep(DIAL_S)
            connection = self._sim.connect_to(self._slots[endpoint.address], self._random)
            if connection is not None:
                return Link(self, connection, endpoint)
        raise DialError("nobody listens")


class Link:
    """See `petcd.client.aio.connection.Connection`."""

    def __init__(self, io: SimIo, connection: Connection, endpoint: Endpoint) -> None:
        self.io = io
        self.connection = connection
        self.endpoint = endpoint
        self.generation = 0
        self.engine = self
        self.max_streams = STREAMS_MAX
        self.streams: list[SimStream] = []
        connection.on_broken = self._broken

    @property
    def closed(self) -> bool:
        """Whether the connection is closed."""
        return self.connection.broken

    @property
    def usable(self) -> bool:
        """Whether a new call can be made."""
        return not self.closed

    async def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
        check: Check | None = None,
    ) -> bytes:
        """The response's bytes. Raises ClientError."""
        stream = self.stream(path, metadata)
        stream.send(request)
        try:
            began = self.io.now()
            until = inf if timeout_s is None else began + timeout_s
            while check and self.io.now() + CHECK_S < until and not await stream.ready(CHECK_S):
                check(self.io.now() - began)
            answer = await stream.receive(None if until == inf else max(until - self.io.now(), 0))
            assert answer is not None
            return answer
        finally:
            stream.cancel()

    def stream(self, path: bytes, metadata: Metadata = ()) -> SimStream:
        """Open a bidirectional stream."""
        self.streams.append(SimStream(self, path))
        return self.streams[-1]

    def leave(self) -> None:
        """Do nothing: calls in flight continue."""

    async def end(self) -> None:
        """Close the connection."""
        self.connection.close()
        self._broken()

    def _broken(self) -> None:
        for stream in self.streams.copy():
            stream.fail(14, "connection lost")


class SimStream:
    """See `petcd.client.aio.connection.Stream`."""

    def __init__(self, link: Link, path: bytes) -> None:
        self.connection = link
        self._path = path
        self._call: ServerCall | None = None
        self._messages: deque[bytes] = deque()
        self._status: tuple[int, str] | None = None
        self._news = link.io.event()

    def send(self, message: bytes, last: bool = False) -> None:
        """Send a message; the first begins the call."""
        way = self.connection.connection
        if self._call is None:
            self._call = way.call(self._path, message, self._came, self.fail)
        else:
            way.send(self._call, message)

    def _came(self, message: bytes) -> None:
        self._messages.append(message)
        self._news.set()

    def fail(self, code: int, text: str) -> None:
        """Finish the stream with a status. Code 0 means success."""
        if self._status is None:
            self._status = code, text
            self._news.set()

    async def ready(self, timeout_s: float | None = None) -> bool:
        """Wait for a message or the end."""
        if not self._messages and self._status is None:
            self._news.clear()
            io = self.connection.io
            await self._news.wait(None if timeout_s is None else io.now() + timeout_s)
        return bool(self._messages) or self._status is not None

    async def receive(self, timeout_s: float | None = None) -> bytes | None:
        """The next message. Raises ClientError."""
        if not await self.ready(timeout_s):
            raise e.DeadlineExceeded(e.CONTEXT_DEADLINE, local=True)
        message = self.take()
        if message is None:
            self.ended()
        return message

    def take(self) -> bytes | None:
        """Return a buffered message, or None."""
        return self._messages.popleft() if self._messages else None

    def ended(self) -> bool:
        """Whether the stream has closed. Raises ClientError if it closed with an error."""
        if self._status is not None and self._status[0]:
            raise e.error_of(*self._status)
        return self._status is not None

    def tolerate_silence(self) -> None:
        """Do nothing: simulated connections are not pinged."""

    def interrupt(self) -> None:
        """Wake the tasks that are waiting for the stream."""
        self._news.set()

    def cancel(self) -> None:
        """Cancel the call."""
        if self in self.connection.streams:
            self.connection.streams.remove(self)
        if self._call is not None:
            self._call.cancel()


class SimClient(AsyncClient[str]):
    """A client of the simulated cluster. `io.process` may be paused."""

    def __init__(self, sim: SimulationState, name: str) -> None:
        random = Random(f"{name} {sim.options.seed}")
        self.io = SimIo(sim, Process(sim.schedule, 0), random)
        members = [parse_endpoint(f"{slot.info.name}:2379") for slot in sim.slots]
        random.shuffle(members)
        channel = Channel(endpoints=members, io=self.io, credentials=None, dial_timeout_s=inf)
        self._begin(channel, View(TEXT, b""), 2.0)
