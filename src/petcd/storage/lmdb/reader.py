"""Read-only access to the database of a running or stopped member, for offline tools.

LMDB registers the reader in its lock file, so a running member does not reuse the pages being read.
A member that starts during the read replaces the lock file, which loses the registration, and may
then overwrite those pages. The reader detects that the lock file was replaced and raises
ReadInterrupted.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import ExitStack

import lmdb

from petcd.base.buckets import Row
from petcd.storage.anchors import Held
from petcd.storage.backend import BUCKETS
from petcd.storage.checksums import Verifier
from petcd.storage.errors import (
    BackendCorrupt,
    DataDirUnusable,
    PidConflict,
    StorageError,
)
from petcd.storage.lmdb.database_file import LOCK, open_environment
from petcd.storage.lmdb.tables import open_tables
from petcd.storage.lmdb.views import LmdbView, Views


class ReadInterrupted(StorageError):
    """The member started, or its database was replaced, during the read."""

    def __init__(self, path: str) -> None:
        super().__init__(f"the member reopened {path} while it was being read; rerun the command")


class LmdbReader:
    """A read transaction on the last commit of the database at `path`.

    Raises BackendCorrupt, PidConflict.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        try:
            self._env = open_environment(path, read_only=True)
        except DataDirUnusable as error:
            if os.strerror(errno.EAGAIN) in str(error):
                raise PidConflict(path, os.getpid()) from None
            raise
        with ExitStack() as opened:
            opened.callback(self._env.close)
            self._lock = _hold(path + LOCK)
            if self._lock is not None:
                opened.callback(os.close, self._lock.fd)
            try:
                self._txn = self._env.begin()
                self._tables = open_tables(self._env, self._txn, Verifier(path), create=False)
            except lmdb.Error as error:
                raise BackendCorrupt(path, str(error)) from error
            self._opened = opened.pop_all()

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the value of a key, or None. Raises BackendCorrupt."""
        return self._tables[bucket].get(self._txn, key)

    def buckets(self) -> Iterator[tuple[bytes, Iterator[list[Row]]]]:
        """Yield each bucket's name and chunks of rows. Raises BackendCorrupt, ReadInterrupted."""
        view = LmdbView(self._env, self._txn, self._tables, Views())
        for name in BUCKETS:
            yield name, self._undisturbed(view.scan_chunks(name, b"", None))

    def _undisturbed(self, chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
        try:
            for chunk in chunks:
                self._check_registration()
                yield chunk
        except BackendCorrupt:
            self._check_registration()  # Reused pages look corrupt too.
            raise
        self._check_registration()

    def _check_registration(self) -> None:
        if self._lock.why_lost() if self._lock else os.path.exists(self._path + LOCK):
            raise ReadInterrupted(self._path)

    def close(self) -> None:
        """End the transaction and unregister the reader."""
        self._txn.abort()
        self._env.close()  # first, because closing any descriptor of a file drops its POSIX locks
        self._opened.close()


def _hold(path: str) -> Held | None:
    """Open the lock file, which may be missing on a read-only file system."""
    try:
        return Held.open(path)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise DataDirUnusable.from_os_error(path, error) from error
