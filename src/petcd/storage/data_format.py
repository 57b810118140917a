"""The number of a data directory's format, and the refusal of formats that came later.

::

    <data dir>/member/format       "1 0.1.0": the format's number, and the first petcd that reads it
    <data dir>/member              a file with the same first line, from format 2 on

A directory without the file has format 1: the number came after the format.  The number goes up
when an older program would misread the data, not when something is added that it can leave alone.

Programs that read no number, and the real etcd, look for the directory ``member``.  So a format
behind the first one keeps its data under another name (``member-2``), and puts a file in the place
of ``member``, in which a sentence for people follows the line: all of them stop there and change
nothing.  `docs/reference/data-directory.md` tells what else a new format needs.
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
    """Return when this version reads what is in the data directory `path`, or nothing is there.

    Raises DataDirNewer, DataDirUnusable.
    """
    member = os.path.join(path, "member")
    place = member if os.path.isfile(member) else os.path.join(member, _NAME)
    try:
        with open(place, "rb") as file:
            line = file.read(_LINE_BYTES_MAX).partition(b"\n")[0]
    except (FileNotFoundError, NotADirectoryError):
        return
    except OSError as error:
        raise DataDirUnusable(path, f"{place}: {error.strerror}") from error
    number, _, version = line.decode(errors="replace").strip().partition(" ")
    if not (number.isascii() and number.isdigit()):
        raise DataDirUnusable(path, f"{place} does not begin with a format number")
    if int(number) > FORMAT:
        raise DataDirNewer(path, int(number), version)


def write_format(member: str) -> None:
    """Put the number into the directory `member`, which is being made.  Raises OSError."""
    path = os.path.join(member, _NAME)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, FILE_MODE), "wb") as file:
        file.write(f"{FORMAT} {_FIRST_VERSION}\n".encode())
        file.flush()
        os.fsync(file.fileno())
    sync_directory(member)
