"""Log file rotation, for `--enable-log-rotation`.

    etcd.log  --full-->  etcd-2026-01-02T03-04-05.123.log --compress--> .log.gz --too old--> deleted

File names, settings and defaults match etcd's, so petcd can reuse a log directory that etcd wrote,
and vice versa. Background threads compress and delete old files, one rotation at a time. The
process does not wait for these threads at exit; the next start finishes their work.
"""

import gzip
import os
import re
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Lock, Thread
from typing import Final

from petcd.server.config.log_flags import Rotation
from petcd.storage.ownership import copy_access

DAY_S: Final = 86_400
_PART: Final = ".part"
"""The suffix of a file whose compression is incomplete."""


class RotatedFile:
    """An unbuffered, self-rotating log file with the file methods that `Logger` uses."""

    def __init__(self, path: str, rotation: Rotation) -> None:
        """Open the file, creating its directory if needed, as etcd does. Raises OSError."""
        os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
        self._path = path
        self._rotation = rotation
        self._stem, self._ending = os.path.splitext(path)
        self._old_names = re.compile(
            re.escape(os.path.basename(self._stem))
            + r"-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}"
            + re.escape(self._ending)
            + r"(\.gz)?"
        )
        self._tidying: Thread | None = None
        self._lock = Lock()
        self._file = open(path, "ab", buffering=0)  # noqa: SIM115
        self._size = self._file.tell()
        self._is_torn = False
        self._begin_to_tidy()

    def write(self, line: str) -> None:
        """Append a line, first rotating the file if it is full. Raises OSError.

        If rotation fails, the line is appended to the current file.
        """
        data = line.encode("utf-8", "backslashreplace")
        with self._lock:
            if self._size and self._size + len(data) > self._rotation.bytes_max:
                with suppress(OSError):
                    self._rotate()
            if self._is_torn:
                data = b"\n" + data
            written = self._file.write(data)
            # If only part of the line was written, the next write starts with a newline, so that
            # the two lines are not joined.
            self._is_torn = written != len(data)
            self._size += written

    def flush(self) -> None:
        """Do nothing: writes are unbuffered."""

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def _rotate(self) -> None:
        full = self._file
        opener = _opener_like(os.fstat(full.fileno()))
        now = time.time()
        of_day = time.localtime(now) if self._rotation.local_time else time.gmtime(now)
        stamp = f"{time.strftime('%Y-%m-%dT%H-%M-%S', of_day)}.{int(now * 1000) % 1000:03d}"
        with suppress(FileNotFoundError):
            os.rename(self._path, f"{self._stem}-{stamp}{self._ending}")
        self._file = open(self._path, "ab", buffering=0, opener=opener)  # noqa: SIM115
        full.close()
        self._size = 0
        self._begin_to_tidy()

    def _begin_to_tidy(self) -> None:
        thread = Thread(
            target=self._tidy_after, args=(self._tidying,), name="log rotation", daemon=True
        )
        # If no thread can be started, the old files are compressed and deleted after the next
        # rotation instead.
        with suppress(RuntimeError):
            thread.start()
            self._tidying = thread

    def _tidy_after(self, other: Thread | None) -> None:
        if other is not None:
            other.join()
        with suppress(OSError):
            self._tidy()

    def _tidy(self) -> None:
        """Delete rotated files beyond the count or age limit, and compress the rest."""
        folder = os.path.dirname(self._path) or "."
        names = sorted(filter(self._old_names.fullmatch, os.listdir(folder)), reverse=True)
        kept = self._rotation.backups_max or len(names)
        oldest = time.time() - self._rotation.days_max * DAY_S
        for place, name in enumerate(names):
            path = os.path.join(folder, name)
            with suppress(OSError):  # for example a full disk; the next rotation retries
                is_old = self._rotation.days_max and os.path.getmtime(path) < oldest
                if place >= kept or is_old:
                    os.unlink(path)
                    os.unlink(path + _PART)  # left over if the process exited mid-compression
                elif self._rotation.compress and not name.endswith(".gz"):
                    _compress(path)


def _compress(path: str) -> None:
    """Replace `path` with a gzip file. On OSError, the original file is left unchanged."""
    part = path + _PART
    try:
        with (
            open(path, "rb") as whole,
            open(part, "wb", opener=_opener_like(os.stat(path))) as file,
            gzip.open(file, "wb") as packed,
        ):
            shutil.copyfileobj(whole, packed)
        shutil.copystat(path, part)
        os.replace(part, f"{path}.gz")
    except OSError:
        with suppress(OSError):
            os.unlink(part)
        raise
    os.unlink(path)


def _opener_like(other: os.stat_result) -> Callable[[str, int], int]:
    """Return an opener for `open` that gives a new file the owner and mode of `other`."""

    def opener(path: str, flags: int) -> int:
        fd = os.open(path, flags, 0o600)
        with suppress(OSError):
            copy_access(path, other)
        return fd

    return opener
