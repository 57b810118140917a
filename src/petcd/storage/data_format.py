"""The format number of a data directory, and the check that rejects newer formats.

::

    <data dir>/member/format       "2 0.3.0": format number, oldest petcd version that reads it
    <data dir>/member              a later format may make this a file with such a line

A directory without a ``format`` file has format 1: it was created before petcd wrote that file. The
number increases when an older petcd would misread the data, but not for additions that an older
petcd can safely ignore.

Format 2 adds checksums to the database, and `lmdb.conversion` converts between the two formats.
`CONTRIBUTING.md` lists the requirements for a new format.
"""

import os
from contextlib import suppress
from typing import Final

from petcd.base.output_file import OutputFile
from petcd.storage.anchors import confirm
from petcd.storage.errors import DataDirNewer, DataDirUnusable

FORMAT: Final = 2
_FIRST_VERSIONS: Final = {1: "0.1.0", 2: "0.3.0"}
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
    except FileNotFoundError, NotADirectoryError:
        return
    except OSError as error:
        raise DataDirUnusable(path, f"{format_path}: {error.strerror}") from error
    number, _, version = line.decode(errors="replace").strip().partition(" ")
    if not (number.isascii() and number.isdigit()):
        raise DataDirUnusable(path, f"{format_path} does not begin with a format number")
    if int(number) > FORMAT:
        raise DataDirNewer(path, int(number), version)


def write_format(member: str, number: int = FORMAT) -> bool:
    """Durably set the format of the directory `member`, and return whether the file was different.

    Raises OSError.
    """
    path, line = os.path.join(member, _NAME), f"{number} {_FIRST_VERSIONS[number]}\n".encode()
    with suppress(FileNotFoundError), open(path, "rb") as current:
        if current.read(_LINE_BYTES_MAX) == line:
            return False
    # `replace_file` keeps the owner, which fails if the member has only group access to its files.
    with OutputFile(confirm(path)) as output:
        output.file.write(line)
        output.publish()
    return True
