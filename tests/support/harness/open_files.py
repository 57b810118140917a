"""What this process has open, while threads that other tests left may close theirs."""

import contextlib
import os

import pytest

FOLDER = "/proc/self/fd"
lists_open_files = pytest.mark.skipif(not os.path.isdir(FOLDER), reason="no list of open files")


def open_files() -> dict[str, str]:
    """The path, or the kind and inode, of each descriptor; none where the system has no list."""
    found = {}
    for number in os.listdir(FOLDER) if os.path.isdir(FOLDER) else ():
        with contextlib.suppress(FileNotFoundError):
            found[number] = os.readlink(f"{FOLDER}/{number}")
    return found
