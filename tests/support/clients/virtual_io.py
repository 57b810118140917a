"""An I/O runtime for the async client without asyncio, sockets and a real clock.

`VirtualIo().run(main())` runs coroutines in turn; when all wait, time jumps to what is due next.
"""

import types
from collections import deque
from heapq import heappop, heappush
from itertools import count

from petcd.client.aio.io import Io, Lock


@types.coroutine
def _park():
    return (yield)


class _Task:
    def __init__(self, coroutine) -> None:
        self.coroutine = coroutine
        self.result = None
        self.done = False

    def is_running(self) -> bool:
        return not self.done


class VirtualIo(Io):
    """Runs coroutines in virtual time."""

    def __init__(self) -> None:
        self.time = self.slept_s = 0.0
        self._ready: deque = deque()
        self._timers: list = []
        self._number = count()
        self._current: _Task | None = None

    def now(self) -> float:
        return self.time

    def lease_time(self) -> float:
        return self.time + self.slept_s

    def random(self) -> float:
        return 0.5

    def event(self) -> VirtualEvent:
        return VirtualEvent(self)

    def lock(self) -> Lock:
        return Lock(self)

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(self.time + seconds)

    def home(self) -> str:
        return "here"

    def can_spawn(self) -> bool:
        return True

    def caller(self) -> object:
        return self._current

    def spawn(self, work) -> _Task:
        task = _Task(work())
        self._ready.append((task, None))
        return task

    def run(self, coroutine):
        """What a coroutine returns; the others may still wait then."""
        main = _Task(coroutine)
        self._ready.append((main, None))
        while not main.done:
            if not self._ready:
                assert self._timers, "everything waits for ever"
                self.time = max(self.time, self._timers[0][0])
                heappop(self._timers)[2]()
                continue
            task, value = self._ready.popleft()
            self._current = task
            try:
                task.coroutine.send(value)
            except StopIteration as end:
                task.done, task.result = True, end.value
        return main.result


class VirtualEvent:
    def __init__(self, io: VirtualIo) -> None:
        self._io = io
        self._is_set = False
        self._waiting: list[_Task] = []

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        self._wake(self._waiting, True)

    def clear(self) -> None:
        self._is_set = False

    def _wake(self, tasks: list[_Task], value: bool) -> None:
        for task in list(tasks):
            if task in self._waiting:
                self._waiting.remove(task)
                self._io._ready.append((task, value))

    async def wait(self, until: float | None = None) -> bool:
        if self._is_set:
            return True
        task = self._io._current
        self._waiting.append(task)
        if until is not None:
            entry = (until, next(self._io._number), lambda: self._wake([task], False))
            heappush(self._io._timers, entry)
        return await _park()
