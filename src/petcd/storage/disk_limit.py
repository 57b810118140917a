"""Finds limits that the free space of a disk does not show, such as a user's disk quota.

No portable call reports all of them: quotactl(2) covers neither btrfs nor network file systems, and
hardened services may not use it. `find_limit` therefore allocates the space in a temporary file,
and frees it at once. No data is written.

A trial that reaches a limit leaves no space for a few milliseconds. The caller must not write the
database meanwhile, and a WAL write that fails waits for `files.ALLOCATION_TRIAL` and is repeated.
A trial takes at most a quarter of the free space, so it never fills a disk that others share.

Without fallocate(2), as on macOS and NFSv3, only the file size limit (`ulimit -f`) is found.
"""

import errno
import fcntl
import os
import resource
import shutil
from contextlib import suppress
from tempfile import TemporaryFile
from typing import Final

from petcd.storage.anchors import confirm
from petcd.storage.disk_space import NO_LIMIT
from petcd.storage.files import ALLOCATION_TRIAL
from petcd.storage.holes import fallocate

_REFUSALS: Final = (errno.EDQUOT, errno.EFBIG, errno.ENOSPC)
_GET_SEALS: Final = 1034  # Linux's F_GET_SEALS, which Python builds such as conda-forge's lack
_FREE_PART: Final = 4
# Some file systems grant all of a request or nothing, so the space is requested in steps.
_STEPS: Final = 16


def find_limit(directory: str, *, file_bytes: int, wanted_bytes: int) -> int:
    """Return the size to which a file of `file_bytes` in `directory` can grow, or NO_LIMIT.

    A limit of `wanted_bytes` or more is not reported. Blocks, typically for milliseconds.
    """
    with suppress(OSError):
        end = min(wanted_bytes, file_bytes + shutil.disk_usage(directory).free // _FREE_PART)
        with ALLOCATION_TRIAL, TemporaryFile(dir=confirm(directory)) as file:
            if not _is_in_memory(file.fileno()):
                reached = _try_range(file.fileno(), file_bytes, end)
                if reached < end:
                    return reached
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)[0]
    return limit if 0 <= limit < wanted_bytes else NO_LIMIT


def _try_range(fd: int, start: int, end: int) -> int:
    """Allocate the range and free it, and return how far that succeeded. Raises OSError."""
    step_bytes = (end - start) // _STEPS + 1
    try:
        while start < end:
            fallocate(fd, 0, start, step_bytes)
            start += step_bytes
    except OSError as error:
        if error.errno not in _REFUSALS:
            raise
    finally:
        os.ftruncate(fd, 0)  # XFS frees a closed file only in the background.
    return start


def _is_in_memory(fd: int) -> bool:
    """Return whether the file is on a tmpfs, where a trial could exhaust the member's memory."""
    with suppress(OSError):
        return fcntl.fcntl(fd, _GET_SEALS) >= 0  # Files on disks have no seals.
    return False
