"""Paths that keep leading to one directory, whatever later appears under the directory's name.

A directory can be deleted, renamed or replaced, and a volume can be mounted over it or unmounted.
An `Anchor` holds a descriptor of the directory, and its `path` is `/proc/self/fd/N/.`, which Linux
resolves to the descriptor without looking up a name. Every operation below that path is therefore
relative to the descriptor, also in LMDB, which accepts only paths. No check is needed, so there is
no race. Do not resolve such a path with `realpath`, pass it to another process, or use it after
`close`. `real_paths` translates it for users.

Without `/proc`, as on macOS, `path` is the directory's name. The functions that create, rename or
delete a member's files then call `confirm` first. A directory that appears between that check and
the system call can get a stray file, but keeps its database and its WAL segments: a rename replaces
them only with a file that an earlier, separately confirmed call has created.
"""

import ctypes
import errno
import os
import re
from contextlib import suppress
from typing import Final

from petcd.base.file_systems import is_open_as

DESCRIPTORS = "/proc/self/fd"
_ANCHORED: Final = re.compile(r"/proc/self/fd/(\d+)(?:/\.(?![\w.]))?")
# An entry outlives its anchor, because an error can be printed after the directory was released.
# The number of descriptors bounds the size.
_names: Final[dict[str, str]] = {}
_unanchored: Final[dict[Anchor, Held]] = {}
_statx: Final = getattr(ctypes.CDLL(None), "statx", None)
_AT_EMPTY_PATH: Final = 0x1000
_AT_STATX_FORCE_SYNC: Final = 0x2000
_STATX_INO: Final = 0x100
_STATX_BYTES: Final = 256


class Held:
    """A file or directory that this process has open as `fd`, and the path that should lead to it.

    Some file systems derive inode numbers from paths, such as mergerfs with `inodecalc=path-hash`.
    A rename then changes the number, and a replacement keeps it. `fd` must have been opened under
    the file's final name, because it can make such a file system report the earlier name's number.
    The caller closes `fd`, after which `why_lost` means nothing. Raises OSError.
    """

    __slots__ = ("_name", "fd", "path", "status")

    def __init__(self, path: str, fd: int) -> None:
        self.path, self.fd = path, fd
        self.status = _uncached_status(fd)
        self._name = _name_of(fd)

    @classmethod
    def open(cls, path: str) -> Held:
        """Open the file at `path` for reading. The caller closes `fd`. Raises OSError."""
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            return cls(path, fd)
        except OSError:
            os.close(fd)
            raise

    def why_lost(self) -> str:
        """Return what has happened at `path`, or "" unless that is certain. Blocks.

        Errors such as EIO, ESTALE and EACCES say nothing about the name. If the disk has really
        failed, the next write reports that. The check opens no descriptor, so EMFILE cannot occur.
        """
        try:
            is_in_place = self._matches(os.stat(self.path))
        except FileNotFoundError, NotADirectoryError:
            return "deleted, renamed or unmounted"
        except OSError:
            return ""
        return "" if is_in_place else "replaced, or covered by a mount"

    def _matches(self, found: os.stat_result) -> bool:
        # FUSE answers `fstat` by name, so only the original number reveals a replacement on the
        # underlying disk. That number no longer applies if the path has followed a rename.
        return is_open_as(self.fd, found) and (
            os.path.samestat(found, self.status) or _name_of(self.fd) != self._name
        )


def _uncached_status(fd: int) -> os.stat_result:
    """After the rename of a parent directory, FUSE's attribute cache has outdated inode numbers."""
    if _statx is not None:  # The call only refreshes the cache, and may fail.
        unused = ctypes.create_string_buffer(_STATX_BYTES)
        _statx(fd, b"", _AT_EMPTY_PATH | _AT_STATX_FORCE_SYNC, _STATX_INO, unused)
    return os.fstat(fd)


def _name_of(fd: int) -> str:
    """Return the current path of an open file, or "" without `/proc`."""
    with suppress(OSError):
        return os.readlink(f"{DESCRIPTORS}/{fd}")
    return ""


class Anchor:
    """The directory that is at `path` now, and that users know as `name`. Raises OSError."""

    __slots__ = ("fd", "held", "path")

    def __init__(self, path: str, name: str) -> None:
        name = real_paths(name)
        absolute = name if os.path.isabs(name) else os.path.join(os.getcwd(), name)
        self.fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            self.held = Held(absolute, self.fd)
        except OSError:
            os.close(self.fd)
            raise
        # With the dot, `lstat` sees a directory, and `dirname` does not yield a directory of /proc.
        self.path = f"{DESCRIPTORS}/{self.fd}/."
        with suppress(OSError):
            if os.path.samestat(os.stat(self.path), self.held.status):
                _names[str(self.fd)] = name
                return
        self.path = name
        _unanchored[self] = self.held

    def close(self) -> None:
        """Close the descriptor. Call this once."""
        _unanchored.pop(self, None)
        os.close(self.fd)


def confirm(path: str) -> str:
    """Return `path`. Raises OSError if it should lead into an `Anchor`, but no longer does."""
    for anchor, held in _unanchored.copy().items():
        why = f"{path}/".startswith(f"{anchor.path}/") and held.why_lost()
        if why and anchor in _unanchored:  # Another thread may have closed the anchor.
            raise OSError(errno.ESTALE, f"the directory was {why}", anchor.path)
    return path


def real_paths(text: str) -> str:
    """Return `text` with the name of the directory in place of each `Anchor.path`."""
    return _ANCHORED.sub(lambda found: _names.get(found[1], found[0]), text)


def show_real_paths(error: BaseException) -> None:
    """Apply `real_paths` to the message of `error`."""
    error.args = tuple(real_paths(each) if type(each) is str else each for each in error.args)
    for field in ("filename", "filename2") if isinstance(error, OSError) else ():
        if isinstance(path := getattr(error, field), str | os.PathLike):
            setattr(error, field, real_paths(str(path)))
