"""Repeats an LMDB commit that has failed for space, with the help of the reserve.

A repeated commit is safe. LMDB writes only unused pages before the meta page, so a failure leaves
the last commit intact, and the next attempt writes all of its pages again. If the write of the meta
page itself fails, LMDB rejects every later transaction, which is fatal.

LMDB reports a write that fits only in part as EIO, like a failing disk. An I/O error therefore
counts as a full disk only if an allocation also fails for space, and is fatal otherwise.

A failed sync is fatal too, but on a network file system it can report ENOSPC, like a write. The
member therefore syncs the file through a descriptor of its own. Linux reports a writeback error
once to each open descriptor, so that sync succeeds only if no page was lost.
"""

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import lmdb

from petcd.storage.anchors import Held, confirm
from petcd.storage.disk_space import FULL_ERRORS, NO_SPACE_ERRORS
from petcd.storage.errors import DiskFull, StorageFailed
from petcd.storage.files import sync_data
from petcd.storage.holes import allocate, probe
from petcd.storage.reserve import PART_BYTES, Reserve

# py-lmdb's exceptions have only the text of an error.
_NO_SPACE_TEXTS: Final = tuple(map(os.strerror, NO_SPACE_ERRORS))


def is_for_space(error: Exception, path: str, probe_bytes: int = PART_BYTES) -> bool:
    """Return whether a write to the LMDB file `path` has just failed for lack of space.

    After an I/O error, that is so if the file cannot grow by `probe_bytes`.
    """
    if isinstance(error, OSError):
        return error.errno in NO_SPACE_ERRORS
    if not str(error).endswith(os.strerror(errno.EIO)):
        return isinstance(error, lmdb.MapFullError) or str(error).endswith(_NO_SPACE_TEXTS)
    try:
        with open(confirm(path), "r+b", buffering=0) as file:
            probe(file.fileno(), probe_bytes)
    except OSError as refusal:
        return refusal.errno in NO_SPACE_ERRORS
    return False


def commit_with_reserve(commit: Callable[[], None], file: Held, reserve: Reserve) -> None:
    """Call `commit` until it fits. Raises DiskFull, StorageFailed and its other errors."""
    try:
        reserve.retry(partial(_attempt, commit, file, reserve), partial(_extend, file.path))
    except OSError as error:
        if error.errno not in FULL_ERRORS:
            raise
        raise DiskFull(file.path, error.strerror or str(error)) from error


def _attempt(commit: Callable[[], None], file: Held, reserve: Reserve) -> None:
    try:
        commit()
    except lmdb.Error as error:
        # The probe exceeds the margin, which another thread may have held during the write.
        if not is_for_space(error, file.path, reserve.wanted_bytes + PART_BYTES):
            raise
        try:
            sync_data(file.fd)
        except OSError as failure:
            raise StorageFailed(file.path, failure.strerror or str(failure)) from error
        raise OSError(errno.ENOSPC, f"{os.strerror(errno.ENOSPC)} ({error})") from error


def _extend(path: str, released_bytes: int) -> None:
    """Add half of a released part to the file, because the commit takes a while to reach its write.

    The other half stays free for the file system, which may need new blocks to overwrite pages.
    """
    with suppress(OSError), open(confirm(path), "r+b", buffering=0) as file:
        allocate(file.fileno(), os.fstat(file.fileno()).st_size, released_bytes // 2)
