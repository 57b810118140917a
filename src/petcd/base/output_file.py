"""Writes a file under a temporary name, and renames it once it is complete and synced."""

import errno
import os
from contextlib import suppress
from enum import Enum, auto
from typing import BinaryIO, Self

from petcd.base.file_systems import is_open_as, lock_if_supported, sync_directory, sync_file


class Staging(Enum):
    """Where the contents are until they are published."""

    FIXED = auto()
    """In `PATH.part`, as in etcd, so the next attempt reuses what a killed process left. Two
    writers would mix their bytes, so a writer locks that file before it changes or removes it."""
    UNIQUE = auto()
    """In a hidden file with a random name, so that no existing file is touched."""
    NONE = auto()
    """In the path itself, which is a pipe or a device."""


class OutputFile:
    """The new contents of `path`, which the caller writes to `file`. The mode is 0600.

    Use it as a context manager: leaving the block discards the contents unless `publish` was
    called. Raises OSError: EBUSY if `PATH.part` already has a writer, and EEXIST if `path` would be
    replaced without `replace`.
    """

    def __init__(
        self,
        path: str,
        staging: Staging = Staging.FIXED,
        *,
        replace: bool = True,
        buffer_bytes: int = -1,
    ) -> None:
        self._path, self._staging, self._replace = path, staging, replace
        self._is_staged = staging is not Staging.NONE
        self.file: BinaryIO
        if staging is Staging.NONE:
            self.part = path
            self.file = open(path, "wb", buffer_bytes, opener=_open_private)  # noqa: SIM115
            return
        self._reject_existing()
        if staging is Staging.FIXED:
            self.part = path + ".part"
            self.file = open(self.part, "w+b", buffer_bytes, opener=_open_locked)  # noqa: SIM115
        else:
            directory, name = os.path.split(path)
            self.part = os.path.join(directory, f".{name}.{os.urandom(4).hex()}.part")
            self.file = open(self.part, "xb", buffer_bytes, opener=_open_private)  # noqa: SIM115

    def publish(self) -> None:
        """Durably rename the file. Raises OSError, without `replace` also if the path exists."""
        self.file.flush()
        if not self._is_staged:
            return
        sync_file(self.file.fileno())
        if self._replace or not self._link():
            self._reject_existing()
            os.replace(self.part, self._path)
            self._is_staged = False
        sync_directory(os.path.dirname(self._path))

    def _link(self) -> bool:
        """Try to publish with a hard link, which, unlike a rename, never overwrites a file."""
        # After a crash, the next writer of a linked `PATH.part` would truncate the published file.
        if self._staging is Staging.UNIQUE:
            with suppress(OSError):
                os.link(self.part, self._path)
                return True
        return False

    def _reject_existing(self) -> None:
        if not self._replace and os.path.lexists(self._path):
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), self._path)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self.file, suppress(FileNotFoundError):  # Closing fails if the disk is full.
            if self._is_staged:
                os.unlink(self.part)


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _open_locked(path: str, flags: int) -> int:
    # Another user of the directory can predict this name. Windows has no O_NOFOLLOW.
    fd = _open_private(path, flags & ~os.O_TRUNC | getattr(os, "O_NOFOLLOW", 0))
    try:
        if not _lock(fd, path):
            raise OSError(errno.EBUSY, "another command is writing this file; wait for it", path)
        if os.fstat(fd).st_size:
            os.ftruncate(fd, 0)
    except BaseException:
        os.close(fd)
        raise
    return fd


def _lock(fd: int, path: str) -> bool:
    try:
        lock_if_supported(fd)
        # The previous writer may have published or removed the file since it was opened here.
        return is_open_as(fd, os.stat(path))
    except BlockingIOError, FileNotFoundError:
        return False
