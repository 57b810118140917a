"""Runs background work in short time slices, interleaved with the event loop's other work."""

from collections.abc import Callable

from petcd.server.loop_and_clocks import Loop


class SlicedWork:
    """Calls a step function once per loop iteration until it reports that it has finished."""

    def __init__(self, loop: Loop, step: Callable[[], bool]) -> None:
        """`step` should work for a millisecond or two, and return True if work remains."""
        self._loop = loop
        self._step = step
        self._running = False

    def start(self) -> None:
        """Start calling the step function. Does nothing if it is already running."""
        if not self._running:
            self._running = True
            self._loop.call_soon(self._run)

    def _run(self) -> None:
        try:
            has_more = self._step()
        except BaseException:
            self._running = False  # the loop logs the error; `start` can restart the work
            raise
        if has_more:
            # Use a timer instead of call_soon, so that sockets are polled between steps.
            self._loop.call_later(0, self._run)
        else:
            self._running = False
