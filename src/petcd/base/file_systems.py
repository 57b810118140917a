"""Syncs and locks files with the strongest means that their file system supports.

Only an error that means "not supported" selects a weaker means. Any other error, such as EIO, is
raised, because a second sync can report success for data that the first sync has lost.
contributing/platforms.md lists the differences between systems.
"""

import errno
import fcntl
import os

_UNSUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY)


def sync_file(fd: int) -> None:
    """Make a file's data and metadata durable. Raises OSError."""
    # On macOS, plain fsync leaves the data in the drive's cache. SMB shares have only fsync.
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    os.fsync(fd)


def sync_directory(path: str, *, is_required: bool = False) -> None:
    """Make a directory's entries durable. Raises OSError.

    Some network and FUSE file systems cannot sync a directory. That is an error only with
    `is_required`, so that such a file system can still take backups.
    """
    fd = os.open(path or ".", os.O_RDONLY | os.O_CLOEXEC)
    try:
        sync_file(fd)
    except OSError as error:
        if is_required or error.errno not in _UNSUPPORTED:
            raise
    finally:
        os.close(fd)


def lock_if_supported(fd: int) -> None:
    """Lock a file that is open for writing, unless its file system has no locks.

    Raises BlockingIOError if another descriptor holds the lock, and OSError.
    """
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        if error.errno not in (errno.ENOLCK, *_UNSUPPORTED):
            raise


def is_open_as(fd: int, found: os.stat_result) -> bool:
    """Return whether `found`, which was just read, is the status of `fd`'s file. Raises OSError.

    Where inode numbers derive from paths, a deleted file has the same number as its replacement.
    """
    try:
        own = os.fstat(fd)
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ESTALE):  # how FUSE and NFS report a deleted file
            return False
        raise
    return os.path.samestat(own, found) and (own.st_nlink > 0 or found.st_nlink == 0)
