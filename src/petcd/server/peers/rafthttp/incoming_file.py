"""Writes a received snapshot file atomically and durably.

The data is written to `tmp<random>.snap.db` in the snapshot directory. That file is then fsynced
and renamed to its final name, and the directory is fsynced.

The write is aborted before it can fill the disk, because a member exits if it has no space for its
WAL. A temporary file left by a crash has the suffix `.snap.db`, so the member finds and removes it
at its next start.

Every method may block, so callers run the methods on a worker thread. `discard` may be called while
another method is running.
"""

import os
import tempfile
import threading
import time
from pathlib import Path
from typing import BinaryIO

from petcd.storage.anchors import confirm
from petcd.storage.disk_space import DiskSpace, catch_up_copies
from petcd.storage.files import sync_directory
from petcd.storage.holes import can_punch_holes, overwrite_in_place
from petcd.storage.writeback import start_writeback

PREFIX, SUFFIX = "tmp", ".snap.db"
WRITEBACK_BYTES = 8 << 20


class IncomingFile:
    """A snapshot file that is being received."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._disk_space: DiskSpace | None = None
        self._lock = threading.Lock()
        self._file: BinaryIO | None = None
        self._path = ""
        self._ended = False
        self._size = self._written_back = self._copies = 0
        self.sync_s = 0.0
        """The duration of the file's fsync, in seconds."""

    def expect(self, size_bytes: int) -> None:
        """Check that the disk has space for a file of this size and for the database built from it.
        Raises OSError if not."""
        self._check_free_space(size_bytes)

    def write(self, data: bytes) -> None:
        """Append data, creating the file on the first call.

        Raises OSError if the write fails, or if the disk no longer has space for the database that
        will be built from the file.
        """
        with self._lock:
            file = self._open()
            file.write(data)
            self._size += len(data)
            if self._size - self._written_back >= WRITEBACK_BYTES:
                start_writeback(file.fileno())
                self._written_back = self._size
        self._check_free_space(self._size)

    def _check_free_space(self, size_bytes: int) -> None:
        if self._disk_space is None:
            self._disk_space = DiskSpace(str(self._directory))
            self._copies = catch_up_copies(has_holes=can_punch_holes(str(self._directory)))
        self._disk_space.demand(self._copies * size_bytes - self._size)

    def commit(self, name: str) -> Path:
        """Sync the file and rename it to `name`. If a file with that name exists, keep the existing
        file and delete the new file. Raises OSError."""
        path = self._directory / name
        with self._lock:
            file = self._open()
            file.flush()
            started_s = time.perf_counter()
            os.fsync(file.fileno())
            self.sync_s = time.perf_counter() - started_s
            file.close()
            if path.exists():
                os.unlink(self._path)
            else:
                os.rename(self._path, path)
                self._path = str(path)
                sync_directory(str(self._directory))
        return path

    def discard(self) -> None:
        """Delete the file, even if `commit` has already given it its final name. A missing file is
        not an error."""
        with self._lock:
            self._ended = True
            if self._file is not None:
                self._file.close()
                Path(self._path).unlink(missing_ok=True)

    def _open(self) -> BinaryIO:
        if self._ended:
            raise OSError("discarded")
        if self._file is None:
            directory = confirm(str(self._directory))
            descriptor, self._path = tempfile.mkstemp(SUFFIX, PREFIX, directory)
            self._file = os.fdopen(descriptor, "wb")
            overwrite_in_place(descriptor)  # A copy of pages becomes the database.
        return self._file
