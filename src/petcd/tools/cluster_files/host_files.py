"""Reads and writes a host's files as root, in directories that the service may control.

The configuration belongs to root, and the service reads it through its group. petcd 0.5.0 gave
these files to the service's user, and `protect` takes them back. The functions raise OSError.
"""

import os
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress

from petcd.storage.service_links import opened_directory, resolve
from petcd.tools.cluster_files.installed import Owner

PRIVATE, FOR_GROUP, PUBLIC = 0o600, 0o640, 0o644


def read_or_none(path: str) -> bytes | None:
    """Return the content of a regular file, or None if there is none."""
    directory, name = os.path.split(resolve(path))
    with suppress(FileNotFoundError), opened_directory(directory) as parent:
        fd = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
        with open(fd, "rb") as file:
            return file.read() if stat.S_ISREG(os.fstat(fd).st_mode) else None
    return None


def write(path: str, content: bytes, mode: int = PRIVATE, owner: Owner | None = None) -> None:
    """Replace a file or a link atomically and durably. Nothing is inherited from the old file."""
    directory, name = os.path.split(path)
    part = f"{name}.part"
    with opened_directory(directory, 0o755 if mode == PUBLIC else 0o700) as parent:
        with suppress(FileNotFoundError):
            os.unlink(part, dir_fd=parent)
        fd = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE, dir_fd=parent)
        with open(fd, "wb") as file:
            file.write(content)
            file.flush()
            if owner:
                os.fchown(fd, *owner)
            os.fchmod(fd, mode)
            os.fsync(fd)
        os.rename(part, name, src_dir_fd=parent, dst_dir_fd=parent)
        os.fsync(parent)


def delete(path: str) -> None:
    """Delete a file or a link durably, if it exists."""
    with suppress(FileNotFoundError), opened_directory(os.path.dirname(path)) as parent:
        os.unlink(os.path.basename(path), dir_fd=parent)
        os.fsync(parent)


def exposed(
    directory: str, service: Owner, secrets: Collection[str], outputs: Collection[str]
) -> Iterator[tuple[str, int]]:
    """Yield the directory, and then its files, with the right mode, if their access is wrong.

    The service must be able to change only the paths in `outputs`, and must be the only other user
    who can read the paths in `secrets`.
    """
    if not os.path.isdir(directory):
        return
    if mode := _corrected_mode(os.stat(resolve(directory)), service, directory in secrets):
        yield directory, mode
    for name in sorted(os.listdir(directory)):
        found = os.lstat(path := os.path.join(directory, name))
        if path in outputs or not os.path.isfile(path) or name.endswith(".part"):
            continue
        is_own_link = stat.S_ISLNK(found.st_mode) and found.st_uid == os.geteuid()
        if not is_own_link and (mode := _corrected_mode(found, service, path in secrets)):
            yield path, mode


def protect(path: str, mode: int, service: Owner) -> None:
    """Give a directory or a file to root and the service's group."""
    owner = Owner(os.geteuid(), service.gid)
    if os.path.isfile(path):
        # The service could still write to the old file through a descriptor or a hard link.
        write(path, read_or_none(path) or b"", mode, owner)
        return
    with opened_directory(path, mode) as fd:
        os.fchown(fd, *owner)
        os.fchmod(fd, mode)


def _corrected_mode(found: os.stat_result, service: Owner, is_secret: bool) -> int:
    """Return the mode for a file whose access is wrong, and otherwise 0."""
    mode = PRIVATE if stat.S_ISLNK(found.st_mode) else found.st_mode & 0o777
    if is_secret:
        wanted = 0o750 if stat.S_ISDIR(found.st_mode) else FOR_GROUP
        is_right = (found.st_uid, found.st_gid, mode) == (os.geteuid(), service.gid, wanted)
        return 0 if is_right else wanted
    is_writable = mode & stat.S_IWOTH or (mode & stat.S_IWGRP and found.st_gid == service.gid)
    if found.st_uid == service.uid != os.geteuid() or is_writable:
        return mode & 0o705 | FOR_GROUP | (mode & stat.S_IXUSR) >> 3
    return 0
