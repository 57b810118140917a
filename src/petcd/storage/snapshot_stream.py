"""A snapshot file that is on no disk: made while it is read, for a member without room for one.

A reader has to know the size before the first byte, and the file begins with what its writer knows
last.  So the file is made twice out of the same view::

    first     view --> pieces, dropped    what is left: the size and the front
    then      view --> front, pieces      as fast as they are read

An open view keeps the database from using again the pages that have changed since: its file grows
with every commit.  So whoever has a stream sees to it that it ends.

It does not do: deciding between this and a file (`snapshot_store`), noticing that nobody reads.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator

from petcd.storage.backend import View
from petcd.storage.errors import CopyFailed
from petcd.storage.snapshot_file import snapshot_pieces


class SnapshotStream:
    """The file that a view makes.  Any thread may call: reading and `close` wait for each other."""

    __slots__ = ("_closed", "_lock", "_view", "front", "size_bytes")

    def __init__(self, view: View) -> None:
        """Goes through everything, so it takes as long as to write the file.

        The view is the stream's, unless this raises BackendDamaged.
        """
        pieces = snapshot_pieces(view)
        for _ in pieces:
            pass
        self.front = pieces.front
        self.size_bytes = pieces.size_bytes
        self._view = view
        self._lock = threading.Lock()
        self._closed = False

    def open(self, mode: str = "rb") -> StreamReader:
        """Begin to read, as with a path; the next reader begins at the front again."""
        assert mode == "rb", mode
        return StreamReader(self, iter(snapshot_pieces(self._view)))

    def next_of(self, pieces: Iterator[bytes]) -> bytes:
        """The next piece, b"" behind the last.  Raises CopyFailed once the stream is closed."""
        with self._lock:
            if self._closed:
                raise CopyFailed("snapshot", "the transfer was aborted")
            return next(pieces, b"")

    def close(self) -> None:
        """Let the view go; a second call does nothing."""
        with self._lock:
            self._closed = True
            self._view.close()


class StreamReader:
    """One way through a stream; for one thread at a time."""

    __slots__ = ("_offset", "_piece", "_pieces", "_stream")

    def __init__(self, stream: SnapshotStream, pieces: Iterator[bytes]) -> None:
        self._stream = stream
        self._pieces = pieces
        self._piece = stream.front
        self._offset = 0  # of what comes next in the piece

    def read(self, size: int) -> bytes:
        """The next bytes; fewer at the end.  Raises CopyFailed, BackendDamaged."""
        parts = []
        while size:
            if self._offset == len(self._piece):
                self._piece, self._offset = self._stream.next_of(self._pieces), 0
                if not self._piece:
                    break
            part = self._piece[self._offset : self._offset + size]
            self._offset += len(part)
            size -= len(part)
            parts.append(part)
        return b"".join(parts)

    def close(self) -> None:
        """Nothing to let go of: that is the stream's."""
