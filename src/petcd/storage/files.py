"""The file system interface of the WAL, and its implementation on the real disk.

Tests implement the same protocols with a simulated disk that loses unsynced data. Errors are plain
``OSError``, which the callers interpret.

Implementations must provide these guarantees:

* After ``File.write``, all bytes are in the page cache but not necessarily on disk. After
  ``File.sync``, all earlier writes to the file and the file's length are durable.
* A create, rename or remove is durable after ``sync_dir`` of its directory.

There is no locking (``directory_lock`` does that) and no streaming read, since segments are
read whole.
"""

import contextlib
import errno
import fcntl
import os
import shutil
import sys
from typing import Final, Protocol

from petcd.base.file_systems import sync_directory as sync_directory
from petcd.base.file_systems import sync_file
from petcd.base.output_file import OutputFile
from petcd.storage.anchors import Held, confirm
from petcd.storage.holes import overwrite_in_place
from petcd.storage.ownership import copy_access

FILE_MODE: Final = 0o600
DIRECTORY_MODE: Final = 0o700
# Byte ranges are aligned to this size before they are evicted from the page cache. It must be at
# least the system's page size.
PAGE_BYTES: Final = 1 << 16


class File(Protocol):
    """An open WAL file. Offsets and sizes are in bytes."""

    def write(self, offset: int, data: bytes) -> None:
        """Write all of `data` at `offset`, extending the file if necessary."""

    def sync(self) -> None:
        """Block until all earlier writes are durable."""

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes, without syncing."""

    def reread(self, start: int, end: int) -> bytes:
        """Read the bytes from `start` to `end`, bypassing the page cache. Call after ``sync``.

        A normal read would not prove that the data is on disk: data that an earlier sync failed to
        write can remain in the cache, where it looks valid. On systems that cannot bypass the
        cache, this method returns the cached data.
        """

    def close(self) -> None:
        """Close the file. Idempotent."""


class Files(Protocol):
    """File system operations on paths."""

    def create(self, path: str) -> File:
        """Create an empty file, replacing any existing one, and open it for writing."""

    def open(self, path: str) -> File:
        """Open an existing file for writing."""

    def read(self, path: str) -> bytes:
        """Return the contents of a file."""

    def names(self, directory: str) -> list[str]:
        """Return the sorted names in a directory, or an empty list if it does not exist."""

    def make_directory(self, path: str) -> None:
        """Create a directory with mode 0700, unless it exists."""

    def free_bytes(self, directory: str) -> int:
        """Return the free space on the directory's disk."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file or directory, atomically replacing any file named `new`."""

    def remove(self, path: str) -> None:
        """Remove a file, or a directory recursively. A missing path is not an error."""

    def sync_dir(self, path: str) -> None:
        """Block until the directory's entries are durable."""


