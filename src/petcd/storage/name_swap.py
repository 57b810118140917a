"""Swaps two paths atomically, so that both names exist at all times.

Linux supports this with renameat2 on most file systems, but Python has no binding for it.
"""

import ctypes
import os

_AT_FDCWD = -100
_RENAME_EXCHANGE = 2


def exchange(first: str, second: str) -> bool:
    """Atomically swap two files or directories on one file system.

    Returns False and changes nothing if an atomic swap is not possible.
    """
    try:
        rename = ctypes.CDLL(None, use_errno=True).renameat2
    except AttributeError, OSError:
        return False
    paths = os.fsencode(first), os.fsencode(second)
    return bool(rename(_AT_FDCWD, paths[0], _AT_FDCWD, paths[1], _RENAME_EXCHANGE) == 0)
