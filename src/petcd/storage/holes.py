"""Allocates and frees the disk space of parts of a file. Only Linux has fallocate(2)."""

import ctypes
import errno
import fcntl
import os
import struct
from contextlib import suppress
from tempfile import TemporaryFile
from typing import Final

from petcd.storage.anchors import confirm

_PUNCH_HOLE: Final = 3  # FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE
_GET_FLAGS: Final = 0x80086601  # FS_IOC_GETFLAGS
_SET_FLAGS: Final = 0x40086602  # FS_IOC_SETFLAGS
_NO_COW: Final = 0x00800000  # FS_NOCOW_FL
_UNSUPPORTED: Final = (errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL)
_ZEROS_BYTES: Final = 1 << 20
_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_FALLOCATE: Final = getattr(_LIBC, "fallocate64", None) or getattr(_LIBC, "fallocate", None)


def fallocate(fd: int, mode: int, start: int, size_bytes: int) -> None:
    """Make the system call. Raises OSError.

    `os.posix_fallocate` has no modes, and glibc writes every block if the call is unsupported.
    """
    if _FALLOCATE is None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    while _FALLOCATE(fd, mode, ctypes.c_int64(start), ctypes.c_int64(size_bytes)):
        if (number := ctypes.get_errno()) != errno.EINTR:
            raise OSError(number, os.strerror(number))


def allocate(fd: int, start: int, size_bytes: int) -> None:
    """Allocate a range that holds no data, by writing zeros if necessary. Raises OSError."""
    try:
        fallocate(fd, 0, start, size_bytes)
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise
        end = start + size_bytes
        while start < end:
            start += os.pwrite(fd, bytes(min(_ZEROS_BYTES, end - start)), start)


def probe(fd: int, size_bytes: int) -> None:
    """Allocate space after the end of a file, and free it again. Raises OSError if it is refused.

    The space is an extent of its own, because btrfs frees no part of an extent that is still used.
    Without fallocate(2), the probe is a single byte, since zeros would multiply the disk's writes.
    """
    end = os.fstat(fd).st_size
    try:
        fallocate(fd, 0, end, size_bytes)
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise
        os.pwrite(fd, b"\0", end + size_bytes - 1)
    finally:
        os.ftruncate(fd, end)  # A failed allocation can keep some blocks too.


def overwrite_in_place(fd: int) -> None:
    """Turn off copy-on-write for an empty file on btrfs, so that overwriting it needs no space.

    Otherwise, a database's free pages could not replace its reserve, and the zeros in a WAL segment
    would hold no space. The file loses the checksums of btrfs, but rows and records have their own.
    """
    with suppress(OSError):  # Other file systems have no such flag.
        (flags,) = struct.unpack("I4x", fcntl.ioctl(fd, _GET_FLAGS, bytes(8)))
        fcntl.ioctl(fd, _SET_FLAGS, struct.pack("I4x", flags | _NO_COW))


def punch_hole(fd: int, start: int, size_bytes: int) -> None:
    """Free a range of a file, which then reads as zeros. Raises OSError."""
    fallocate(fd, _PUNCH_HOLE, start, size_bytes)


def can_punch_holes(directory: str) -> bool:
    """Return False if the file system of `directory` rejects `punch_hole` as unsupported."""
    try:
        with TemporaryFile(dir=confirm(directory)) as file:
            punch_hole(file.fileno(), 0, 1)
    except OSError as error:
        return error.errno not in _UNSUPPORTED
    return True
