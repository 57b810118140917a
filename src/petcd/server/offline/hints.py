"""What a member leaves for `replay`: where its WAL is, and whether the WAL is needed.

The last commit of the database is marked as final only while the WAL has no later entry. A start
therefore removes the mark before Raft runs.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from petcd.server.start.opening import Opened
from petcd.storage.errors import DiskFull, StorageError
from petcd.storage.files import replace_file
from petcd.storage.lmdb.backend import LmdbBackend

WAL_DIR_FILE: Final = "member/wal-dir"
"""The absolute paths of the data directory and of its --wal-dir, separated by a NUL byte."""


def note_start(opened: Opened, *, data_dir: str, wal_dir: str) -> None:
    """Record the WAL's location, and that the WAL may now grow. Blocks. Raises StorageError."""
    if opened.directory is None or not isinstance(opened.backend, LmdbBackend):
        return
    path = Path(opened.directory.lock.path_of(WAL_DIR_FILE))
    record = b"\0".join(os.fsencode(os.path.realpath(each)) for each in (data_dir, wal_dir))
    with suppress(OSError):  # Without the file, the offline commands ask for --wal-dir.
        if path.exists() and not (wal_dir and path.read_bytes() == record):
            path.unlink()
        if wal_dir and not path.exists():
            replace_file(str(path), record)
    with suppress(DiskFull):  # The first commit that fits removes the mark too.
        opened.backend.mark_final(False)


def note_stop(opened: Opened) -> None:
    """Mark the last commit as final if it has the member's whole log. Blocks."""
    member, backend = opened.member, opened.backend
    if isinstance(backend, LmdbBackend) and member.applied_index == member.log.last:
        with suppress(StorageError):
            backend.mark_final(True)


def recorded_wal_dir(data_dir: str) -> str:
    """Return the --wal-dir with which the member in `data_dir` last ran, or "".

    A copy of a data directory gets no WAL outside itself, because that WAL is the original's.
    """
    with suppress(OSError, ValueError):
        record = Path(data_dir, WAL_DIR_FILE).read_bytes()
        original, wal_dir = (Path(os.fsdecode(each)) for each in record.split(b"\0"))
        if wal_dir.is_relative_to(original):
            return os.path.join(data_dir, wal_dir.relative_to(original))
        if original.samefile(data_dir):
            return str(wal_dir)
    return ""
