"""Structured logging in the format that etcd's operators and test suites expect.

{"level":"info","ts":"2026-01-02T03:04:05.123456Z","caller":"server/server.py:71","msg":"...",...}

Lines go to standard error by default, or to files or standard output. As in etcd, lines with the
same message text are sampled: in each second, the first 100 are written and then every 100th, so
that a burst cannot fill the disk. Passwords in URLs are masked. A line for systemd's journal begins
with its syslog priority, which the journal removes from the text (sd-daemon(3)).

A compiled function has no stack frame, so a module that mypyc compiles passes `caller=__name__`
with each line. Such a caller has no line number.
"""

import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import lru_cache
from typing import Protocol, TextIO

from petcd.base.go_text.redaction import redact_urls
from petcd.server.config.log_flags import STREAMS, Rotation
from petcd.server.observability.conditions import Conditions
from petcd.server.observability.log_rotation import RotatedFile
from petcd.storage.anchors import real_paths

LEVELS = {"debug": 0, "info": 1, "warn": 2, "error": 3, "panic": 4, "fatal": 5}
SYSLOG_PRIORITIES = {"debug": 7, "info": 6, "warn": 4, "error": 3, "panic": 2, "fatal": 2}
SAMPLE_FIRST = 100
SAMPLE_EVERY = 100


class LogLines(Protocol):
    """The logging interface that components use. `Logger` implements it."""

    def debug(self, message: str, **fields: object) -> None: ...

    def info(self, message: str, **fields: object) -> None: ...

    def warn(self, message: str, **fields: object) -> None: ...

    def error(self, message: str, **fields: object) -> None: ...

    def fatal(self, message: str, **fields: object) -> None: ...


class Logger:
    """Writes log lines at or above a level.

    Fields are passed as keyword arguments, and `_` in their names becomes `-`.
    """

    def __init__(
        self, *, level: str, style: str, outputs: tuple[str, ...], rotation: Rotation | None = None
    ) -> None:
        """`level` is a key of LEVELS, `style` is "json" or "console", and `rotation` applies to
        files.

        Raises OSError if an output cannot be opened, and ValueError for an unknown level.
        """
        if level not in LEVELS:
            raise ValueError(f'unrecognized level: "{level}"')
        self.conditions = Conditions()
        self._level = LEVELS[level]
        self._style = style
        self._files = [_open(output, rotation) for output in outputs or ("default",)]
        self._journals = [file for file in self._files if _is_journal(file)]
        self._thread: LogThread | None = None
        self._second = 0
        self._counts: dict[str, int] = {}

    def debug(self, message: str, **fields: object) -> None:
        """Log a detail for developers."""
        self.conditions.observe(message, fields)
        self._write("debug", message, fields)

    def info(self, message: str, **fields: object) -> None:
        """Log a normal event."""
        self.conditions.observe(message, fields)
        self._write("info", message, fields)

    def warn(self, message: str, **fields: object) -> None:
        """Log an event that may need an operator's attention. See `conditions`."""
        self.conditions.observe(message, fields)
        self._write("warn", message, fields)

    def error(self, message: str, **fields: object) -> None:
        """Log a failure. See `conditions`."""
        self.conditions.observe(message, fields)
        self._write("error", message, fields)

    def fatal(self, message: str, **fields: object) -> None:
        """Log the reason why the process is about to exit. The caller must exit."""
        self._write("fatal", message, fields)
        self._drain()

    def write_in_thread(self) -> None:
        """Write all further lines in a thread, so that an output that blocks delays no caller."""
        self._thread = self._thread or LogThread(self._output)

    def _drain(self) -> None:
        if self._thread is not None:
            self._thread.drain()

    def close(self) -> None:
        """Close the log files, but not the standard streams."""
        self._drain()
        for file in self._files:
            if file not in (sys.stdout, sys.stderr):
                file.close()

    def _write(self, level: str, message: str, fields: dict[str, object]) -> None:
        if LEVELS[level] < self._level or not self._sampled(message):
            return
        if module := fields.pop("caller", None):
            path = str(module).replace(".", "/") + ".py"
        else:
            frame = sys._getframe(2)
            path = f"{frame.f_code.co_filename}:{frame.f_lineno}"
        caller = "/".join(path.split("/")[-2:])
        stamp = timestamp(time.time())
        named = {
            name.replace("_", "-"): real_paths(value) if isinstance(value, str) else value
            for name, value in fields.items()
        }
        if self._style == "console":
            tail = f"\t{json.dumps(named, default=str)}" if named else ""
            line = f"{stamp}\t{level}\t{caller}\t{message}{tail}\n"
        else:
            record = {"level": level, "ts": stamp, "caller": caller, "msg": message, **named}
            line = json.dumps(record, default=str, separators=(",", ":")) + "\n"
        line = f"<{SYSLOG_PRIORITIES[level]}>{line}"
        if self._thread is None:
            self._output(line)
        else:
            self._thread.write(line)

    def _output(self, line: str) -> None:
        line = redact_urls(line)
        for file in self._files:
            try:
                file.write(line if file in self._journals else line.partition(">")[2])
                file.flush()
            except OSError, ValueError:
                continue  # a full or closed log must not stop the server

    def _sampled(self, message: str) -> bool:
        second = int(time.time())
        if second != self._second:
            self._second = second
            self._counts.clear()
        count = self._counts.get(message, 0) + 1
        self._counts[message] = count
        return count <= SAMPLE_FIRST or (count - SAMPLE_FIRST) % SAMPLE_EVERY == 0


