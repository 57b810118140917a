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
    ReadInterrupted,
)
from petcd.storage.lmdb.database_file import LOCK, open_environment
from petcd.storage.lmdb.tables import open_tables, read_last_commit
from petcd.storage.overlay import RowBatch
from petcd.storage.pending_writes import PendingWrites


class LmdbReader(PendingWrites):
    """A read transaction on the last commit of the database at `path`. Writes stay in memory.

    Raises BackendCorrupt, PidConflict.
    """

    def __init__(self, path: str) -> None:
        super().__init__(Verifier(path))
        self.path = path
        try:
            self._env = open_environment(path, read_only=True)
        except DataDirUnusable as error:
            if os.strerror(errno.EAGAIN) in str(error):
                raise PidConflict(path, os.getpid()) from None
            raise
        self._opened = ExitStack()
        try:
            self._lock = _hold(path + LOCK)
            if self._lock is not None:
                self._opened.callback(os.close, self._lock.fd)
            try:
                self._txn = self._env.begin()
                self._tables = open_tables(self._env, self._txn, self.verifier, create=False)
                self.last_commit = read_last_commit(self._txn)
            except lmdb.Error as error:
                raise BackendCorrupt(path, str(error)) from error
        except BaseException:
            self._env.close()
            self._opened.close()
            raise

    def buckets(self) -> Iterator[tuple[bytes, Iterator[list[Row]]]]:
        """Yield each bucket's name and chunks of rows. Raises BackendCorrupt, ReadInterrupted."""
        return iter([(name, self.scan_chunks(name, b"", None)) for name in BUCKETS])

    def size_in_use(self) -> int:
        """Return the size of the pending puts, because no quota applies to an offline tool."""
        return self.pending_data_bytes()

    def stored_get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the stored value of a key, or None. Raises BackendCorrupt."""
        return self._tables[bucket].get(self._txn, key)

    def stored_many(self, bucket: bytes, keys: list[bytes]) -> list[bytes]:
        """Return the stored values of the first `keys`. Raises BackendCorrupt."""
        return self._tables[bucket].get_many(self._txn, keys)

    def stored_rows(self, bucket: bytes, start: bytes, end: bytes | None, limit: int) -> RowBatch:
        """Return up to `limit` stored rows of a range. Raises BackendCorrupt, ReadInterrupted."""
        try:
            rows = self._tables[bucket].rows(self._txn, start, end, limit)
        except BackendCorrupt:
            self._check_registration()  # Reused pages look corrupt too.
            raise
        self._check_registration()
        return rows

    def _check_registration(self) -> None:
        if self._lock.why_lost() if self._lock else os.path.exists(self.path + LOCK):
            raise ReadInterrupted(self.path)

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
