"""Concurrency and interruptions for the blocking client. `asyncio_runtime` has the same names."""

import itertools
import os
import re
import signal
import sys
import threading
import traceback
from contextlib import suppress
from threading import Event as Gate
from time import sleep

from petcd import Client
from petcd.client.blocking.io import Event

__all__ = [
    "CANCELLATIONS",
    "Background",
    "Client",
    "Gate",
    "activities",
    "interrupted",
    "run",
    "sleep",
]

WAITING_CALLS = ("poll", "select", "recv", "recv_into")
INTERRUPTS = 12
"""Interrupts per operation, at random times."""
SWEPT_FUNCTIONS = re.compile(
    os.environ.get("PETCD_HAZARD_FUNCTIONS", r"__(enter|exit|get)__|Cache\.close|Pool\.take")
)
"""The functions in which `interrupted_at_new_point` tries every point."""
POINT_DEPTH = 4
"""Two points are the same if they have this many innermost frames in common."""


class Interrupt(BaseException):
    """Like KeyboardInterrupt or gevent's Timeout."""


class SoftTimeLimit(Exception):
    """Like the exception that Celery raises from a signal handler."""


def run(result):
    return result


class Background:
    """Runs `work()` concurrently."""

    def __init__(self, work):
        self._error = None
        self._thread = threading.Thread(target=self._run, args=[work], daemon=True)
        self._thread.start()

    def _run(self, work):
        try:
            work()
        except BaseException as error:
            self._error = error

    def is_done(self):
        return not self._thread.is_alive()

    def result(self, timeout_s):
        self._thread.join(timeout_s)
        assert self.is_done(), f"still waiting in {_calling(self._thread)}"
        if self._error is not None:
            raise self._error


def _calling(thread):
    frame = sys._current_frames().get(thread.ident)
    frames = [] if frame is None else [each for each, _ in traceback.walk_stack(frame)]
    return " > ".join(each.f_code.co_qualname for each in reversed(frames))


def activities():
    """Returns a description of each running thread."""
    return {thread: _calling(thread) for thread in threading.enumerate()}


def _cancelled(work, client, number):
    """Raises from wait `number` for a socket or an event in `work(client)`, like gevent's Timeout.

    Returns False if the work finished before that wait.
    """
    count = 0

    def profile(frame, event, function):
        nonlocal count
        has_polled = event == "c_return" and function.__name__ in WAITING_CALLS
        if has_polled or (event == "return" and frame.f_code is Event.wait.__code__):
            count += 1
            if count > number:
                raise Interrupt  # This also removes the profile function.

    sys.setprofile(profile)
    try:
        work(client)
    except Interrupt:
        return True
    finally:
        sys.setprofile(None)
    assert count <= number, "the exception was swallowed"
    return False


CANCELLATIONS = {"in a blocking call": _cancelled}


def interrupted_at_new_point(work, client, seen):
    """Raises at the first point of `work(client)` that is not in `seen`, and adds the point.

    A signal handler can run when a function starts, and when a built-in function returns. Returns
    False if there was no new point.
    """
    count = len(seen)

    def profile(frame, event, _):
        if event in ("call", "c_return") and SWEPT_FUNCTIONS.search(frame.f_code.co_qualname):
            frames = itertools.islice(traceback.walk_stack(frame), POINT_DEPTH)
            point = tuple((each.f_code, each.f_lasti) for each, _ in frames)
            if point not in seen:
                seen.add(point)
                raise Interrupt if count % 2 else SoftTimeLimit

    with suppress(Interrupt, SoftTimeLimit):
        try:
            sys.setprofile(profile)
            work(client)
        finally:
            sys.setprofile(None)
    return len(seen) > count


def interrupted(work, client, connect, delay_s):
    """Raises from a signal handler after `delay_s`, at whichever bytecode `work(client)` is."""
    kind = Interrupt if int(delay_s * 1e6) % 2 else SoftTimeLimit
    is_armed = True

    def handler(*_):
        if is_armed:
            raise kind

    signal.signal(signal.SIGALRM, handler)
    try:
        try:
            signal.setitimer(signal.ITIMER_REAL, delay_s + 1e-6)
            work(client)
        finally:
            is_armed = False
    except kind:
        pass
    signal.setitimer(signal.ITIMER_REAL, 0)