def reason(error: BaseException) -> str:
    """Return an exception's message, or its type name if the message is empty.

    A MemoryError, which usually has no message, is described as "out of memory".
    """
    if isinstance(error, MemoryError):
        return "out of memory"
    return real_paths(str(error)) or type(error).__name__


def print_line(level: str, text: str) -> None:
    """Write plain text to standard error, with the priority of `level` if that is the journal."""
    prefix = f"<{SYSLOG_PRIORITIES[level]}>" if _is_journal(sys.stderr) else ""
    sys.stderr.write("".join(f"{prefix}{line}\n" for line in text.split("\n")))


def _is_journal(file: TextIO | RotatedFile) -> bool:
    """Whether `file` is the stream that systemd names. A child process inherits only the name."""
    stream = os.environ.get("JOURNAL_STREAM")
    if not stream or isinstance(file, RotatedFile):
        return False
    try:
        status = os.fstat(file.fileno())
    except OSError, ValueError:
        return False
    return stream == f"{status.st_dev}:{status.st_ino}"


def _open(output: str, rotation: Rotation | None) -> TextIO | RotatedFile:
    if output == "stdout":
        return sys.stdout
    if output in STREAMS:
        return sys.stderr
    if rotation is not None and (os.path.isfile(output) or not os.path.exists(output)):
        return RotatedFile(output, rotation)
    return open(output, "a", encoding="utf-8")


def timestamp(unix_s: float) -> str:
    """Format a Unix time as RFC 3339 in UTC with microseconds, which Go log readers parse."""
    whole = int(unix_s)
    return f"{_second_text(whole)}.{int((unix_s - whole) * 1_000_000):06d}Z"


@lru_cache(4)
def _second_text(unix_s: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(unix_s))


# -- the writer thread -----------------------------------------------------------------------------
# Writes log lines in a thread, so that a log file or pipe that blocks cannot freeze the member.
#
# The caller normally waits for its line, so the log is as current as a directly written log. Once a
# line has taken longer than the wait, later lines are queued without waiting until the thread has
# caught up. Lines that do not fit into the queue are dropped.

WAIT_S = 0.02
# How long the last lines of a process may delay its exit.
FINAL_WAIT_S = 2.0
LINES_MAX = 10_000


class LogThread:
    """Passes lines to `write` in order, on a separate thread. Thread-safe."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._worker = ThreadPoolExecutor(1, "log")
        self._room = threading.Semaphore(LINES_MAX)
        self._last: Future[None] = self._worker.submit(lambda: None)
        self._last.result()

    def write(self, line: str) -> None:
        """Queue a line, and wait briefly for it unless earlier lines are still unwritten."""
        if not self._room.acquire(blocking=False):
            return
        is_behind = not self._last.done()
        try:
            written = self._last = self._worker.submit(self._write_queued, line)
        except RuntimeError:  # the interpreter is exiting, and has ended the thread
            self._write_queued(line)
            return
        if not is_behind:
            wait([written], WAIT_S)

    def drain(self) -> None:
        """Wait for the queued lines, for up to `FINAL_WAIT_S`."""
        wait([self._last], FINAL_WAIT_S)

    def _write_queued(self, line: str) -> None:
        self._write(line)
        self._room.release()
