"""The progress line of `etcdctl check`, in etcd's format.

```
 12 / 60 Boooom                        !  20.00% 00m48s
```
"""

from petcd.cli.ctl.console import Console

NARROW_COLUMNS = 40
"""On a terminal with fewer columns than this, the progress line is shown without its bar."""


class Progress:
    """Shows progress toward `total` on stdout, with the estimated time remaining.

    `columns` is the terminal width, or 0 if the output is not a terminal.
    """

    def __init__(self, *, console: Console, total: int, columns: int = 0) -> None:
        self.console = console
        self.total = total
        self.columns = columns
        self._shown = ""

    def show(self, done: int, elapsed_s: float) -> None:
        """Redraw the line if its text has changed."""
        text = self._text(min(done, self.total), elapsed_s)
        if text != self._shown:
            self._shown = text
            self.console.write(f"\r{text}".encode())
            self.console.flush()

    def finish(self) -> None:
        """Show 100% and end the line."""
        self.show(self.total, 0.0)
        self.console.line()

    def _text(self, done: int, elapsed_s: float) -> str:
        left = f" {done} / {self.total} "
        right = f" {done / self.total:7.2%}"
        if 0 < done < self.total:
            seconds = int(elapsed_s / done * (self.total - done))
            right += f" {seconds // 60:02d}m{seconds % 60:02d}s"
        width = self.columns - len(left) - len(right) - 2
        if self.columns < NARROW_COLUMNS or width < 3:
            return left + right
        filled = width * done // self.total
        bar = "o" * (filled - 1) + "m" if filled else ""
        return f"{left}B{bar.ljust(width)}!{right}"
