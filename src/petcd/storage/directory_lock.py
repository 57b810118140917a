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

The lock also anchors these directories, `member` and `member/snap`. All paths that it hands out
lead into the directories that it has locked, even if others appear in their place (`anchors`).
"""

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

from petcd.base.file_systems import is_open_as
from petcd.storage.anchors import Anchor, Held, show_real_paths
from petcd.storage.errors import DataDirLocked, DataDirUnusable, DirectoryLost, WalLocked
from petcd.storage.files import FILE_MODE, make_directory
from petcd.storage.service_links import check_tree


class DirectoryLock:
    """Exclusive use of the data directory `path`, and of `wal_dir` unless that is "".

    Missing directories are created, and `close` removes them again if they are still empty.
    Raises DataDirLocked, WalLocked, DataDirUnusable.
    """

    __slots__ = ("_anchors", "_created", "_member_fd", "_name", "_wal_name")

    def __init__(self, path: str, wal_dir: str = "") -> None:
        self._name = path.rstrip("/") or path
        self._wal_name = wal_dir.rstrip("/") or wal_dir
        self._anchors: dict[str, Anchor] = {}  # by the path that users know
        self._member_fd = -1
        self._created: list[tuple[Held, list[Path]]] = []
        try:
            check_tree(path, wal_dir)
            if not self._create_and_lock(self._name):
                raise DataDirLocked(path, self._holder())
            if wal_dir and (inside := _relative(wal_dir, path)):
                # A WAL directory inside the data directory is created together with the WAL.
                self._wal_name = os.path.join(self._name, inside)
            elif wal_dir and not self._create_and_lock(self._wal_name):
                raise WalLocked(wal_dir)
        except BaseException as error:
            self.close()
            if isinstance(error, OSError):
                raise DataDirUnusable.from_os_error(path, error) from error
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if error is not None:
            show_real_paths(error)
        self.close()

    @property
    def path(self) -> str:
        """The anchored path of the data directory."""
        return self._anchored(self._name)

    @property
    def wal_dir(self) -> str:
        """The anchored path of the separate WAL directory, or "" if there is none."""
        return self._wal_name and self._anchored(self._wal_name)

    def path_of(self, relative: str) -> str:
        """Return the anchored path of a file or directory in the data directory."""
        return self._anchored(os.path.join(self._name, relative))

    def held(self) -> list[Held]:
        """Return the anchored directories, outermost first. Callable from any thread."""
        return [anchor.held for anchor in self._anchors.copy().values()]

    def check(self) -> None:
        """Raise DirectoryLost unless every anchored directory is still in its place. Blocks."""
        for held in self.held():
            if why := held.why_lost():
                raise DirectoryLost(held.path, why)

    def close(self) -> None:
        """Release all locks. Idempotent."""
        while self._created:
            held, directories = self._created.pop()
            # Only a name can be removed, so this needs a check. `rmdir` never deletes a file.
            with suppress(OSError):
                for directory in () if held.why_lost() else directories:
                    os.rmdir(directory)
        self._unlock_member()
        while self._anchors:
            self._anchors.popitem()[1].close()

    def anchor(self, relative: str) -> None:
        """Also anchor an existing directory in the data directory. Idempotent. Raises OSError."""
        self._anchor(os.path.join(self._name, relative))

    def lock_wal(self, name: str = "") -> str:
        """Also lock the existing WAL directory, and return its anchored path. Idempotent.

        `name` is needed only for a WAL directory that the constructor was not given.
        Raises WalLocked, OSError.
        """
        name = name or self._wal_name or os.path.join(self._name, "member/wal")
        if not self._lock_directory(name):
            raise WalLocked(name)
        return self._anchored(name)

    def lock_member(self) -> None:
        """Also lock the existing `member` directory. Idempotent. Raises DataDirLocked, OSError."""
        self.anchor("member")
        if self._member_fd < 0:
            path = self.path_of("member/lock")
            flags = os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
            self._member_fd = os.open(path, flags, FILE_MODE)
            if not _lock(self._member_fd, path):
                self._unlock_member()
                raise DataDirLocked(self._name, self._holder())
        with suppress(OSError):  # Only messages name the PID, and a full disk may refuse it.
            os.ftruncate(self._member_fd, 0)
            os.pwrite(self._member_fd, b"%d\n" % os.getpid(), 0)

    @contextmanager
    def releasing_member(self) -> Iterator[str]:
        """Yield the path by which the block renames or removes `member`, and then unlock `member`.

        Raises DirectoryLost.
        """
        self.check()
        member = os.path.join(self._name, "member/")
        names = [name for name in self._anchors if f"{name}/".startswith(member)]
        released = [self._anchors.pop(name) for name in names]
        try:
            yield self.path_of("member")
        finally:
            self._unlock_member()
            for anchor in released:
                anchor.close()

    def _unlock_member(self) -> None:
        fd, self._member_fd = self._member_fd, -1
        if fd >= 0:
            os.close(fd)

    def _holder(self) -> int:
        """Return the PID in `member/lock`, or 0."""
        with suppress(OSError, ValueError), open(self.path_of("member/lock"), "rb") as file:
            return int(file.read(20))
        return 0

    def _anchored(self, name: str) -> str:
        """Return the path of `name` through the nearest anchor, or `name` if there is none."""
        if (anchor := self._anchors.get(name)) is not None:
            return anchor.path
        parent, last = os.path.split(name)
        return os.path.join(self._anchored(parent), last) if parent and last else name

    def _anchor(self, name: str) -> Anchor:
        if name not in self._anchors:
            self._anchors[name] = Anchor(self._anchored(name), name)
        return self._anchors[name]

    def _create_and_lock(self, name: str) -> bool:
        missing = [each for each in (Path(name), *Path(name).parents) if not each.exists()]
        make_directory(name)
        is_locked = self._lock_directory(name)
        if is_locked and missing:
            self._created.append((self._anchors[name].held, [each.absolute() for each in missing]))
        return is_locked

    def _lock_directory(self, name: str) -> bool:
        path, others = self._anchored(name), self.held()
        anchor = self._anchor(name)
        if any(os.path.samestat(anchor.held.status, other.status) for other in others):
            return True
        try:
            if _lock(anchor.fd, path):
                return True
        except OSError as error:
            if error.filename is None and error.errno in _CANNOT_LOCK:
                return True
            raise
        self._anchors.pop(name).close()
        return False


# How file systems report that they cannot lock a directory.
_CANNOT_LOCK = (errno.EBADF, errno.EINVAL, errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EISDIR)


def _lock(fd: int, path: str) -> bool:
    """Lock `fd`, which was opened as `path`. Return False if another descriptor holds the lock."""
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        # The previous holder may have removed or renamed `path` since it was opened here.
        return is_open_as(fd, os.stat(path))
    except BlockingIOError, FileNotFoundError:
        return False


def _relative(path: str, directory: str) -> str:
    """Return `path` relative to `directory`, or "" if `path` is not inside `directory`."""
    inner, outer = Path(os.path.realpath(path)), os.path.realpath(directory)
    return str(inner.relative_to(outer)) if inner.is_relative_to(outer) else ""
