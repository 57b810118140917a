"""Keeps new files accessible to the user who owns the files that they replace.

Only root can give a file away. Another user can write a member's files through their group, as
with Kubernetes' `fsGroup`. The new files then keep that user as their owner, and get the original's
group and group permissions, so that both users can use them.
"""

import errno
import os
import stat
from pathlib import Path

# EINVAL: the ID has no mapping in this user namespace, or on the NFS server.
_NOT_ALLOWED = (errno.EPERM, errno.EACCES, errno.EINVAL, errno.ENOTSUP, errno.ENOSYS)


def copy_access(path: str | Path, original: os.stat_result) -> None:
    """Give a new file the mode of `original`, and as much of its ownership as is allowed."""
    mode = stat.S_IMODE(original.st_mode)
    if not _chown(path, original.st_uid, original.st_gid) and not _chown(path, -1, original.st_gid):
        mode &= ~stat.S_IRWXG  # The permissions were meant for another group.
    _chmod(path, mode)


def hand_over(directory: str | Path, original: os.stat_result) -> None:
    """Make a new directory tree usable by the owner of the directory `original`. Raises OSError."""
    if os.geteuid() == original.st_uid:
        return
    for path in (Path(directory), *Path(directory).rglob("*")):
        if _chown(path, original.st_uid, original.st_gid) or path.is_symlink():
            continue
        # A directory that everyone may only list can hold files that are private.
        shared = original.st_mode & stat.S_IRWXO if original.st_mode & stat.S_IWOTH else 0
        if _chown(path, -1, original.st_gid):
            shared |= original.st_mode & (stat.S_IRWXG | stat.S_ISGID)
        if not shared & (stat.S_IWGRP | stat.S_IWOTH):
            why = f"cannot give the new files to user {original.st_uid}; run as that user"
            raise PermissionError(errno.EPERM, why, str(directory))
        _chmod(path, (stat.S_IRWXU | shared) & (0o2777 if path.is_dir() else 0o666))


def _chown(path: str | Path, uid: int, gid: int) -> bool:
    """Return whether `path` now has this owner and group. A `uid` of -1 keeps the owner."""
    try:
        os.chown(path, uid, gid, follow_symlinks=False)
    except OSError as error:
        if error.errno not in _NOT_ALLOWED:
            raise
        found = os.lstat(path)  # Some mounts give all files the same owner.
        return uid in (-1, found.st_uid) and gid == found.st_gid
    return True


def _chmod(path: str | Path, mode: int) -> None:
    try:
        os.chmod(path, mode)
    except OSError as error:
        if error.errno not in _NOT_ALLOWED:  # On such a mount, the options set all modes.
            raise
