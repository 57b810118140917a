"""Writes a file under the name `PATH.part`, and renames it once it is complete and synced.

The temporary name is fixed, as in etcd, so the next attempt reuses what a killed process left. Two
writers of one path would mix their bytes, so a writer locks the temporary file before it truncates,
renames or removes that file.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from typing import Self

from petcd.base.file_systems import lock_if_supported, sync_directory, sync_file


class OutputFile:
    """The new contents of `path`, which the caller writes to `file`. The mode is 0600.

    Use it as a context manager: leaving the block discards the contents unless `publish` was
    called. Raises OSError, with EBUSY if `path` already has a writer.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._is_published = False
        self.part = path + ".part"
        self.file = open(self.part, "w+b", opener=_open_locked)  # noqa: SIM115

    def publish(self, *, replace: bool = True) -> None:
        """Durably rename the file. Raises OSError, without `replace` also if the path exists."""
        self.file.flush()
        sync_file(self.file.fileno())
        if not replace and os.path.lexists(self._path):
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), self._path)
        os.replace(self.part, self._path)
        self._is_published = True
        sync_directory(os.path.dirname(self._path))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self.file, suppress(FileNotFoundError):  # Closing fails if the disk is full.
            if not self._is_published:
                os.unlink(self.part)


def _open_locked(path: str, flags: int) -> int:
    fd = os.open(path, flags & ~os.O_TRUNC, 0o600)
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
        return os.path.samestat(os.fstat(fd), os.stat(path))
    except (BlockingIOError, FileNotFoundError):
        return False
