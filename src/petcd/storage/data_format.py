"""The format number of a data directory, and the check that rejects newer formats.

::

    <data dir>/member/format       "1 0.1.0": format number, oldest petcd version that reads it
    <data dir>/member              in format 2 and later, a file that starts with such a line

A directory without a ``format`` file has format 1: it was created before petcd wrote that file. The
number increases when an older petcd would misread the data, but not for additions that an older
petcd can safely ignore.

etcd, and petcd versions that do not check the number, look for the ``member`` directory. Formats
after the first therefore store their data under another name (``member-2``) and replace ``member``
with a file that holds the format line and a human-readable explanation. etcd and those petcd
versions then fail to start without modifying anything, because ``member`` is not a directory.
`docs/reference/data-directory.md` lists the other requirements for a new format.
"""

from __future__ import annotations

import os
from typing import Final

from petcd.storage.errors import DataDirNewer, DataDirUnusable
from petcd.storage.files import FILE_MODE, sync_directory

FORMAT: Final = 1
_FIRST_VERSION: Final = "0.1.0"
_NAME: Final = "format"
_LINE_BYTES_MAX: Final = 100


def check_format(path: str) -> None:
    """Check that the data directory `path` is unused or has a format that this version reads.

    Raises DataDirNewer, DataDirUnusable.
    """
    member = os.path.join(path, "member")
    format_path = member if os.path.isfile(member) else os.path.join(member, _NAME)
    try:
        with open(format_path, "rb") as file:
            line = file.read(_LINE_BYTES_MAX).partition(b"\n")[0]
    except (FileNotFoundError, NotADirectoryError):
        return
    except OSError as error:
        raise DataDirUnusable(path, f"{format_path}: {error.strerror}") from error
    number, _, version = line.decode(errors="replace").strip().partition(" ")
    if not (number.isascii() and number.isdigit()):
        raise DataDirUnusable(path, f"{format_path} does not begin with a format number")
    if int(number) > FORMAT:
        raise DataDirNewer(path, int(number), version)


def write_format(member: str) -> None:
    """Write the format file into the new directory `member`. Raises OSError."""
    path = os.path.join(member, _NAME)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, FILE_MODE), "wb") as file:
        file.write(f"{FORMAT} {_FIRST_VERSION}\n".encode())
        file.flush()
        os.fsync(file.fileno())
    sync_directory(member)
