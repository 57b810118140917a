"""The progress bar of long commands. It appears on stderr, and only if stderr is a terminal."""

import os
import time
from typing import Final

lazy import rich.console
lazy import rich.progress

STDOUT: Final = 1
STDERR: Final = 2
PAUSE_S: Final = 0.2
"""The time between redraws. A command that ends sooner shows no bar, and never imports rich."""
STEPS: Final = 1_000
"""`Bar.step` reads the clock only once per this many steps."""
BYTES: Final = "bytes"
KEYS: Final = "keys"


class Bar:
    """A progress bar up to `total`, or a running count if `total` is 0.

    Set `prints_lines` if the command prints results while it runs. The bar is then hidden if stdout
    is a terminal, where the bar would mix with the results.
    """

    def __init__(self, total: int = 0, unit: str = KEYS, *, prints_lines: bool = False) -> None:
        self._is_visible = os.isatty(STDERR) and not (prints_lines and os.isatty(STDOUT))
        self._total = total
        self._unit = unit
        self._drawn_at = time.monotonic()
        self._steps = 0
        self._progress: rich.progress.Progress | None = None

    def step(self) -> None:
        """Count one more item."""
        self._steps += 1
        if self._is_visible and not self._steps % STEPS:
            self.show(self._steps)

    def show(self, done: int, total: int = 0) -> None:
        """Show that `done` units are complete. `total` replaces the constructor's total."""
        if not self._is_visible or time.monotonic() < self._drawn_at + PAUSE_S:
            return
        self._drawn_at = time.monotonic()
        progress = self._progress = self._progress or _start(self._unit)
        [task] = progress.task_ids
        progress.update(task, completed=done, total=total or self._total or None, refresh=True)

    def close(self) -> None:
        """Erase the bar, so that the command can print a line. `show` draws it again."""
        if self._progress is not None:
            self._progress.stop()
            self._progress = None


def _start(unit: str) -> rich.progress.Progress:
    amount = rich.progress.MofNCompleteColumn(), unit
    progress = rich.progress.Progress(
        *([rich.progress.DownloadColumn()] if unit == BYTES else amount),
        rich.progress.BarColumn(),
        rich.progress.TimeRemainingColumn(),
        console=rich.console.Console(stderr=True),
        auto_refresh=False,
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    )
    progress.add_task("", total=None)
    progress.start()
    progress.console.show_cursor()  # Ctrl-C ends a command without any cleanup.
    return progress


def terminal_columns(fd: int) -> int:
    """Return the width of the terminal at `fd`, or 0 if `fd` is not a terminal."""
    try:
        return os.get_terminal_size(fd).columns
    except OSError:
        return 0
