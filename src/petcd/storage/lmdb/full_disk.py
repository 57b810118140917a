"""Repeats an LMDB commit that has failed for space, with the help of the reserve.

A repeated commit is safe. LMDB writes only unused pages before the meta page, so a failure leaves
the last commit intact, and the next attempt writes all of its pages again. If the write of the meta
page itself fails, LMDB rejects every later transaction, which is fatal.

A failed sync is fatal too, but LMDB's error does not tell it from a failed write: a write that fits
only in part is reported as EIO, and a sync on a network file system can report ENOSPC. The member
therefore syncs the file through a descriptor of its own. Linux reports a writeback error once to
each open descriptor, so that sync succeeds only if no page was lost.
"""

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import lmdb

from petcd.storage.anchors import Held, confirm
from petcd.storage.disk_space import FULL_ERRORS
from petcd.storage.errors import DiskFull, StorageFailed
from petcd.storage.files import sync_data
from petcd.storage.holes import allocate
from petcd.storage.reserve import Reserve

# py-lmdb's exceptions have only the text of an error.
_WRITE_ERRORS: Final = tuple(map(os.strerror, (*FULL_ERRORS, errno.EFBIG, errno.EIO)))


def commit_with_reserve(commit: Callable[[], None], file: Held, reserve: Reserve) -> None:
    """Call `commit` until it fits. Raises DiskFull, StorageFailed and its other errors."""
    try:
        reserve.retry(partial(_attempt, commit, file), partial(_extend, file.path))
    except OSError as error:
        if error.errno not in FULL_ERRORS:
            raise
        raise DiskFull(file.path, error.strerror or str(error)) from error


def _attempt(commit: Callable[[], None], file: Held) -> None:
    try:
        commit()
    except lmdb.Error as error:
        if not isinstance(error, lmdb.MapFullError) and not str(error).endswith(_WRITE_ERRORS):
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
