"""Converts a locked data directory from format 1 to format 2, which adds checksums.

The same copy replaces a database in which only LMDB's bookkeeping is corrupt (see `pages`).

::

    write the new database -> write the format file -> rename the database

Each step is atomic and synced. The format file says 2 whenever the database has checksums, and this
release recognizes a database's layout by its contents. A crash at any point therefore leaves a
directory that this release opens, and that older releases either reject or read correctly.
"""

import os
from contextlib import closing

from petcd.storage.data_format import write_format
from petcd.storage.datadir import DataDir
from petcd.storage.errors import CopyFailed
from petcd.storage.lmdb.backend import CONVERTED, LmdbBackend
from petcd.storage.lmdb.database_file import write_copy


def add_checksums(directory: DataDir, backend: LmdbBackend) -> None:
    """Convert the directory, whose database is open as `backend`, to format 2 if necessary.

    Pending writes are kept. Raises StorageError, OSError.
    """
    copy = None if backend.has_checksums else _write_copy(backend, checksums=True)
    write_format(directory.member_path)
    if copy is not None:
        backend.switch_to(copy)()


def rewrite(directory: DataDir, backend: LmdbBackend) -> None:
    """Replace the database with a copy of its verified rows, and keep the pending writes.

    Raises StorageError, OSError.
    """
    assert backend.path == directory.db_path, (backend.path, directory.db_path)
    backend.switch_to(_write_copy(backend, checksums=backend.has_checksums))()


def _write_copy(backend: LmdbBackend, *, checksums: bool) -> str:
    path = backend.path + CONVERTED
    with closing(backend.snapshot_view()) as view:
        try:
            write_copy(view, path, checksums=checksums, planned_bytes=backend.size())
        except CopyFailed as error:
            advice = f"rewriting the database needs space for a copy in {os.path.dirname(path)}"
            raise CopyFailed(path, f"{error.why}; {advice}") from error
    return path
