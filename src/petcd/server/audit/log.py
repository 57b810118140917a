"""The audit log's buffer and file.

    note --> entries (bounded) --GATHER_S--> worker: format lines --> one write

The event loop never waits for the file. Entries that do not fit in the buffer or cannot be written
are counted, and the next write begins with a line that reports how many were lost:

    {"ts":"...","lost":12}

If the process is killed, the audit log loses the entries of the last GATHER_S seconds and the
entries that the worker was writing.
"""

import os
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from typing import Final, Protocol

from petcd.server.audit.reading import read_back
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines, timestamp
from petcd.server.process.loop_and_clocks import Loop
from petcd.wire.console import AuditLogRequest, AuditLogResponse

STDOUT: Final = "stdout"
_CANNOT_WRITE: Final = "cannot write the audit log"
_CANNOT_REOPEN: Final = "failed to reopen the audit log; still writing to the old file"
# How long, in seconds, the audit log buffers entries before it writes them to the file together.
GATHER_S: Final = 0.05
# Limits on the buffer of unwritten entries, enough for about one second of calls on a busy member.
# The values in put requests are never logged, but they count toward BYTES_MAX because the buffer
# holds the whole request.
ENTRIES_MAX: Final = 100_000
BYTES_MAX: Final = 64 << 20
# The maximum number of audit log reads that the web console may have queued. These reads run on the
# worker thread that writes the log, so they delay the writes.
READERS_MAX: Final = 4


class Entry(Protocol):
    """A record for the audit log."""

    def line(self) -> str:
        """Return the line, including the newline. Called in the worker."""


class AuditFile:
    """The audit log file, or standard output. Used only by the worker."""

    def __init__(self, path: str) -> None:
        """Open `path` for appending. Raises OSError."""
        self.path = path
        self._descriptor = self._open()
        self._is_torn = False  # whether the last line lacks its newline

    def _open(self) -> int:
        if self.path == STDOUT:
            return os.dup(1)
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        return os.open(self.path, flags, 0o600)

    def reopen(self) -> None:
        """Reopen the path after log rotation. On OSError, the old file stays in use."""
        descriptor = self._open()
        os.close(self._descriptor)
        self._descriptor, self._is_torn = descriptor, False

    def write(self, entries: Sequence[Entry], lost: int) -> tuple[int, str]:
        """Write the entries, preceded by a line that reports `lost` if it is not 0.

        `lost` is the number of entries that were dropped earlier and are not reported yet. Returns
        (0, "") on success. If the write fails, returns the number of entries that a later write
        must report as lost, and the error message.
        """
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
        """Close the file."""
        os.close(self._descriptor)


class AuditLog:
    """Buffers entries on the loop thread and writes them in a worker."""

    def __init__(self, file: AuditFile, worker: Executor, loop: Loop, log: LogLines) -> None:
        """`worker` must be a dedicated executor with a single thread."""
        self._file = file
        self._worker = worker
        self._loop = loop
        self._log = log
        self._entries: list[Entry] = []
        self._size_bytes = 0
        self._lost = self._readers = 0
        self._is_writing = self._is_failing = False

    def note(self, entry: Entry, size_bytes: int) -> None:
        """Queue an entry for writing. `size_bytes` is the memory that the entry holds."""
        is_full = self._size_bytes + size_bytes > BYTES_MAX or len(self._entries) >= ENTRIES_MAX
        if is_full and self._entries:  # an empty buffer accepts an entry of any size
            self._lost += 1
            return
        self._entries.append(entry)
        self._size_bytes += size_bytes
        if not self._is_writing:
            self._is_writing = True
            self._loop.call_later(GATHER_S, self._write)

    def _write(self) -> None:
        if not self._entries:  # `stop` has written them, and the worker has shut down
            return
        self._submit_batch().add_done_callback(
            lambda done: self._loop.call_soon_threadsafe(self._written, done)
        )

    def _submit_batch(self) -> Future[tuple[int, str]]:
        entries, lost = self._entries, self._lost
        self._entries, self._size_bytes, self._lost = [], 0, 0
        return self._worker.submit(self._file.write, entries, lost)

    def _written(self, done: Future[tuple[int, str]]) -> None:
        missing, reason = done.result()
        self._lost += missing
        if missing and not self._is_failing:  # log only the first failure in a row
            self._log.error(_CANNOT_WRITE, error=reason)
        elif self._is_failing and not missing:
            end_condition(self._log, _CANNOT_WRITE)
        self._is_failing = bool(missing)
        self._is_writing = bool(self._entries)
        if self._is_writing:
            self._loop.call_later(GATHER_S, self._write)

    def read(
        self, wanted: AuditLogRequest, done: Callable[[AuditLogResponse | OSError], None]
    ) -> None:
        """Read a page of the log in the worker. Implements `api.console.audit_page.ReadBack`."""
        path = self._file.path
        if path == STDOUT:
            done(AuditLogResponse(place=STDOUT))
        elif self._readers == READERS_MAX:
            done(OSError("too many concurrent reads of the audit log; try again"))
        else:
            self._readers += 1
            self._worker.submit(read_back, path, wanted).add_done_callback(
                lambda read: self._loop.call_soon_threadsafe(self._read, read, done)
            )

    def _read(
        self, read: Future[AuditLogResponse], done: Callable[[AuditLogResponse | OSError], None]
    ) -> None:
        self._readers -= 1
        error = read.exception()
        assert error is None or isinstance(error, OSError), error
        done(error or read.result())

    def reopen(self) -> None:
        """Reopen the file by its path, after log rotation has moved the old file away."""
        self._worker.submit(self._file.reopen).add_done_callback(self._reopened)

    def _reopened(self, done: Future[None]) -> None:
        error = done.exception()
        if error is not None:
            self._log.error(_CANNOT_REOPEN, error=error)
        else:
            end_condition(self._log, _CANNOT_REOPEN)

    def stop(self) -> None:
        """Write the remaining entries and close the file. `note` must not be called afterwards."""
        if self._entries or self._lost:
            self._submit_batch()
        self._worker.submit(self._file.close)
        self._worker.shutdown(wait=True)
