"""The state machines' interface to the storage backend: buckets of rows, sorted by key.

Reads see all earlier writes, including pending writes that the backend has not yet committed to
disk. The interface omits the other features of the `storage` package (commits, read views and
files), because only the `server` package uses them.
"""

from collections.abc import Iterator
from typing import Final, Protocol

Row = tuple[bytes, bytes]

# The default number of rows that a scan reads at a time. Other backend calls, including writes, may
# run between two reads of the same scan.
CHUNK_ROWS: Final = 1000


class Lookup(Protocol):
    """Read access to single rows."""

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return the key's committed or pending value, or None if there is none."""
        ...


class Rows(Protocol):
    """Ordered scans over a backend or over a read view of a backend."""

    def scan(self, bucket: bytes, start: bytes, end: bytes | None) -> Iterator[Row]:
        """Yield the rows with ``start <= key < end`` in key order.

        If `end` is None, the range has no upper bound.
        """
        ...

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = CHUNK_ROWS
    ) -> Iterator[list[Row]]:
        """Scan in chunks of up to `rows` rows, which is faster than `scan` for large ranges.

        A chunk holds at most a few MiB, however large the values are (see `petcd.base.steps`). The
        iterator remains valid across writes, but may miss writes to keys that it has already
        passed.
        """
        ...


class RowRun(Protocol):
    """A few hundred rows that are stored compactly, and built only when they are read."""

    def __len__(self) -> int:
        """Return the number of rows, which is at least 1."""
        ...

    def bounds(self) -> tuple[bytes, bytes]:
        """Return the keys of the first and the last row."""
        ...

    def value_bytes(self) -> int:
        """Return the approximate total length of the values."""
        ...

    def rows(self) -> list[Row]:
        """Build the rows, in key order. Callable from any thread."""
        ...


class Buckets(Lookup, Rows, Protocol):
    """Full read and write access to the backend."""

    def get_many(self, bucket: bytes, keys: list[bytes]) -> list[bytes]:
        """Return the values of rows that must exist and never change, faster than `get` would.

        The result ends early, with the value that exhausts one step's byte budget.
        """
        ...

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Set a key's value. The key must not be empty."""
        ...

    def put_run(self, bucket: bytes, run: RowRun) -> None:
        """Add tombstones whose keys are above all keys of the bucket.

        No later `put` may write a key between the first and the last key of the run.
        """
        ...

    def set_entry_open(self, is_open: bool) -> None:
        """Report whether a Raft entry is partly applied. The backend must not commit meanwhile."""
        ...

    def delete(self, bucket: bytes, key: bytes) -> None:
        """Delete a key. Deleting a missing key is not an error."""
        ...

    def deletes_left(self) -> int:
        """Return how many more old rows a compaction may delete before the next commit begins."""
        ...

    def scan(self, bucket: bytes, start: bytes, end: bytes | None, limit: int = 0) -> Iterator[Row]:
        """Yield the rows with ``start <= key < end`` in key order, including uncommitted writes.

        If `end` is None, the range has no upper bound. If `limit` is 0, the number of rows is
        unlimited. The caller may use other backend methods while iterating. The iterator reads rows
        ahead in chunks, so it sees a write made during the iteration if the written key sorts after
        the chunk that it has already read.
        """
        ...

    def size_in_use(self) -> int:
        """Return the size of the data, which the quota limits (see `petcd.storage.data_size`).

        A put counts at once. A row that is deleted or replaced counts until the next commit ends.
        """
        ...
