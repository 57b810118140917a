"""A snapshot file that is generated while it is read, for a member that is low on disk space.

The receiver needs the total size before the first byte. In addition, the file starts with bbolt's
meta pages, whose contents are known only after all other pages are generated. The file is therefore
generated twice from the same view::

    first pass    view --> chunks, discarded     yields the size and the meta pages
    second pass   view --> meta pages, chunks    generated as they are read

An open view (a read transaction) prevents the database from reusing pages that were freed after the
view was opened, so the database file grows with every commit. The owner of a stream must therefore
always close the stream.

The `snapshots.store` module chooses between a stream and a file. This module has no timeout, so
callers must close a stream whose receiver has stopped reading.
"""

import threading
from collections.abc import Iterator

from petcd.storage.backend import View
from petcd.storage.errors import CopyFailed
from petcd.storage.snapshots.file import snapshot_chunks


class SnapshotStream:
    """A snapshot file that is generated on demand from a read-only view of the database.

    Thread-safe: a lock serializes reads and `close`.
    """

    __slots__ = ("_closed", "_lock", "_view", "front", "size_bytes")

    def __init__(self, view: View) -> None:
        """Generate the file once to learn its size, which takes about as long as writing it.

        The stream takes ownership of the view. If the constructor raises BackendCorrupt, the caller
        must close the view.
        """
        chunks = snapshot_chunks(view)
        for _ in chunks:
            pass
        self.front = chunks.front
        self.size_bytes = chunks.size_bytes
        self._view = view
        self._lock = threading.Lock()
        self._closed = False

    def open(self, mode: str = "rb") -> StreamReader:
        """Return a file-like reader of the snapshot, as `Path.open` does for a real file.

        Each reader starts at the beginning of the snapshot.
        """
        assert mode == "rb", mode
        return StreamReader(self, iter(snapshot_chunks(self._view)))

    def next_chunk(self, chunks: Iterator[bytes]) -> bytes:
        """Return the next chunk, or b"" at the end. Raises CopyFailed if the stream is closed."""
        with self._lock:
            if self._closed:
                raise CopyFailed("snapshot", "the transfer was aborted")
            return next(chunks, b"")

    def close(self) -> None:
        """Close the view. Idempotent."""
        with self._lock:
            self._closed = True
            self._view.close()


class StreamReader:
    """Reads a `SnapshotStream` once, from start to end, like a file. Only one thread at a time may
    use a reader."""

    __slots__ = ("_chunk", "_chunks", "_offset", "_stream")

    def __init__(self, stream: SnapshotStream, chunks: Iterator[bytes]) -> None:
        self._stream = stream
        self._chunks = chunks
        self._chunk = stream.front
        self._offset = 0  # Read position in the current chunk.

    def read(self, size: int) -> bytes:
        """Read `size` bytes, or fewer at the end. Raises CopyFailed, BackendCorrupt."""
        parts = []
        while size:
            if self._offset == len(self._chunk):
                self._chunk, self._offset = self._stream.next_chunk(self._chunks), 0
                if not self._chunk:
                    break
            part = self._chunk[self._offset : self._offset + size]
            self._offset += len(part)
            size -= len(part)
            parts.append(part)
        return b"".join(parts)

    def close(self) -> None:
        """Do nothing. The database view is closed by `SnapshotStream.close`, not by readers."""
