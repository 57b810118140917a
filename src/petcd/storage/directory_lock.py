"""The lock that every writer of a data directory holds, from its first check to its last write.

Each function that writes a data directory takes a `DirectoryLock`, or a `datadir.DataDir`, which
contains one, instead of a path. The lock consists of kernel locks (flock), which are released
however the process exits, on:

    the data directory itself   exists before `member` does, and stays while `member` is renamed
    the WAL directory           two data directories could be given the same --wal-dir
    member/lock                 the only lock that petcd 0.3.0 or earlier takes; holds the PID

The lock on a directory excludes only processes on the same host if the file system is NFS, and some
network file systems cannot lock directories at all. There, `member/lock` still protects existing
data, and `datadir.new_member` publishes only what its own process has written.
"""

from __future__ import annotations

import errno
import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import Self

from petcd.storage.errors import DataDirLocked, DataDirUnusable, WalLocked
from petcd.storage.files import FILE_MODE, make_directory


class DirectoryLock:
    """Exclusive use of the data directory `path`, and of `wal_dir` unless that is "".

    Missing directories are created, and `close` removes them again if they are still empty.
    Raises DataDirLocked, WalLocked, DataDirUnusable.
    """

    __slots__ = ("_created", "_fds", "path", "wal_dir")

    def __init__(self, path: str, wal_dir: str = "") -> None:
        self.path = path
        self.wal_dir = wal_dir
        self._fds: list[int] = []
        self._created: list[str] = []
        try:
            if not self._create_and_lock(path):
                raise DataDirLocked(path, self._holder())
            # A WAL directory inside the data directory is created together with the WAL.
            if wal_dir and not _is_inside(wal_dir, path) and not self._create_and_lock(wal_dir):
                raise WalLocked(wal_dir)
        except BaseException as error:
            self.close()
            if isinstance(error, OSError):
                raise DataDirUnusable.from_os_error(path, error) from error
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Release all locks. Idempotent."""
        while self._created:
            with suppress(OSError):
                os.rmdir(self._created.pop())
        while self._fds:
            os.close(self._fds.pop())

    def lock_wal(self, path: str) -> None:
        """Also lock the existing WAL directory `path`. Idempotent. Raises WalLocked, OSError."""
        if not self._lock_directory(path):
            raise WalLocked(path)

    def lock_member(self) -> None:
        """Also lock the existing `member` directory. Idempotent. Raises DataDirLocked, OSError."""
        fd = self._lock(self._member_lock, os.O_RDWR | os.O_CREAT)
        if fd is None:
            raise DataDirLocked(self.path, self._holder())
        os.ftruncate(fd, 0)
        os.pwrite(fd, b"%d\n" % os.getpid(), 0)

    def release_moved(self, member_path: str) -> None:
        """Unlock the former `member` directory, which has been renamed to `member_path`."""
        for name in ("lock", "wal"):
            with suppress(FileNotFoundError):
                moved = os.stat(os.path.join(member_path, name))
                for fd in [fd for fd in self._fds if os.path.samestat(os.fstat(fd), moved)]:
                    self._fds.remove(fd)
                    os.close(fd)

    @property
    def _member_lock(self) -> str:
        return os.path.join(self.path, "member", "lock")

    def _holder(self) -> int:
        """Return the PID in `member/lock`, or 0."""
        with suppress(OSError, ValueError), open(self._member_lock, "rb") as file:
            return int(file.read(20))
        return 0

    def _create_and_lock(self, path: str) -> bool:
        missing = [each for each in (Path(path), *Path(path).parents) if not each.exists()]
        make_directory(path)
        is_locked = self._lock_directory(path)
        if is_locked:
            self._created += map(str, reversed(missing))
        return is_locked

    def _lock_directory(self, path: str) -> bool:
        try:
            return self._lock(path, os.O_RDONLY | os.O_DIRECTORY) is not None
        except OSError as error:
            if error.filename is None and error.errno in _CANNOT_LOCK:
                return True
            raise

    def _lock(self, path: str, flags: int) -> int | None:
        """Return a descriptor that holds the lock on `path`, or None if another one holds it."""
        fd = os.open(path, flags | os.O_CLOEXEC, FILE_MODE)
        try:
            for held in self._fds:
                if os.path.sameopenfile(held, fd):
                    return held
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # The previous holder may have removed or renamed `path` since it was opened here.
            if os.path.samestat(os.fstat(fd), os.stat(path)):
                self._fds.append(fd)
                return fd
        except (BlockingIOError, FileNotFoundError):
            pass
        finally:
            if fd not in self._fds:
                os.close(fd)
        return None


# How file systems report that they cannot lock a directory.
_CANNOT_LOCK = (errno.EBADF, errno.EINVAL, errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EISDIR)


def _is_inside(path: str, directory: str) -> bool:
    return Path(os.path.realpath(path)).is_relative_to(os.path.realpath(directory))
