"""A database view that the event loop lends to a backup thread, and can take back at any time.

While a view is open, LMDB cannot reuse freed pages, so the database file grows. A thread that hangs
on the backup directory must therefore not keep a view, and must not read a closed database later.
"""

import threading
from collections.abc import Callable, Iterator

from petcd.base.buckets import CHUNK_ROWS, Row
from petcd.storage.backend import View


class ViewClosed(Exception):
    """The event loop has taken the view back."""

    def __init__(self) -> None:
        super().__init__("reading the database was interrupted")


class SharedView:
    """Reads wait until the event loop provides the view. `reads` counts the chunks read so far."""

    def __init__(
        self, run_slow: Callable[[Callable[[], None]], object] = lambda job: job()
    ) -> None:
        """`run_slow` closes the view for the event loop, because that can free a replaced file."""
        self._run_slow = run_slow
        self._owner = threading.get_ident()
        self.reads = 0
        self.is_closed = False
        self._view: View | None = None
        self._is_settled = threading.Event()
        self._lock = threading.Lock()  # held while one chunk is read

    @property
    def is_settled(self) -> bool:
        """Whether reads no longer wait for the event loop."""
        return self._is_settled.is_set()

    def provide(self, view: View) -> None:
        """Take ownership of `view`, and let the reads start."""
        with self._lock:
            if self.is_closed:
                view.close()
            else:
                self._view = view
        self._is_settled.set()

    def close(self) -> None:
        """Release the view. Idempotent and callable from any thread."""
        self.is_closed = True
        with self._lock:
            view, self._view = self._view, None
            if view is not None and threading.get_ident() == self._owner:
                self._run_slow(view.close)
            elif view is not None:
                view.close()
        self._is_settled.set()

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """Yield the rows with ``start <= key < end`` in chunks. Raises ViewClosed."""
        self._is_settled.wait()
        chunks = None
        while True:
            if self.is_closed:  # checked outside the lock, so that `close` gets the lock promptly
                raise ViewClosed
            with self._lock:
                if self._view is None:
                    raise ViewClosed
                chunks = chunks or self._view.scan_chunks(bucket, start, end, rows)
                chunk = next(chunks, None)
            self.reads += 1
            if chunk is None:
                return
            yield chunk

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the value of one row, or None. Raises ViewClosed."""
        rows = [row for chunk in self.scan_chunks(bucket, key, key + b"\0", 2) for row in chunk]
        return rows[0][1] if rows else None
