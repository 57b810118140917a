"""The progress bar of the `petcd backup` commands."""

from petcd.cli.ctl.console import Console
from petcd.cli.ctl.output.progress import BYTES
from petcd.cli.keys.bar import Bar


class ReadProgress:
    """Shows the bytes that were read from a backup, if stderr is a terminal."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._total = 0
        self._bar = Bar(console)

    def show(self, done: int, total: int) -> None:
        """Update the bar. A different `total` starts a new bar."""
        if total != self._total:
            self.close()
            self._total, self._bar = total, Bar(self._console, total, BYTES)
        self._bar.show(done)

    def close(self) -> None:
        """Erase the bar, so that the command can print a line."""
        self._bar.finish()
