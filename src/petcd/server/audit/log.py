"""What waits for the audit log, and the file.

    note --> entries (bounded) --GATHER_S--> worker: lines --> one write

The loop never waits for the file. What finds no room is counted, and so is what the file does not
take; the next line says how many:

    {"ts":"...","lost":12}

A process that is killed loses what was noted in the last moments, GATHER_S and a write.
"""

import os
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from typing import Final, Protocol

from petcd.server.audit.reading import read_back
from petcd.server.log import LogLines, timestamp
from petcd.server.loop_and_clocks import Loop
from petcd.wire.console import AuditLogRequest, AuditLogResponse

STDOUT: Final = "stdout"
# So long calls are gathered for a write.
GATHER_S: Final = 0.05
# What may wait: a second of a busy member. Requests are held as they came, with their values.
ENTRIES_MAX: Final = 100_000
BYTES_MAX: Final = 64 << 20
# Pages that are read at a time: what is to be written waits for them.
READERS_MAX: Final = 4


class Entry(Protocol):
    """Something for the log."""

    def line(self) -> str:
        """Its line, with the end; called in the worker."""
        ...


class AuditFile:
    """The file, or standard output. Belongs to the worker."""

    def __init__(self, path: str) -> None:
        """Raises OSError."""
        self.path = path
        self._descriptor = self._open()
        self._is_torn = False  # whether the last line has no end

    def _open(self) -> int:
        if self.path == STDOUT:
            return os.dup(1)
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        return os.open(self.path, flags, 0o600)

    def reopen(self) -> None:
        """Go on in the file that has the name now. Raises OSError, and then stays where it is."""
        descriptor = self._open()
        os.close(self._descriptor)
        self._descriptor, self._is_torn = descriptor, False

    def write(self, entries: Sequence[Entry], lost: int) -> tuple[int, str]:
        """Write lines; returns how many entries are not in the file, and why."""
        lines = [f'{{"ts":"{timestamp(time.time())}","lost":{lost}}}\n'] if lost else []
        lines += [entry.line() for entry in entries]
        data = ("\n" * self._is_torn + "".join(lines)).encode()
        written = 0
        try:
            while written < len(data):
                written += os.write(self._descriptor, data[written:])
        except OSError as error:
            done = data[:written].count(b"\n") - (self._is_torn and written > 0)
            if written:
                self._is_torn = data[written - 1] != ord("\n")
            missing = len(lines) - done
            return missing + (lost - 1 if lost and not done else 0), str(error)
        self._is_torn = False
        return 0, ""

    def close(self) -> None:
        """The end."""
        os.close(self._descriptor)


class AuditLog:
    """Takes entries on the loop thread."""

    def __init__(self, file: AuditFile, worker: Executor, loop: Loop, log: LogLines) -> None:
        """`worker` has one thread, which nobody else uses."""
        self._file = file
        self._worker = worker
        self._loop = loop
        self._log = log
        self._entries: list[Entry] = []
        self._size_bytes = 0
        self._lost = self._readers = 0
        self._is_writing = self._is_failing = False

    def note(self, entry: Entry, size_bytes: int) -> None:
        """Have it written soon; `size_bytes` is what it holds."""
        is_full = self._size_bytes + size_bytes > BYTES_MAX or len(self._entries) >= ENTRIES_MAX
        if is_full and self._entries:  # one alone has room, however large it is
            self._lost += 1
            return
        self._entries.append(entry)
        self._size_bytes += size_bytes
        if not self._is_writing:
            self._is_writing = True
            self._loop.call_later(GATHER_S, self._write)

    def _write(self) -> None:
        self._submit_batch().add_done_callback(
            lambda done: self._loop.call_soon_threadsafe(self._written, done)
        )

    def _submit_batch(self) -> "Future[tuple[int, str]]":
        entries, lost = self._entries, self._lost
        self._entries, self._size_bytes, self._lost = [], 0, 0
        return self._worker.submit(self._file.write, entries, lost)

    def _written(self, done: "Future[tuple[int, str]]") -> None:
        missing, reason = done.result()
        self._lost += missing
        if missing and not self._is_failing:  # one line is enough until it works again
            self._log.error("cannot write the audit log", error=reason)
        self._is_failing = bool(missing)
        self._is_writing = bool(self._entries)
        if self._is_writing:
            self._loop.call_later(GATHER_S, self._write)

    def read(
        self, wanted: AuditLogRequest, done: Callable[[AuditLogResponse | OSError], None]
    ) -> None:
        """See `petcd.console.audit_page.ReadBack`."""
        path = self._file.path
        if path == STDOUT:
            done(AuditLogResponse(place=STDOUT))
        elif self._readers == READERS_MAX:
            done(OSError("too many are reading it; try again"))
        else:
            self._readers += 1
            self._worker.submit(read_back, path, wanted).add_done_callback(
                lambda read: self._loop.call_soon_threadsafe(self._read, read, done)
            )

    def _read(
        self,
        read: "Future[AuditLogResponse]",
        done: Callable[[AuditLogResponse | OSError], None],
    ) -> None:
        self._readers -= 1
        error = read.exception()
        assert error is None or isinstance(error, OSError), error
        done(error or read.result())

    def reopen(self) -> None:
        """Go on in the file that has the name now: the old one was moved away."""
        self._worker.submit(self._file.reopen).add_done_callback(self._reopened)

    def _reopened(self, done: "Future[None]") -> None:
        error = done.exception()
        if error is not None:
            self._log.error("cannot open the audit log again; the old file is used", error=error)

    def stop(self) -> None:
        """Write what is left. Nothing may be noted any more."""
        if self._entries or self._lost:
            self._submit_batch()
        self._worker.submit(self._file.close)
        self._worker.shutdown(wait=True)
