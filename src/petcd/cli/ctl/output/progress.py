"""A progress line that is redrawn in place. On a terminal the line includes a bar.

```
 1.2 MB / 4.8 MB [=====>               ]  25.00% 00m09s     counting bytes
 1,200 / 4,800 keys [====>             ]  25.00% 00m09s     counting another unit
 12 / 60 Boooom                        !  20.00% 00m48s     etcd's format for `etcdctl check`
```
"""

import os

from petcd.base.go_text.units import format_size
from petcd.cli.ctl.console import Console

NARROW_COLUMNS = 40
"""On a terminal with fewer columns than this, the progress line is shown without its bar."""
BYTES = "bytes"
KEYS = "keys"


class Progress:
    """Shows progress toward `total`, with the estimated time remaining.

    `unit` is BYTES or a plural noun such as KEYS. Without a unit, the line has the format of etcd's
    `etcdctl check`. `columns` is the terminal width, or 0 if the output is not a terminal. The line
    goes to stdout unless `on_stderr` is set.
    """

    def __init__(
        self,
        *,
        console: Console,
        total: int,
        unit: str = "",
        columns: int = 0,
        on_stderr: bool = False,
    ) -> None:
        self.console = console
        self.on_stderr = on_stderr
        self.total = total
        self.unit = unit
        self.columns = columns
        self._shown = ""

    def show(self, done: int, elapsed_s: float) -> None:
        """Redraw the line if its text has changed."""
        text = self._text(min(done, self.total), elapsed_s)
        if text != self._shown:
            self._shown = text
            line = f"\r{text}".encode()
            if self.on_stderr:
                self.console.write_error(line)
                return
            self.console.write(line)
            self.console.flush()

    def finish(self) -> None:
        """Show 100% and end the line."""
        self.show(self.total, 0.0)
        self.console.line()

    def _amounts(self, done: int) -> str:
        if self.unit == BYTES:
            return f"{format_size(done)} / {format_size(self.total)}"
        return f"{done:,} / {self.total:,} {self.unit}" if self.unit else f"{done} / {self.total}"

    def _text(self, done: int, elapsed_s: float) -> str:
        left = f" {self._amounts(done)} "
        right = f" {done / self.total:7.2%}"
        if 0 < done < self.total:
            seconds = int(elapsed_s / done * (self.total - done))
            right += f" {seconds // 60:02d}m{seconds % 60:02d}s"
        width = self.columns - len(left) - len(right) - 2
        if self.columns < NARROW_COLUMNS or width < 3:
            return left + right
        start, fill, tip, end = tuple("[=>]" if self.unit else "Bom!")
        filled = width * done // self.total
        bar = fill * (filled - 1) + tip if filled else ""
        return f"{left}{start}{bar.ljust(width)}{end}{right}"


def terminal_columns(fd: int) -> int:
    """Return the width of the terminal at `fd`, or 0 if `fd` is not a terminal."""
    try:
        return os.get_terminal_size(fd).columns if os.isatty(fd) else 0
    except OSError:
        return 0
