"""An event loop for tests without sockets: when nothing is left to do, the time jumps ahead."""

import asyncio
import selectors
from collections.abc import Coroutine
from typing import Any


class _Skipping(selectors.DefaultSelector):
    def __init__(self) -> None:
        super().__init__()
        self.now_s = 0.0

    def select(self, timeout: float | None = None) -> Any:
        found = super().select(0)
        if not found:
            assert timeout is not None, "nothing will ever happen"
            self.now_s += timeout
        return found


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._skipping = _Skipping()
        super().__init__(self._skipping)

    def time(self) -> float:
        return self._skipping.now_s


def pause_process(pause_s: float) -> None:
    """Let time pass while no task runs, as after SIGSTOP."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, _Loop)
    loop._skipping.now_s += pause_s


def run_skipping(work: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine to its end; `loop.time()` begins at 0."""
    with asyncio.Runner(loop_factory=_Loop) as runner:
        runner.run(work)
