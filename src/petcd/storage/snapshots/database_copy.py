"""Lets tools that expect a snapshot file read a copy of petcd's database file, `member/snap/db`.

etcd's database file has the format of a snapshot without the trailing SHA-256, so etcd runbooks
copy that file and restore it with --skip-hash-check. petcd's database file has LMDB's format, so
this module provides the reader that makes those runbooks work with petcd.
"""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from tempfile import TemporaryDirectory

from petcd.storage.lmdb.database_file import LOCK
from petcd.storage.lmdb.pages import check_pages
from petcd.storage.lmdb.reader import LmdbReader


@contextmanager
def read_database_copy(path: str) -> Iterator[LmdbReader]:
    """Validate the copied LMDB database at `path`, and open it.

    Creates no files in the directory of `path`, which may be on a read-only disk. Raises
    StorageError, OSError.
    """
    check_pages(path)
    with TemporaryDirectory(prefix="etcdutl-") as directory:
        # LMDB creates its lock file next to the path that it opens. If a writable lock file already
        # exists, it may belong to a running member. Share that lock file, which keeps the member
        # from reusing the pages being read. Otherwise open the database through a symlink, so that
        # LMDB creates the lock file in the temporary directory.
        opened = os.path.realpath(path)
        if not os.access(opened + LOCK, os.W_OK):
            os.symlink(opened, link := os.path.join(directory, "db"))
            opened = link
        with closing(LmdbReader(opened)) as reader:
            yield reader
