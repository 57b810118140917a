"""Shows progress on stderr, but only if stderr is a terminal."""

import time
from typing import Final

from petcd.cli.ctl.console import Console
from petcd.cli.ctl.output.progress import KEYS, Progress, terminal_columns

STDOUT: Final = 1
STDERR: Final = 2
PAUSE_S: Final = 0.2
STEPS: Final = 1_000
"""`Bar.step` reads the clock only once per this many steps."""


class Bar:
    """A progress bar up to `total`, or a running count if `total` is 0.

    Set `prints_lines` if the command prints results while it runs. The bar is then hidden if stdout
    is a terminal, where the bar would mix with the results.
    """

    def __init__(
        self, console: Console, total: int = 0, unit: str = KEYS, *, prints_lines: bool = False
    ) -> None:
        hidden = prints_lines and terminal_columns(STDOUT)
        self._columns = 0 if hidden else terminal_columns(STDERR)
        self._console = console
        self._total = total
        self._progress = Progress(
            console=console, total=total, unit=unit, columns=self._columns, on_stderr=True
        )
        self._started = self._shown = time.monotonic()
        self._steps = 0

    def step(self) -> None:
        """Count one more item."""
        self._steps += 1
        if self._columns and not self._steps % STEPS:
            self.show(self._steps)

    def show(self, done: int) -> None:
        """Show that `done` units are complete. Redraws at most once per `PAUSE_S`."""
        now = time.monotonic()
        if not self._columns or now < self._shown + PAUSE_S:
            return
        self._shown = now
        if self._total:
            self._progress.show(done, now - self._started)
        else:
            self._console.write_error(f"\r {done:,} {self._progress.unit} ".encode())

    def finish(self) -> None:
        """Erase the progress line, so that the command can print its result."""
        if self._columns and self._shown > self._started:
            self._console.write_error(b"\r" + b" " * (self._columns - 1) + b"\r")
