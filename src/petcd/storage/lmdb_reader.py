"""The database of a member, running or stopped, as a tool sees it: to be read, never written.

LMDB registers the reader in its lock file, so that a member that runs leaves alone the pages which
are being read.  One that is started makes a new lock file, and knows nothing of readers before it:
what they read from then on is worth nothing, and they are told.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator

import lmdb

from petcd.buckets import Row
from petcd.storage.backend import BUCKETS
from petcd.storage.errors import (
    BackendDamaged,
    DataDirUnusable,
    ProcessNumberTaken,
    StorageError,
)
from petcd.storage.lmdb_backend import LOCK, LmdbView, Views, open_environment


class ReadingDisturbed(StorageError):
    """The member was started, or its database replaced, while it was read."""

    def __init__(self, path: str) -> None:
        super().__init__(f"the member reopened {path} while it was being read; rerun the command")


class LmdbReader:
    """The file `path` as of its last commit when it is opened.

    Raises BackendDamaged, ProcessNumberTaken.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        try:
            self._env = open_environment(path, read_only=True)
        except DataDirUnusable as error:
            if os.strerror(errno.EAGAIN) in str(error):
                raise ProcessNumberTaken(path, os.getpid()) from None
            raise
        self._lock = _identity(path + LOCK)
        try:
            self._txn = self._env.begin()
            self._databases = {
                name: self._env.open_db(name, self._txn, create=False) for name in BUCKETS
            }
        except lmdb.Error as error:
            self._env.close()
            raise BackendDamaged(path, str(error)) from error

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """One value.  Raises BackendDamaged."""
        try:
            value: bytes | None = self._txn.get(key, None, self._databases[bucket])
        except lmdb.Error as error:
            raise BackendDamaged(self._path, str(error)) from error
        return value

    def buckets(self) -> Iterator[tuple[bytes, Iterator[list[Row]]]]:
        """All rows, by bucket, in chunks.  Raises BackendDamaged, ReadingDisturbed."""
        view = LmdbView(self._path, self._txn, self._databases, Views())
        for name in BUCKETS:
            yield name, self._undisturbed(view.scan_chunks(name, b"", None))

    def _undisturbed(self, chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
        for chunk in chunks:
            self._check_registration()
            yield chunk
        self._check_registration()

    def _check_registration(self) -> None:
        if _identity(self._path + LOCK) != self._lock:
            raise ReadingDisturbed(self._path)

    def close(self) -> None:
        """The reader is not registered any more."""
        self._txn.abort()
        self._env.close()


def _identity(path: str) -> tuple[int, int] | None:
    """Which file has this name; None when there is none."""
    try:
        status = os.stat(path)
    except FileNotFoundError:
        return None
    return status.st_dev, status.st_ino
