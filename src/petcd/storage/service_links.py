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
_STATE_DIR = "/var/lib/etcd"
"""At each start, systemd gives this directory to the unit's user, which a drop-in can change."""
_LINKS_MAX = 40
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


class UnsafeLink(OSError):
    """A link of the service's user leads to a file of another user, or to no file."""

    def __init__(self, path: str) -> None:
        text = (
            "root does not follow this symbolic link of the service's user; delete the link, or "
            "approve it with `chown -h root`"
        )
        super().__init__(errno.ELOOP, text, path)


def resolve(path: str) -> str:
    """Return the absolute path without links. It need not exist. Raises OSError."""
    return _resolve("/" if os.path.isabs(path) else os.getcwd(), path, _service_uids(), _LINKS_MAX)


def check_tree(*paths: str) -> None:
    """Raise UnsafeLink if such a link leads to one of the directories, or is inside of them."""
    if not (uids := _service_uids()):
        return
    pending, seen = [resolve(path) for path in paths if path], set()
    while pending:
        seen.add(directory := pending.pop())
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            for name in os.listdir(directory):
                path = _resolve(directory, name, uids, _LINKS_MAX)
                found = _status(path)
                if found and found.st_uid in uids and stat.S_ISDIR(found.st_mode):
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


def _resolve(current: str, path: str, uids: set[int], links_left: int) -> str:
    current = "/" if os.path.isabs(path) else current
    for name in path.split("/"):
        step = os.path.normpath(os.path.join(current, name))
        link = _status(step)
        if not (link and stat.S_ISLNK(link.st_mode)):
            current = step
            continue
        if not links_left:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), step)
        current = _resolve(current, os.readlink(step), uids, links_left - 1)
        target, again = _status(current), _status(step)
        is_swapped = not again or again.st_ctime_ns != link.st_ctime_ns
        is_own_target = target and target.st_uid in uids and target.st_uid == link.st_uid
        if (link.st_uid in uids or is_swapped) and not is_own_target:
            raise UnsafeLink(step)
    return current


def _status(path: str) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except OSError:
        return None


def _service_uids() -> set[int]:
    """Return the IDs of the users that the service may run as, if this process runs as root."""
    uids: set[int] = set()
    if not os.geteuid():
        with suppress(KeyError):
            uids.add(pwd.getpwnam(USER).pw_uid)
        with suppress(OSError):
            uids.add(os.stat(_STATE_DIR).st_uid)
    return uids - {0}
