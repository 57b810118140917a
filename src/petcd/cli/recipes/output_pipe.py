"""Tells a worker whether the reader of its stdout has received a job's output.

A write to a pipe succeeds while the pipe's buffer has room, even if the reader is about to exit,
as `head -1` is. Output therefore counts as delivered only once the pipe is empty.
"""

import os
import stat
import sys
from contextlib import suppress
lazy import fcntl
lazy import select
lazy import termios

from petcd.cli.ctl.console import Console

PAUSE_FIRST_MS, PAUSE_MAX_MS = 1, 100
"""No event reports that a pipe has become empty, so it is polled with a growing pause."""


class OutputPipe:
    """Stdout, if it is a pipe. For any other file, the methods do nothing."""

    def __init__(self, console: Console) -> None:
        self._fd: int | None = None
        with suppress(OSError):  # Stdout may have no descriptor.
            if sys.platform != "win32" and stat.S_ISFIFO(os.fstat(console.fileno()).st_mode):
                self._fd = console.fileno()

    def check_open(self) -> None:
        """Raise BrokenPipeError if the reader is gone."""
        if self._fd is not None and _is_closed(self._fd, 0):
            raise BrokenPipeError

    def wait_until_read(self) -> None:
        """Wait until the pipe is empty. Raises BrokenPipeError if the reader leaves output."""
        pause_ms = PAUSE_FIRST_MS
        while self._fd is not None and _has_unread_bytes(self._fd):
            if _is_closed(self._fd, pause_ms) and _has_unread_bytes(self._fd):
                raise BrokenPipeError
            pause_ms = min(2 * pause_ms, PAUSE_MAX_MS)


def _has_unread_bytes(fd: int) -> bool:
    return any(fcntl.ioctl(fd, termios.FIONREAD, bytes(4)))


def _is_closed(fd: int, wait_ms: int) -> bool:
    poll = select.poll()
    poll.register(fd, 0)  # Errors are always reported.
    return bool(poll.poll(wait_ms))
