"""Copies a database's pages while they are sent, so that the sender normally writes nothing.

    view --LMDB's copy--> socket pair --read--> the network
                               `--> spool file --read--> the network

As in etcd, the view stays open meanwhile. Commits therefore cannot reuse the pages that they free,
and a slow receiver would make the database file grow without limit. Once that growth reaches a part
of the copy's size, the remaining pages go to a spool file at the disk's speed, and the view closes.
The same happens after a defragmentation, because the view would keep the old file on the disk.

Without room for a spool file, the stream continues until its owner finds the disk nearly full. A
failed write, as at a disk quota, ends the stream, because the WAL then needs the file's space. The
member's next start deletes a spool file that an exit has left.

Invariant: the unread bytes of the spool file precede the bytes in the socket pair.
"""

import os
import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import IO, Final

import lmdb

from petcd.storage.disk_space import DiskSpace
from petcd.storage.errors import CopyFailed
from petcd.storage.lmdb.file_space import FileSpace
from petcd.storage.lmdb.pages import ENDS, ENDS_AT, FREE_PAGES_AT, PAGE_BYTES, TREE
from petcd.storage.lmdb.views import LmdbView
from petcd.storage.writeback import start_writeback

GROWTH_PART: Final = 16
_CHUNK_BYTES: Final = 1 << 20
_CHECK_INTERVAL_S: Final = 0.05


class PageStream:
    """An LMDB file of `size_bytes` that can be read once. Thread-safe.

    The stream owns the view, unless the constructor fails. `new_spool` creates a file that is
    deleted when it is closed. The streams of a disk share `spooling`, so that two of them do not
    count on the same free space. The stream closes once `is_stopped` is true.
    """

    def __init__(
        self,
        view: LmdbView,
        space: FileSpace,
        disk: DiskSpace,
        new_spool: Callable[[], IO[bytes]],
        spooling: threading.Lock,
        is_stopped: Callable[[], bool],
    ) -> None:
        self._view = view
        self._space = space
        self._disk = disk
        self._new_spool = new_spool
        self._is_stopped = is_stopped
        self._closed = threading.Event()
        self._spooling = spooling
        self._file_bytes_at_start, self._live_bytes_at_start = space.file_bytes, space.live_bytes
        self._lock = threading.Lock()  # for receiving, and for the spool file
        self._cancel_lock = threading.Lock()  # No socket is shut down while it is being closed.
        self._spool: IO[bytes] | None = None
        self._spool_offset = 0
        self._failure = ""
        self._output, self._input = socket.socketpair()
        self._copier = threading.Thread(target=self._copy, name="page-copy", daemon=True)
        self._spooler = threading.Thread(target=self._supervise, name="page-spool", daemon=True)
        with ExitStack() as on_failure:
            on_failure.callback(self._release)
            self._output.setblocking(True)  # The program may have set a default timeout.
            self._input.setblocking(True)
            self._input.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _CHUNK_BYTES)
            self._copier.start()
            self._front = self._receive_exactly(PAGE_BYTES[-1] + ENDS_AT + ENDS.size)
            self.size_bytes = _size_of(self._front)
            self._left_bytes = self.size_bytes - len(self._front)
            if self._left_bytes <= 0:
                raise CopyFailed("snapshot", "the meta page records too few pages")
            self._spooler.start()
            on_failure.pop_all()

    def open(self, mode: str = "rb") -> PageStream:
        """Return the reader, as `Path.open` does for a real file."""
        assert mode == "rb", mode
        return self

    def read(self, size: int) -> bytes:
        """Read up to `size` bytes, and b"" at the end. Raises CopyFailed, OSError."""
        with self._lock:
            self._check()
            data, self._front = self._front[:size], self._front[size:]
            if not data and self._spool is not None:
                data = os.pread(self._spool.fileno(), size, self._spool_offset)
                self._spool_offset += len(data)
            return data or self._receive(size)

    def close(self) -> None:
        """Make the copy and later reads fail, without blocking. Idempotent."""
        with self._cancel_lock:
            self._failure = self._failure or "the transfer was aborted"
            with suppress(OSError):  # LMDB cannot cancel a copy, but stops when a write fails.
                self._input.shutdown(socket.SHUT_RDWR)
        self._closed.set()

    def discard(self) -> None:
        """Close the stream, and wait until the view is closed and the spool file is deleted."""
        self.close()
        self._spooler.join()

    def _release(self) -> None:
        self.close()
        if self._copier.is_alive():
            self._copier.join()
        with self._lock:
            with self._cancel_lock:
                self._input.close()
                self._output.close()
            if self._spool is not None:
                with suppress(OSError):
                    self._spool.close()

    def _copy(self) -> None:
        try:
            self._view.copy_pages(self._input.fileno(), self.close)
        except (lmdb.Error, TypeError) as error:  # A system's unpatched LMDB causes the TypeError.
            self._failure = self._failure or str(error)
        finally:
            with suppress(OSError):
                self._input.shutdown(socket.SHUT_WR)

    def _supervise(self) -> None:
        try:
            while self._is_open():
                if not self._copier.is_alive():
                    self._view.close()
                elif self._view_wastes_space():
                    self._spool_rest()
                self._closed.wait(_CHECK_INTERVAL_S)
        finally:
            self.close()
            self._view.close()  # first, because deleting a large spool file is slow
            self._release()

    def _is_open(self) -> bool:
        return not (self._closed.is_set() or self._is_stopped())

    def _view_wastes_space(self) -> bool:
        new_data_bytes = max(0, self._space.live_bytes - self._live_bytes_at_start)
        growth_bytes = self._space.file_bytes - self._file_bytes_at_start - new_data_bytes
        return self._view.is_replaced or growth_bytes > self.size_bytes // GROWTH_PART

    def _spool_rest(self) -> None:
        if not self._spooling.acquire(blocking=False):
            return
        try:
            while self._is_open() and self._left_bytes and self._disk.has_room(self._left_bytes):
                self._spool_chunk()
        finally:
            self._spooling.release()

    def _spool_chunk(self) -> None:
        with self._lock:
            try:
                data = self._receive(_CHUNK_BYTES)
                self._spool = self._spool or self._new_spool()
                self._spool.write(data)
                self._spool.flush()
            except Exception as error:  # `read` reports it, and so never skips the lost chunk.
                self._failure = self._failure or repr(error)
                self.close()
                return
        start_writeback(self._spool.fileno())

    def _receive(self, size: int) -> bytes:
        """Return the next pages. The last ones are withheld unless the whole copy has succeeded."""
        data = self._receive_exactly(min(size, self._left_bytes))
        self._left_bytes -= len(data)
        if not self._left_bytes and self._output.recv(1):
            raise CopyFailed("snapshot", "the copy is longer than its meta page records")
        self._check()
        return data

    def _receive_exactly(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            part = self._output.recv(size - len(data), socket.MSG_WAITALL)
            if not part:
                raise CopyFailed("snapshot", self._failure or "the copy has ended early")
            data += part
        return data

    def _check(self) -> None:
        if self._failure:
            raise CopyFailed("snapshot", self._failure)


def _size_of(front: bytes) -> int:
    """Return the size of a compact copy, whose second meta page records its last page."""
    page_bytes: int = TREE.unpack_from(front, FREE_PAGES_AT)[0]
    last_page: int = ENDS.unpack_from(front, page_bytes + ENDS_AT)[0]
    return (last_page + 1) * page_bytes
