"""Counts the work of each event-loop callback of a member that runs in this process.

Python's work is counted in executed lines. Work in C is counted in the objects that a callback, or
one scheduler step in a callback, leaves allocated or frees. That count reveals a tree that is built
or dropped at once. Copying bytes is not counted: a step may copy one key or value.

The member's stopwatch advances with the executed lines, so the scheduler's budgets, and with them
the counts, do not depend on the speed or the load of the machine.
"""

import sys
import time
from collections.abc import Callable
from types import FrameType
from typing import Any, NamedTuple

from petcd.base.scheduler import Scheduler

BEGIN_STEP = Scheduler.begin_step.__code__
LINE_S = 1e-7
CALLS_SHOWN = 14
OTHERS_S_MAX = 0.0002


class Step(NamedTuple):
    """The cost of one callback, with its innermost calls at the line limit or its first calls."""

    lines: int = 0
    objects: int = 0
    where: str = ""


class StepMeter:
    """Call `install` and `remove` in a callback of the member's event loop."""

    def __init__(self, lines_max: int) -> None:
        self.longest = self.largest = Step()
        self.steps = 0
        self._lines_max = lines_max
        self.stopwatch_s: Callable[[], float] = lambda: self._lines() * LINE_S
        self._lines: Callable[[], int] = lambda: 0

    def reset(self) -> None:
        self.longest = self.largest = Step()

    def install(self) -> None:
        loop_frame = sys._getframe(1)
        lines = limit = started = blocks = objects = 0
        where, others_s = "", 0.0
        begun: list[str] = []  # the first calls of the callback

        def inner(frame: FrameType, event: str, argument: object) -> Any:
            nonlocal lines, where
            lines += 1
            if lines == limit:
                where = calls_of(frame)
            return inner

        def count_objects() -> None:
            nonlocal blocks, objects, others_s
            blocks_now, others_now_s = sys.getallocatedblocks(), time_of_others_s()
            # The block count is process-wide, so it is ignored if another thread has run.
            if others_now_s - others_s < OTHERS_S_MAX:
                objects = max(objects, abs(blocks_now - blocks))
            blocks, others_s = blocks_now, others_now_s

        def outermost(frame: FrameType, event: str, argument: object) -> Any:
            inner(frame, event, argument)
            if event == "return":
                count_objects()
                self._note(Step(lines - started, objects, where or " > ".join(begun)))
            return outermost

        def enter(frame: FrameType, event: str, argument: object) -> Any:
            nonlocal limit, started, objects, where
            if frame.f_back is not loop_frame:
                if frame.f_code is BEGIN_STEP:
                    count_objects()
                if len(begun) < CALLS_SHOWN:
                    begun.append(frame.f_code.co_qualname)
                return inner
            begun.clear()
            count_objects()
            started, limit, objects, where = lines, lines + self._lines_max, 0, ""
            return outermost

        self._lines = lambda: lines
        sys.settrace(enter)

    def remove(self) -> None:
        sys.settrace(None)

    def _note(self, step: Step) -> None:
        self.steps += 1
        if step.lines > self.longest.lines:
            self.longest = step
        if step.objects > self.largest.objects:
            self.largest = step


def time_of_others_s() -> float:
    """Return the CPU time of all other threads."""
    return time.process_time() - time.thread_time()


def calls_of(innermost: FrameType) -> str:
    names: list[str] = []
    frame: FrameType | None = innermost
    while frame is not None and len(names) < CALLS_SHOWN:
        names.append(frame.f_code.co_qualname)
        frame = frame.f_back
    return " < ".join(names)
