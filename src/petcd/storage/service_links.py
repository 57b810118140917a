"""Keeps root from following a symbolic link with which the service's user could gain access.

That user can create links in its data and backup directories. Root follows such a link only to a
file that the user owns anyway. A running service can add a link after a check, so a command that
runs beside it must either continue as that user, or use `opened_directory`.
"""

import errno
import os
import pwd
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress

USER = "etcd"
_LINKS_MAX = 40
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


class UnsafeLink(OSError):
    """A link of the service's user leads to a file of another user, or to no file."""

    def __init__(self, path: str) -> None:
        text = (
            f"root does not follow this symbolic link of the user {USER}; delete the link, or "
            "approve it with `chown -h root`"
        )
        super().__init__(errno.ELOOP, text, path)


def resolve(path: str) -> str:
    """Return the absolute path without links. It need not exist. Raises OSError."""
    return _resolve("/" if os.path.isabs(path) else os.getcwd(), path, _service_uid(), _LINKS_MAX)


def check_tree(*paths: str) -> None:
    """Raise UnsafeLink if such a link leads to one of the directories, or is inside of them."""
    if (uid := _service_uid()) is None:
        return
    pending, seen = [resolve(path) for path in paths if path], set()
    while pending:
        seen.add(directory := pending.pop())
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            for name in os.listdir(directory):
                path = _resolve(directory, name, uid, _LINKS_MAX)
                found = _status(path)
                if found and found.st_uid == uid and stat.S_ISDIR(found.st_mode):
                    pending += {path} - seen


@contextmanager
def opened_directory(path: str, mode: int | None = None) -> Iterator[int]:
    """Yield a directory's descriptor. Fails if a link appears meanwhile. Raises OSError.

    With `mode`, a missing directory is created, and so are its parents, which all users can enter.
    """
    names = [name for name in resolve(path).split("/") if name]
    fd = os.open("/", _DIRECTORY)
    try:
        for depth, name in enumerate(names, 1):
            child = _open_child(fd, name, mode and (mode if depth == len(names) else 0o755), path)
            os.close(fd)
            fd = child
        yield fd
    finally:
        os.close(fd)


def _open_child(parent: int, name: str, mode: int | None, path: str) -> int:
    try:
        if mode is None or os.access(name, os.F_OK, dir_fd=parent):
            return os.open(name, _DIRECTORY, dir_fd=parent)
        with suppress(FileExistsError):  # Other hosts may share the directory.
            os.mkdir(name, mode, dir_fd=parent)
        fd = os.open(name, _DIRECTORY, dir_fd=parent)
        os.fchmod(fd, mode)  # whatever the umask is
        return fd
    except OSError as error:
        raise OSError(error.errno, error.strerror, path) from None


def _resolve(current: str, path: str, uid: int | None, links_left: int) -> str:
    current = "/" if os.path.isabs(path) else current
    for name in path.split("/"):
        step = os.path.normpath(os.path.join(current, name))
        link = _status(step)
        if not (link and stat.S_ISLNK(link.st_mode)):
            current = step
            continue
        if not links_left:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), step)
        current = _resolve(current, os.readlink(step), uid, links_left - 1)
        target, again = _status(current), _status(step)
        is_swapped = not again or again.st_ctime_ns != link.st_ctime_ns
        if (link.st_uid == uid or is_swapped) and not (target and target.st_uid == uid):
            raise UnsafeLink(step)
    return current


def _status(path: str) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except OSError:
        return None


def _service_uid() -> int | None:
    """Return the ID of the service's user, if that user exists and this process runs as root."""
    try:
        return None if os.geteuid() else pwd.getpwnam(USER).pw_uid or None
    except KeyError:
        return None
