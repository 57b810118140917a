"""The standard streams of a command. They are binary because keys and values are bytes.

Output to stdout is buffered. The buffer is flushed before a line is written to stderr, so that
lines appear in the order in which they were written.

In a line, `str` is text for a person, and its control characters are escaped, because the text may
contain names and errors from other users and hosts. `bytes` is stored data, which scripts read, and
is written unchanged.
"""

lazy from typing import BinaryIO

from petcd.base.go_text.json_strings import replace_surrogates
from petcd.base.terminal_text import escaped_lines
lazy from petcd.base.go_text.redaction import redact_urls


class Console:
    """Wraps stdin, stdout and stderr."""

    __slots__ = ("_err", "_out", "stdin")

    def __init__(self, stdin: BinaryIO, out: BinaryIO, err: BinaryIO) -> None:
        self.stdin = stdin
        self._out = out
        self._err = err

    def fileno(self) -> int:
        """Return the file descriptor of stdout. Raises OSError if it has none."""
        return self._out.fileno()

    def is_terminal(self) -> bool:
        """Return whether stdout is a terminal."""
        return self._out.isatty()

    def is_interactive(self) -> bool:
        """Return whether both stdout and stderr are terminals."""
        return self._out.isatty() and self._err.isatty()

    def write(self, data: bytes) -> None:
        """Write raw bytes to stdout."""
        self._out.write(data)

    def line(self, *parts: str | bytes | int) -> None:
        """Write a line to stdout, with the parts separated by spaces."""
        self._out.write(b" ".join([_shown(part) for part in parts]) + b"\n")

    def error_line(self, text: str) -> None:
        """Flush stdout, then write a line to stderr. The passwords of URLs are masked."""
        if "@" in text:
            text = redact_urls(text)
        self._out.flush()
        self._err.write(_shown(text) + b"\n")
        self._err.flush()

    def write_error(self, data: bytes) -> None:
        """Write raw bytes to stderr."""
        self._err.write(data)
        self._err.flush()

    def confirm(self, question: str) -> bool:
        """Ask a question on stderr, and return whether the user answers yes."""
        self.flush()
        self.write_error(f"{question} [y/N] ".encode())
        return self.stdin.readline().strip(b" \t\r\n").lower() in (b"y", b"yes")

    def flush(self) -> None:
        """Flush stdout."""
        self._out.flush()


def _shown(part: str | bytes | int) -> bytes:
    return encoded(escaped_lines(part) if isinstance(part, str) else part)


def encoded(part: str | bytes | int) -> bytes:
    """Encode `part` as UTF-8. Surrogate-escaped input is restored to its original bytes."""
    if isinstance(part, bytes):
        return part
    text = str(part)
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return replace_surrogates(text).encode()
