"""Read views of an LMDB file, which outlive later commits and even the file's replacement."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from typing import Any

from petcd.base.allocator import release_free_memory
from petcd.base.buckets import CHUNK_ROWS, Row
from petcd.storage.lmdb.database_file import SLEEP_S
from petcd.storage.lmdb.page_guard import PageGuard
from petcd.storage.lmdb.tables import Table
from petcd.storage.pending_writes import flatten


class Views:
    """The open read views of one database file.

    After a defragmentation or a snapshot has replaced the file, the old file stays open until its
    last view is closed.
    """

    __slots__ = ("guard", "open", "replaced")

    def __init__(self) -> None:
        self.open: set[LmdbView] = set()
        self.guard: PageGuard | None = None  # None if the file cannot be written
        # After the database file has been replaced, this holds the old LMDB environment and its
        # files until they are closed.
        self.replaced: list[ExitStack] = []

    def close_replaced(self) -> None:
        """Close the replaced file if it has no views. Can be slow, and runs on any thread."""
        if not self.open:
            with suppress(IndexError):  # Another thread closed it first.
                self.replaced.pop().close()
                self.close_guard()
                release_free_memory()  # LMDB kept the page buffers of its largest commit.

    def close_guard(self) -> None:
        """Close the guard's descriptor of the file."""
        if self.guard is not None:
            self.guard.close()


class LmdbView:
    """The LMDB implementation of ``backend.View``. It holds its own read transaction, so it keeps
    seeing the rows that were committed when it was opened."""

    __slots__ = ("_cancel_copy", "_env", "_lock", "_owner", "_tables", "_txn", "_views")

    def __init__(self, env: Any, txn: Any, tables: dict[bytes, Table], views: Views) -> None:
        self._env = env
        self._cancel_copy: Callable[[], None] | None = None
        self._lock = threading.Lock()  # The transaction must not end during a copy.
        self._owner = threading.get_ident()
        self._txn = txn
        self._tables = tables
        self._views = views
        views.open.add(self)

    def scan(self, bucket: bytes, start: bytes, end: bytes | None) -> Iterator[Row]:
        """Yield the rows with ``start <= key < end``, in key order."""
        return flatten(self.scan_chunks(bucket, start, end))

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """Yield the rows with ``start <= key < end`` in chunks. Raises BackendCorrupt.

        In a worker thread, sleeps after each chunk to let the event loop run.
        """
        sleep_s = 0.0 if threading.get_ident() == self._owner else SLEEP_S
        follows: bytes | None = start
        while follows is not None:
            chunk, follows = self._tables[bucket].rows(self._txn, follows, end, rows)
            if chunk:
                yield chunk
            if follows is not None:
                time.sleep(sleep_s)

    @property
    def is_replaced(self) -> bool:
        """Whether a defragmentation or a snapshot has replaced the view's file."""
        return bool(self._views.replaced)

    def copy_pages(self, fd: int, cancel: Callable[[], None]) -> None:
        """Write the pages in use as an LMDB file, without holding the GIL or verifying the rows.

        If another thread closes the view, it calls `cancel`, which must make the writes fail.
        """
        self._cancel_copy = cancel
        try:
            with self._lock:
                self._env.copyfd(fd, compact=True, txn=self._txn)
        finally:
            self._cancel_copy = None

    def scrub_free_list(self, position: int) -> int | None:
        """Run one step of `PageGuard.scrub` on the view's file."""
        guard = self._views.guard
        return None if guard is None else guard.scrub(position)

    def close(self) -> None:
        """Cancel and await a running copy, and end the transaction. Callable from any thread."""
        if (cancel := self._cancel_copy) is not None:
            cancel()
        with self._lock:
            if self not in self._views.open:
                return
            # Abort the transaction before unregistering this view, because another thread may close
            # the file as soon as no view is registered.
            self._txn.abort()
            self._views.open.discard(self)
            self._views.close_replaced()