class OsFile:
    """A `File` on the real disk."""

    __slots__ = ("_fd", "path")

    def __init__(self, path: str, fd: int) -> None:
        self.path = path
        self._fd = fd

    def hold(self, path: str) -> Held:
        """Return the `Held` for this file, which is at `path` now. It is valid until `close`.

        A renamed file must be synced, because it is reopened under its new name.
        """
        if path != self.path:
            self.close()
            self.path, self._fd = path, os.open(confirm(path), os.O_RDWR | os.O_CLOEXEC)
        return Held(path, self._fd)

    def write(self, offset: int, data: bytes) -> None:
        """Write all of `data`, continuing after short writes caused by a full disk or a signal."""
        written = os.pwrite(self._fd, data, offset)
        while written < len(data):
            rest = memoryview(data)[written:]
            written += os.pwrite(self._fd, rest, offset + written)

    def sync(self) -> None:
        """Sync the data and the file length, but not the timestamps (fdatasync)."""
        sync_data(self._fd)

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes."""
        os.ftruncate(self._fd, size)

    def reread(self, start: int, end: int) -> bytes:
        """Read the bytes from `start` to `end`.

        On Linux, the pages that contain these bytes are first evicted from the page cache, so that
        the data comes from the disk.
        """
        if sys.platform == "linux":
            first = start - start % PAGE_BYTES
            os.posix_fadvise(self._fd, first, end + PAGE_BYTES - first, os.POSIX_FADV_DONTNEED)
        return os.pread(self._fd, end - start, start)

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            os.close(fd)


class OsFiles:
    """`Files` on the real disk."""

    __slots__ = ()

    def create(self, path: str) -> OsFile:
        """Create or truncate a file, with mode 0600. Overwriting its bytes will need no space."""
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        fd = os.open(confirm(path), flags, FILE_MODE)
        overwrite_in_place(fd)
        return OsFile(path, fd)

    def open(self, path: str) -> OsFile:
        """Open an existing file for reading and writing."""
        return OsFile(path, os.open(confirm(path), os.O_RDWR | os.O_CLOEXEC))

    def read(self, path: str) -> bytes:
        """Return the contents of a file."""
        with open(path, "rb") as file:
            return file.read()

    def names(self, directory: str) -> list[str]:
        """Return the sorted names in a directory, or an empty list if it does not exist."""
        try:
            return sorted(os.listdir(directory))
        except FileNotFoundError:
            return []

    def make_directory(self, path: str) -> None:
        """Create a directory with mode 0700, unless it exists. The parent must exist."""
        try:
            os.mkdir(path, DIRECTORY_MODE)
        except FileExistsError:
            if not os.path.isdir(path):
                raise

    def free_bytes(self, directory: str) -> int:
        """Return the disk space available to unprivileged users."""
        disk = os.statvfs(directory)
        return disk.f_bavail * disk.f_frsize

    def rename(self, old: str, new: str) -> None:
        """Rename a file or directory with rename(2)."""
        os.rename(old, confirm(new))

    def remove(self, path: str) -> None:
        """Remove a file, or a directory recursively."""
        if os.path.isdir(confirm(path)) and not os.path.islink(path):
            shutil.rmtree(path)
            return
        try:
            os.unlink(path)
        except FileNotFoundError:
            pass

    def sync_dir(self, path: str) -> None:
        """Sync the directory's entries with fsync."""
        sync_directory(path, is_required=True)


class UnsyncedFile(OsFile):
    """A file that is never synced, for test environments where a power loss does not matter."""

    __slots__ = ()

    def sync(self) -> None:
        """Do nothing. The OS writes the data back eventually."""


class UnsyncedFiles(OsFiles):
    """`Files` for `--unsafe-no-fsync`: data survives a killed process, but not a power loss."""

    __slots__ = ()

    def create(self, path: str) -> OsFile:
        """Create or truncate a file that is never synced."""
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        return UnsyncedFile(path, os.open(confirm(path), flags, FILE_MODE))

    def open(self, path: str) -> OsFile:
        """Open an existing file that is never synced."""
        return UnsyncedFile(path, os.open(confirm(path), os.O_RDWR | os.O_CLOEXEC))

    def sync_dir(self, path: str) -> None:
        """Do nothing. The OS writes the directory back eventually."""


def replace_file(path: str, data: bytes) -> None:
    """Write a file atomically and durably. Raises OSError.

    A new file gets mode 0600. A replaced file keeps its owner and mode, because other users or
    their services may need to read it.
    """
    with OutputFile(confirm(path)) as output:
        output.file.write(data)
        with contextlib.suppress(FileNotFoundError):
            copy_access(output.part, os.stat(path))
        output.publish()


def make_directory(path: str) -> None:
    """Create a directory and its parents with mode 0700, and sync the new directory entries."""
    if os.path.isdir(path):
        return
    if os.path.exists(path):
        raise NotADirectoryError(errno.ENOTDIR, "it is a file, not a directory", path)
    parent = os.path.dirname(path.rstrip("/")) or "."
    make_directory(parent)
    try:
        os.mkdir(path, DIRECTORY_MODE)
    except FileExistsError:
        if not os.path.isdir(path):
            raise
    sync_directory(parent)


sync_data = sync_file if hasattr(fcntl, "F_FULLFSYNC") else os.fdatasync
