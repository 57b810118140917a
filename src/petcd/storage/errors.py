"""Storage errors. Each carries its data as attributes and has a one-line message for users.

``StorageFailed`` means that a write or sync failed and the process must exit. It is never retried,
because the contents of the page cache are unknown after a failed sync. The other subclasses of
``StorageError`` mostly mean that data on disk is corrupt, missing, in use, or not petcd's.
"""

from petcd.base.data_faults import Fault
from petcd.storage.anchors import real_paths
from petcd.version import PETCD_VERSION


class StorageError(Exception):
    """Base class of the errors that this package raises."""

    fault = Fault.OTHER

    def __init__(self, text: str) -> None:
        super().__init__(real_paths(text))


class StorageFailed(StorageError):
    """A write or sync of `path` failed with the OS error `why`. The process must exit."""

    fault = Fault.DISK_FAILED

    def __init__(self, path: str, why: str) -> None:
        super().__init__(f"storage failed: {path}: {why}; check the disk and its free space")
        self.path = path
        self.why = why


class DiskFull(StorageFailed):
    """A commit or a new database found no space. Nothing has changed, so a retry is safe."""

    fault = Fault.DISK_FULL


class WalError(StorageError):
    """Base class of the errors from creating or reading a WAL."""


class WalCorrupt(WalError):
    """Previously synced WAL data is corrupt in `file` at byte `offset`."""

    fault = Fault.CORRUPT

    def __init__(self, file: str, offset: int, why: str) -> None:
        super().__init__(f"WAL is corrupt: {file} at offset {offset}: {why}")
        self.file = file
        self.offset = offset
        self.why = why


class WalNotFound(WalError):
    """No WAL segment contains the requested index, or a segment is missing from the sequence."""

    fault = Fault.MISSING

    def __init__(self, directory: str, why: str) -> None:
        super().__init__(f"WAL is missing or incomplete: {directory}: {why}")
        self.directory = directory
        self.why = why


class WalSnapshotNotFound(WalError):
    """The caller asked to read the WAL starting after the snapshot at (`index`, `term`), but the
    WAL contains no record of that snapshot."""

    fault = Fault.NEEDS_NEW_ID

    def __init__(self, directory: str, index: int, term: int) -> None:
        super().__init__(
            f"the WAL in {directory} has no snapshot record for index {index}, term {term}, so it "
            "does not match the database; check that --wal-dir names this member's WAL, and "
            f"if it does, replace the member with `etcdctl member replace`"
        )
        self.directory = directory
        self.index = index
        self.term = term


class WalExists(WalError):
    """The directory for a new WAL is not empty. `found` is the name of an entry in it."""

    def __init__(self, directory: str, found: str) -> None:
        super().__init__(
            f"cannot create a WAL: {directory} already contains {found}; "
            "set --wal-dir to an empty directory"
        )
        self.directory = directory
        self.found = found


class BackendCorrupt(StorageError):
    """The database file at `path` is corrupt or unreadable."""

    fault = Fault.CORRUPT

    def __init__(self, path: str, why: str) -> None:
        super().__init__(f"cannot read the database: {path}: {why}")
        self.path = path
        self.why = why


class CommitsOutOfOrder(BackendCorrupt):
    """A corrupt transaction number hides the newest commit, which is in meta page `newest_page`."""

    def __init__(self, path: str, why: str, page_bytes: int, newest_page: int) -> None:
        super().__init__(path, f"{why}; start the member once, which repairs them")
        self.page_bytes = page_bytes
        self.newest_page = newest_page


class CopyFailed(StorageError):
    """A copy of the database could not be written to `path`. The database is unchanged."""

    def __init__(self, path: str, why: str) -> None:
        super().__init__(f"cannot copy the database: {path}: {why}; the original is unchanged")
        self.path = path
        self.why = why


class ReadInterrupted(StorageError):
    """The member started, or its database was replaced, while an offline tool was reading it."""

    def __init__(self, path: str) -> None:
        super().__init__(f"the member reopened {path} while it was being read; rerun the command")


class BackendBusy(StorageError):
    """The operation needs exclusive access to the database, but the database is in use."""


class DataDirError(StorageError):
    """Base class of the errors about the data directory at `path`."""

    def __init__(self, path: str, text: str) -> None:
        super().__init__(text)
        self.path = real_paths(path)


class DataDirLocked(DataDirError):
    """Another process is using the data directory. `pid` is 0 if unknown."""

    def __init__(self, path: str, pid: int) -> None:
        who = f"process {pid}" if pid else "another process"
        super().__init__(
            path, f"data directory {path} is in use by {who}, and only one process can use it"
        )
        self.pid = pid


class DataDirForeign(DataDirError):
    """The data directory contains data that petcd did not write. `found` is the name of the
    unexpected file or subdirectory."""

    def __init__(self, path: str, found: str, why: str) -> None:
        super().__init__(path, f"{path} is not a petcd data directory: found {found}: {why}")
        self.found = found
        self.why = why


class DataDirNewer(DataDirError):
    """The directory has format `number`, which is too new for this version of petcd.

    `version` is the first petcd version that reads the format, if known.
    """

    def __init__(self, path: str, number: int, version: str) -> None:
        super().__init__(
            path,
            f"data directory {path} has format {number}, which petcd {PETCD_VERSION} cannot read: "
            f"start {f'petcd {version} or newer' if version else 'a newer petcd'}",
        )
        self.number = number
        self.version = version


class DataDirUnusable(DataDirError):
    """The directory cannot be created, read or written. `why` is usually the OS error."""

    def __init__(self, path: str, why: str) -> None:
        super().__init__(path, f"data directory {path} cannot be used: {why}")
        self.why = why

    @classmethod
    def from_os_error(cls, path: str, error: OSError) -> DataDirUnusable:
        """Return the error for `error`, which occurred in the data directory `path`."""
        where = f"{error.filename}: " if error.filename else ""
        return cls(path, where + (error.strerror or str(error)))


class DirectoryLost(DataDirError):
    """`path` no longer leads to the directory or file that is in use. `why` says what happened."""

    fault = Fault.DISPLACED

    def __init__(self, path: str, why: str) -> None:
        super().__init__(
            path,
            f"the data in use is no longer at its path: {path} was {why}; start again once the "
            "member's data is at that path, or replace the member if its data was deleted",
        )


class NoMemberData(DataDirError):
    """A command needs a member's database, but the directory has none."""

    def __init__(self, path: str) -> None:
        super().__init__(path, f"no member data in {path}; check --data-dir")


class WalLocked(DataDirError):
    """Another process has locked the WAL directory."""

    def __init__(self, path: str) -> None:
        super().__init__(
            path,
            f"WAL directory {path} is in use by another process; "
            "give each member its own --wal-dir",
        )


class Unfinished(DataDirError):
    """A restore, backup or take-over into the directory was interrupted."""

    def __init__(self, path: str) -> None:
        super().__init__(
            path,
            f"data directory {path} is incomplete: a restore, backup or take-over was interrupted; "
            "rerun the interrupted command",
        )


class PidConflict(StorageError):
    """The database is open in another process with the same PID, usually in another container.

    LMDB identifies readers only by PID, so this process cannot register as a reader. Running the
    command under a different PID avoids the conflict.
    """

    def __init__(self, path: str, number: int) -> None:
        super().__init__(
            f"cannot read {path}: it is in use by another process with the same PID ({number}), "
            "probably in another container; run this command in the member's container, or from "
            "a shell so that it gets a different PID"
        )
