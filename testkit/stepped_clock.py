"""Runs petcd's `etcd` with clocks that a test advances: `python stepped_clock.py FILE ARGUMENTS`.

FILE holds the seconds that are added to the wall clock and to the monotonic clock. After a step,
timers that have become due run within `POLL_S`, and the timed waits of threads end soon after. The
member sees what it would see after a long pause, and all members that share FILE step together.

Only Python's clock functions are replaced. OpenSSL and file times keep the real time.
"""

import asyncio
import mmap
import runpy
import struct
import sys
import threading
import time
from collections.abc import Callable
from contextvars import Context
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

POLL_S = 0.02
THREAD_POLL_S = 0.2


class SteppedClock:
    """The controlling side. `now_s` is the sum of all steps."""

    def __init__(self, path: Path) -> None:
        self.now_s = 0.0
        self._path = path
        path.write_bytes(struct.pack("d", 0.0))

    def petcd(self, python: str) -> list[str]:
        """Return a command that runs the petcd of `python` with this clock."""
        return [python, "-P", __file__, str(self._path)]

    async def advance(self, span_s: float) -> None:
        """Step the clocks, and give the members the time to notice."""
        self.now_s += span_s
        _map(self._path)[0] = self.now_s
        await asyncio.sleep(2 * POLL_S)


def _map(path: Path) -> memoryview[float]:
    """Map the offset. An aligned store of eight bytes is atomic, unlike a write to the file."""
    with path.open("r+b") as file:
        return memoryview(mmap.mmap(file.fileno(), 0)).cast("d")


class _Timer:
    """A timer that can be rescheduled after a step. uvloop's own timers follow the real clock."""

    def __init__(
        self,
        timers: set[_Timer],
        start: Callable[..., Any],
        delay_s: float,
        call: Callable[[], object],
    ) -> None:
        self._timers, self._start, self._call = timers, start, call
        self._due_s = time.monotonic() + delay_s
        self._handle = start(delay_s, self._run)
        timers.add(self)

    def follow_clock(self) -> None:
        self._handle.cancel()
        self._handle = self._start(self._due_s - time.monotonic(), self._run)

    def _run(self) -> None:
        self._timers.discard(self)
        self._call()

    def cancel(self) -> None:
        self._timers.discard(self)
        self._handle.cancel()


def _loop_class(offset: memoryview[float]) -> type[uvloop.Loop]:
    class SteppedLoop(uvloop.Loop):
        def __init__(self) -> None:
            super().__init__()
            self._stepped_timers: set[_Timer] = set()
            self._notice_step(offset[0])

        def _notice_step(self, seen_s: float) -> None:
            if (now_s := offset[0]) != seen_s:
                for timer in self._stepped_timers:
                    timer.follow_clock()
            super().call_later(POLL_S, self._notice_step, now_s)

        def call_later(  # type: ignore[override]
            self,
            delay: float,
            callback: Callable[..., Any],
            *args: Any,
            context: Context | None = None,
        ) -> Any:
            start = partial(super().call_later, context=context)
            if delay <= POLL_S:
                return start(delay, callback, *args)
            return _Timer(self._stepped_timers, start, delay, partial(callback, *args))

    return SteppedLoop


def _install(path: Path) -> None:
    offset = _map(path)
    time_s, time_ns, monotonic_s = time.time, time.time_ns, time.monotonic
    real_wait = threading.Event.wait

    def wait(self: threading.Event, timeout: float | None = None) -> bool:
        if timeout is None:
            return real_wait(self)
        due_s = time.monotonic() + timeout
        while (left_s := due_s - time.monotonic()) > 0 and not self.is_set():
            real_wait(self, min(left_s, THREAD_POLL_S))
        return self.is_set()

    time.time = lambda: time_s() + offset[0]
    time.time_ns = lambda: time_ns() + int(offset[0] * 1e9)
    time.monotonic = time.perf_counter = lambda: monotonic_s() + offset[0]
    threading.Event.wait = wait  # type: ignore[method-assign]
    uvloop.Loop = _loop_class(offset)  # type: ignore[misc]


if __name__ == "__main__":
    _install(Path(sys.argv.pop(1)))
    runpy.run_module("petcd.cli.etcd", run_name="__main__", alter_sys=True)
