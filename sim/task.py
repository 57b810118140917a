"""Runs the coroutines of a starting member in simulated time."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from typing import Any

from petcd.server.config.flag_texts import ConfigError
from sim.loop import Process

Resume = Callable[[object], None]


class Crashed(Exception):
    """The process was killed."""


class Suspension:
    """Suspends a coroutine until the callback that `start` receives is called."""

    def __init__(self, start: Callable[[Resume], object]) -> None:
        self._start = start

    def __await__(self) -> Generator[Callable[[Resume], object], object, object]:
        return (yield self._start)


class Task:
    """One coroutine on `process`. Setting `is_over` cancels the coroutine."""

    def __init__(self, process: Process) -> None:
        self.is_over = False
        self._process = process

    def run(self, steps: Coroutine[Any, Any, None], value: object = None) -> None:
        """Run `steps` up to their next suspension."""
        is_resumed = False

        def resume(result: object) -> None:
            nonlocal is_resumed
            if not is_resumed:
                is_resumed = True
                self._process.call_soon(self.run, steps, result)

        if self.is_over:
            steps.close()
            return
        try:
            steps.send(value)(resume)
        except (StopIteration, Crashed, ConfigError):
            self.is_over = True

    def now_s(self) -> float:
        return self._process.schedule.now_s

    async def pause(self, span_s: float) -> None:
        await Suspension(lambda resume: self._process.call_later(span_s, resume, None))
