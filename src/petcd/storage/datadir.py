"""The data directory: its layout, and the checks that reject foreign data.

::

    default.etcd/                       0700
      member/                           created first; its presence marks the directory as used
        lock                            see ``directory_lock``
        format                          the format number (``data_format``)
        wal-dir                         where the WAL is, if --wal-dir is set (``offline.hints``)
        snap/db                         the backend (LMDB)
        wal/                            the WAL, unless --wal-dir is set

A directory without ``member`` is accepted only if it has no subdirectories other than those that
file systems and operators commonly create: names with a leading dot, ``lost+found``, and etcd's
``fixtures`` and ``proxy``. An etcd data directory is recognized by its database format and
rejected.

This module does not open the WAL or the backend, and does not migrate data.

Source: etcd's layout.
"""

import os
import shutil
import stat
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Final

from petcd.storage.data_format import check_format, write_format
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import (
    DataDirError,
    DataDirForeign,
    DataDirUnusable,
    NoMemberData,
    Unfinished,
)
from petcd.storage.files import OsFiles, make_directory, sync_directory

UNFINISHED: Final = ".member.part"
"""The start of the name of a `member` directory that is still being written."""
RECOVERING: Final = ".recover"
"""The directory in which `petcd recover` prepares the new `member` directory."""
INSTALLED: Final = ".installed"
"""The file in which `petcd install` records whose data the directory holds."""
RETIRED_URLS: Final = "retired-peer-urls"
"""The file next to an installed member's settings that lists the former members' peer URLs."""
BEFORE_RECOVERY: Final = "member.before-recover-"
"""The start of the name of the original data that `petcd recover` keeps."""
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

    A caller that already holds the directory's lock passes only `lock`, and releases it itself.
    All paths of a `DataDir` are anchored (`anchors`).

    Raises DataDirLocked, WalLocked, DataDirForeign, DataDirNewer, Unfinished, DataDirUnusable.
    """

    __slots__ = ("_owns_lock", "lock", "strays")

    def __init__(
        self, *, path: str = "", wal_dir: str = "", lock: DirectoryLock | None = None
    ) -> None:
        self.strays: list[str] = []
        self._owns_lock = lock is None
        self.lock = lock or DirectoryLock(path, wal_dir)
        path = self.path
        try:
            check_data(path)
            if os.path.isdir(self.member_path):
                self.lock.lock_member()
            else:
                self.strays = _check_unused(path)
                make_directory(self.member_path)
                self.lock.lock_member()
                write_format(self.member_path)
            make_directory(self.snap_path)
            self.lock.anchor("member/snap")
            make_directory(os.path.dirname(self.wal_path) or ".")
            self._sync_names()
            if os.path.isdir(self.wal_path):
                self.lock_wal()
        except OSError as error:
            self.close()
            raise DataDirUnusable.from_os_error(path, error) from error
        except DataDirError:
            self.close()
            raise

    @property
    def path(self) -> str:
        """The data directory itself."""
        return self.lock.path

    @property
    def wal_path(self) -> str:
        """The directory that contains the WAL segments. It may not exist before `lock_wal`."""
        return self.lock.wal_dir or self.lock.path_of("member/wal")

    @property
    def member_path(self) -> str:
        """The directory that contains the format file."""
        return self.lock.path_of("member")

    @property
    def db_path(self) -> str:
        """The path of the database file."""
        return self.lock.path_of("member/snap/db")

    @property
    def snap_path(self) -> str:
        """The directory that contains the database and snapshot files."""
        return self.lock.path_of("member/snap")

    def close(self) -> None:
        """Release the lock, unless the caller passed it. Idempotent."""
        if self._owns_lock:
            self.lock.close()

    def lock_wal(self) -> None:
        """Create the WAL directory if it is missing, and lock it. Raises WalLocked, OSError."""
        make_directory(self.wal_path)
        self.lock.lock_wal()

    def _sync_names(self) -> None:
        """Sync the directories, in case the process that created them was killed before syncing."""
        for directory in (self.path, self.member_path, self.snap_path):
            sync_directory(directory)
        for directory in (self.path, self.wal_path):
            # The parent may belong to another user, and the WAL directory may not exist yet.
            with suppress(PermissionError, FileNotFoundError):
                sync_directory(os.path.join(directory, os.pardir))


@contextmanager
def stopped_member(path: str, wal_dir: str = "") -> Iterator[DataDir]:
    """Lock and open a data directory that has a database, for an offline command.

    Raises NoMemberData and the errors of `DataDir`.
    """
    if not os.path.isdir(path):
        raise NoMemberData(path)
    with DirectoryLock(path, wal_dir) as lock:
        check_format(lock.path)
        if not os.path.exists(lock.path_of("member/snap/db")):
            raise NoMemberData(path)
        with closing(DataDir(lock=lock)) as directory:
            yield directory
        lock.check()


@contextmanager
def new_member(lock: DirectoryLock) -> Iterator[str]:
    """Yield an empty directory, and rename it to `member` when the block succeeds. Raises OSError.

    The directory has a unique name, and the rename fails if `member` has contents. A writer that
    ignores the lock, such as a restore by petcd 0.3.0, can therefore only cause an error. Its work
    directory has the name UNFINISHED, and is removed only when it can no longer be renamed.
    """
    remove_unfinished(lock, UNFINISHED + "-")
    work = tempfile.mkdtemp(prefix=UNFINISHED + "-", dir=lock.path)
    try:
        sync_directory(lock.path)
        yield work
        lock.check()  # A command must not report success if its result is no longer at the path.
        os.rename(work, os.path.join(lock.path, "member"))
        remove_unfinished(lock)
        sync_directory(lock.path)
    finally:
        shutil.rmtree(work, ignore_errors=True)


def remove_unfinished(lock: DirectoryLock, prefix: str = UNFINISHED) -> None:
    """Remove the work directories of killed commands. A running command would hold `lock`."""
    for name in os.listdir(lock.path):
        if name.startswith(prefix):
            shutil.rmtree(os.path.join(lock.path, name), ignore_errors=True)


def remove_unused_member(data_dir: DataDir) -> None:
    """Remove the `member` directory of a member that has never run. Raises OSError, DirectoryLost.

    Each directory is emptied through its own anchor, so a directory that has taken the place of one
    keeps its files, and makes the removal fail.
    """
    lock = data_dir.lock
    directories = (lock.path_of("member/wal"), data_dir.snap_path, data_dir.member_path)
    with lock.releasing_member() as member:
        for directory in directories:
            for name in OsFiles().names(directory):
                path = os.path.join(directory, name)
                (os.rmdir if stat.S_ISDIR(os.lstat(path).st_mode) else os.unlink)(path)
        os.rmdir(member)


def _check_unused(path: str) -> list[str]:
    """Return the stray files in a directory that no member has used yet.

    Raises DataDirForeign for a subdirectory, which may be another application's data, and
    Unfinished for the leftovers of an interrupted command.
    """
    strays, names = [], sorted(os.listdir(path))
    # Without set-aside data, a recovery's original may be in the middle of being moved back.
    is_set_aside = any(name.startswith(OLD_PREFIX) for name in names)
    kept = (".", OLD_PREFIX, BEFORE_RECOVERY) if is_set_aside else (".",)
    for name in names:
        if name.startswith(UNFINISHED):
            raise Unfinished(path)
        if name == RECOVERING:
            raise DataDirUnusable(path, "`petcd recover` was interrupted; run that command again")
        if name in _IGNORED_NAMES or name.startswith(kept):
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
    except FileNotFoundError, NotADirectoryError:
        return False
    return head[_BOLT_MAGIC_AT:] == _BOLT_MAGIC
