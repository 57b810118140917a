"""The data directory: its layout, its lock, and the refusal of everything that is not ours.

::

    default.etcd/                       0700
      member/                           made first; its presence says that the directory is in use
        lock                            flock-ed while a process uses the directory; holds its pid
        format                          the number of the format; see ``data_format``
        snap/db                         the backend (LMDB)
        wal/                            the write-ahead log, unless it was moved elsewhere

The lock is the kernel's (flock), so it ends with the process however that ends; the file stays. A
WAL that lies elsewhere is locked by itself: members could be given the same one.
A directory without ``member`` is taken over only when it is empty, apart from what file systems
and operators put there: names with a leading dot, ``lost+found``, etcd's ``fixtures`` and
``proxy``.  A directory of etcd itself is told by its database's format and refused.

It does not do: opening the log or the backend, migrating.

Source: etcd's layout.
"""

from __future__ import annotations

import errno
import fcntl
import os
from contextlib import suppress
from typing import Final

from petcd.storage.data_format import check_format, write_format
from petcd.storage.errors import (
    DataDirError,
    DataDirForeign,
    DataDirLocked,
    DataDirUnusable,
    Unfinished,
    WalLocked,
)
from petcd.storage.files import DIRECTORY_MODE, FILE_MODE, sync_directory

UNFINISHED: Final = ".member.part"
"""What `member` is called until a restore, backup or take-over has made all of it."""
_HARMLESS: Final = frozenset(("lost+found", "fixtures", "proxy"))
# The four bytes at offset 16 of a bbolt file's first page.
_BOLT_MAGIC: Final = 0xED0CDAED.to_bytes(4, "little")
_BOLT_MAGIC_AT: Final = 16


class DataDir:
    """An open, locked data directory.  `wal_dir` "" keeps the log inside it.  `strays` are files
    that lay there before its first use, and stay.

    Raises DataDirLocked, LogLocked, DataDirForeign, DataDirNewer, Unfinished, DataDirUnusable.
    """

    __slots__ = ("_lock_fd", "_wal_fd", "path", "strays", "wal_path")

    def __init__(self, *, path: str, wal_dir: str = "") -> None:
        self.path = path
        self.strays: list[str] = []
        self.wal_path = wal_dir or os.path.join(path, "member", "wal")
        self._lock_fd = self._wal_fd = -1
        try:
            make_directory(path)
            check_data(path)
            member = os.path.join(path, "member")
            if os.path.isdir(member):
                self._lock()
            else:
                self.strays = _check_unused(path)
                make_directory(member)
                self._lock()
                write_format(member)
            make_directory(os.path.join(path, "member", "snap"))
            make_directory(os.path.dirname(self.wal_path) or ".")
            self._sync_names()
            if os.path.isdir(self.wal_path):
                self.lock_wal()
        except OSError as error:
            self.close()
            raise DataDirUnusable(path, _text(error)) from error
        except DataDirError:
            self.close()
            raise

    @property
    def db_path(self) -> str:
        """The backend's file."""
        return os.path.join(self.path, "member", "snap", "db")

    @property
    def snap_path(self) -> str:
        """The directory of snapshots and of the backend's file."""
        return os.path.join(self.path, "member", "snap")

    def close(self) -> None:
        """Let the locks go; a second call does nothing."""
        for fd in (self._wal_fd, self._lock_fd):
            if fd >= 0:
                os.close(fd)
        self._wal_fd = self._lock_fd = -1

    def lock_wal(self) -> None:
        """Keep others off the WAL's directory; to be repeated when the WAL was made only now, which
        may have replaced an empty one.  Raises LogLocked.
        """
        before = self._wal_fd
        self._wal_fd = os.open(self.wal_path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        if before >= 0:
            os.close(before)
        try:
            fcntl.flock(self._wal_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise WalLocked(self.wal_path) from None
        except OSError:  # no directory can be locked on some network file systems
            return

    def _sync_names(self) -> None:
        """Sync the names once more: a process killed while it made them may not have."""
        for directory in (self.path, os.path.join(self.path, "member"), self.snap_path):
            sync_directory(directory)
        with suppress(PermissionError):  # it need not be ours
            sync_directory(os.path.dirname(self.path.rstrip("/")))

    def _lock(self) -> None:
        path = os.path.join(self.path, "member", "lock")
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.pread(fd, 20, 0).strip()
            os.close(fd)
            raise DataDirLocked(self.path, int(holder) if holder.isdigit() else 0) from None
        except OSError:
            os.close(fd)
            raise
        self._lock_fd = fd
        os.ftruncate(fd, 0)
        os.pwrite(fd, b"%d\n" % os.getpid(), 0)


def make_directory(path: str) -> None:
    """Make a directory, 0700, and those above it, and sync their names."""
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


def _check_unused(path: str) -> list[str]:
    """The files in a directory that no member has used.  Other directories may be data of somebody
    else: raises DataDirForeign, Unfinished."""
    strays = []
    for name in sorted(os.listdir(path)):
        if name == UNFINISHED:
            raise Unfinished(path)
        if name in _HARMLESS or name.startswith("."):
            continue
        if os.path.isdir(os.path.join(path, name)):
            raise DataDirForeign(
                path, name, "set --data-dir to an empty directory or one created by petcd"
            )
        strays.append(name)
    return strays


def check_data(path: str) -> None:
    """Raise DataDirNewer for the data directory of a later petcd, DataDirForeign for that of an
    etcd server; also DataDirUnusable, OSError.  Nothing is changed."""
    check_format(path)
    if is_etcds(os.path.join(path, "member")):
        raise DataDirForeign(
            path,
            "member/snap/db",
            "this is the database of an etcd server; start with `etcd --take-over` to convert it, "
            f"or preview the conversion with `etcdutl take-over --dry-run {path}`",
        )


def is_etcds(member: str) -> bool:
    """Whether the directory `member` has the database of an etcd server.  Raises OSError."""
    try:
        with open(os.path.join(member, "snap", "db"), "rb") as file:
            head = file.read(_BOLT_MAGIC_AT + len(_BOLT_MAGIC))
    except (FileNotFoundError, NotADirectoryError):
        return False
    return head[_BOLT_MAGIC_AT:] == _BOLT_MAGIC


def _text(error: OSError) -> str:
    where = f"{error.filename}: " if error.filename else ""
    return where + (error.strerror or str(error))
