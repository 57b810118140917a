"""What the state machines see of the backend: buckets of rows, sorted by key.

Reads see every earlier write, committed or not. What the room `storage` has beyond this (commits,
views, files) is the server's business.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Protocol

Row = tuple[bytes, bytes]

# Rows that a scan reads at a time; between two chunks other calls may come in.
CHUNK_ROWS: Final = 1000


class Lookup(Protocol):
    """Single values."""

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """The value, written or pending; None when there is none."""
        ...


class Rows(Protocol):
    """Rows in order: of a backend, or of a view of one."""

    def scan(self, bucket: bytes, start: bytes, end: bytes | None) -> Iterator[Row]:
        """The rows with ``start <= key < end`` in order; `end` None means to the last."""
        ...

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """The same in slices of up to `rows` rows: the fast way through a million.

        However long the values are, a slice has a few MiB at most; see `petcd.slices`.
        The iterator may be kept over writes; it need not show those below where it stands.
        """
        ...


class Buckets(Lookup, Rows, Protocol):
    """All of it, to read and write."""

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Set a value; the key is not empty."""
        ...

    def put_rising(self, bucket: bytes, keys: list[bytes], values: list[bytes]) -> None:
        """``put`` of at least one row; each key is above the one before."""
        ...

    def delete(self, bucket: bytes, key: bytes) -> None:
        """Remove a key; one that is not there is no error."""
        ...

    def scan(self, bucket: bytes, start: bytes, end: bytes | None, limit: int = 0) -> Iterator[Row]:
        """The rows with ``start <= key < end`` in order, pending ones included.

        `end` None means to the last, `limit` 0 means all.  The iterator may be kept over later
        calls: it reads ahead in chunks and sees later writes that lie beyond its chunk.
        """
        ...

    def size_in_use(self) -> int:
        """Bytes of the pages in use as of the last commit, plus an estimate of what is pending."""
        ...
