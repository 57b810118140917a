"""The data directory: its layout, its lock, and the checks that reject foreign data.

::

    default.etcd/                       0700
      member/                           created first; its presence marks the directory as used
        lock                            flock-ed by the process using the directory; holds its PID
        format                          the format number (``data_format``)
        snap/db                         the backend (LMDB)
        wal/                            the WAL, unless --wal-dir is set

The lock is a kernel lock (flock), so it is released however the process exits. The lock file
remains. The WAL directory has its own lock, because two members could be given the same --wal-dir.

A directory without ``member`` is accepted only if it has no subdirectories other than those that
file systems and operators commonly create: names with a leading dot, ``lost+found``, and etcd's
``fixtures`` and ``proxy``. An etcd data directory is recognized by its database format and
rejected.

This module does not open the WAL or the backend, and does not migrate data.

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
"""The temporary name of the `member` directory during a restore, backup or `--take-over`."""
RECOVERING: Final = ".recover"
"""The directory in which `petcd recover` prepares the new `member` directory."""
OLD_PREFIX: Final = "member.old-"
"""The start of the name of each directory with data that a member has set aside (`old_data`)."""
_IGNORED_NAMES: Final = frozenset(("lost+found", "fixtures", "proxy"))
# The magic number that identifies a bbolt file, and its offset in the file.
_BOLT_MAGIC: Final = 0xED0CDAED.to_bytes(4, "little")
_BOLT_MAGIC_AT: Final = 16


class DataDir:
    """An open, locked data directory.

    If `wal_dir` is "", the WAL is inside the data directory. `strays` lists unrelated files that
    were in the data directory before a member first used it. These files are left in place.

    Raises DataDirLocked, WalLocked, DataDirForeign, DataDirNewer, Unfinished, DataDirUnusable.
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
    def member_path(self) -> str:
        """The directory that contains the format file."""
        return os.path.join(self.path, "member")

    @property
    def db_path(self) -> str:
        """The path of the database file."""
        return os.path.join(self.path, "member", "snap", "db")

    @property
    def snap_path(self) -> str:
        """The directory that contains the database and snapshot files."""
        return os.path.join(self.path, "member", "snap")

    def close(self) -> None:
        """Release the locks. Idempotent."""
        for fd in (self._wal_fd, self._lock_fd):
            if fd >= 0:
                os.close(fd)
        self._wal_fd = self._lock_fd = -1

    def lock_wal(self) -> None:
        """Lock the WAL directory. Raises WalLocked.

        Call this again after creating the WAL, because the WAL directory may have been created or
        replaced since the earlier call.
        """
        before = self._wal_fd
        self._wal_fd = os.open(self.wal_path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        if before >= 0:
            os.close(before)
        try:
            fcntl.flock(self._wal_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise WalLocked(self.wal_path) from None
        except OSError:  # Some network file systems cannot lock directories.
            return

    def _sync_names(self) -> None:
        """Sync the directories, in case the process that created them was killed before syncing."""
        for directory in (self.path, os.path.join(self.path, "member"), self.snap_path):
            sync_directory(directory)
        with suppress(PermissionError):  # The parent directory may belong to another user.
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


def _check_unused(path: str) -> list[str]:
    """Return the stray files in a directory that no member has used yet.

    Raises DataDirForeign for a subdirectory, which may be another application's data, and
    Unfinished for the leftovers of an interrupted command.
    """
    strays = []
    for name in sorted(os.listdir(path)):
        if name == UNFINISHED:
            raise Unfinished(path)
        if name == RECOVERING:
            raise DataDirUnusable(path, "`petcd recover` was interrupted; run that command again")
        if name in _IGNORED_NAMES or name.startswith((".", OLD_PREFIX)):
            continue
        if os.path.isdir(os.path.join(path, name)):
            raise DataDirForeign(
                path, name, "set --data-dir to an empty directory or one created by petcd"
            )
        strays.append(name)
    return strays


def check_data(path: str) -> None:
    """Check, without modifying anything, that this version can use the data directory.

    Raises DataDirNewer for a newer petcd's data and DataDirForeign for etcd's data. Also raises
    DataDirUnusable, OSError.
    """
    check_format(path)
    if has_etcd_database(os.path.join(path, "member")):
        raise DataDirForeign(
            path,
            "member/snap/db",
            "this is the database of an etcd server; start with `etcd --take-over` to convert it, "
            f"or preview the conversion with `etcdutl take-over --dry-run {path}`",
        )


def has_etcd_database(member: str) -> bool:
    """Return whether the directory `member` contains an etcd database. Raises OSError."""
    try:
        with open(os.path.join(member, "snap", "db"), "rb") as file:
            head = file.read(_BOLT_MAGIC_AT + len(_BOLT_MAGIC))
    except (FileNotFoundError, NotADirectoryError):
        return False
    return head[_BOLT_MAGIC_AT:] == _BOLT_MAGIC


def _text(error: OSError) -> str:
    where = f"{error.filename}: " if error.filename else ""
    return where + (error.strerror or str(error))
