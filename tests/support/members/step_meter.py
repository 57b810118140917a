"""Counts the work of each event-loop callback of a member that runs in this process.

Python's work is counted in executed lines. Work in C is counted in the objects that a callback, or
one scheduler step in a callback, leaves allocated or frees. That count reveals a tree that is built
or dropped at once. Copying bytes is not counted: a step may copy one key or value. Neither are
a callback's arguments, such as a committed batch, which the event loop frees after the callback.

The member's stopwatch advances with the executed lines, so the scheduler's budgets, and with them
the counts, do not depend on the speed or the load of the machine.
"""

import ctypes
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from types import FrameType
from typing import NamedTuple

from petcd.base.scheduler import Scheduler
from tests.support.harness.external_tools import require_tool

BEGIN_STEP = Scheduler.begin_step.__code__
LINE_S = 1e-7
CALLS_SHOWN = 14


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
        self._tracer = load_tracer()
        lines = self._lines = ctypes.c_long.in_dll(self._tracer, "lines")
        self.stopwatch_s = lambda: lines.value * LINE_S
        self._started = self._blocks = self._objects = 0
        self._allocated = ctypes.c_long.in_dll(self._tracer, "blocks")
        self._where = ""
        self._first_calls: list[str] = []

    def reset(self) -> None:
        self.longest = self.largest = Step()

    def install(self) -> None:
        hook, code = ctypes.py_object(self._on_event), ctypes.py_object(BEGIN_STEP)
        self._tracer.install(hook, code, self._lines_max, CALLS_SHOWN)

    def remove(self) -> None:
        self._tracer.uninstall()

    def _on_event(self, event: str, frame: FrameType) -> None:
        """Handle one of the events that step_meter.c lists."""
        if event == "call":
            self._first_calls.append(frame.f_code.co_qualname)
        elif event == "limit":
            self._where = calls_of(frame)
        elif event == "step":
            self._count_objects()
        elif event == "begin":
            self._first_calls.clear()
            self._count_objects()
            self._started, self._objects, self._where = self._lines.value, 0, ""
        else:
            self._count_objects()
            where = self._where or " > ".join(self._first_calls)
            self._note(Step(self._lines.value - self._started, self._objects, where))

    def _count_objects(self) -> None:
        blocks = self._allocated.value
        self._objects = max(self._objects, abs(blocks - self._blocks))
        self._blocks = blocks

    def _note(self, step: Step) -> None:
        self.steps += 1
        if step.lines > self.longest.lines:
            self.longest = step
        if step.objects > self.largest.objects:
            self.largest = step


def load_tracer() -> ctypes.PyDLL:
    """Compile and load step_meter.c."""
    options = ["-O2", "-shared", "-fPIC", "-I", sysconfig.get_path("include")]
    if sys.platform == "darwin":
        options += ["-undefined", "dynamic_lookup"]
    with tempfile.TemporaryDirectory() as directory:
        source, library = Path(__file__).with_suffix(".c"), f"{directory}/step_meter.so"
        subprocess.run([require_tool("cc"), *options, source, "-o", library], check=True)
        return ctypes.PyDLL(library)


def calls_of(innermost: FrameType) -> str:
    names: list[str] = []
    frame: FrameType | None = innermost
    while frame is not None and len(names) < CALLS_SHOWN:
        names.append(frame.f_code.co_qualname)
        frame = frame.f_back
    return " < ".join(names)
