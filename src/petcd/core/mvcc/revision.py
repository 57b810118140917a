"""Revisions, the row format of the key bucket, and the record of a single change.

A revision is a pair (main, sub). Every request that changes the store gets the next main revision,
and the changes within that request are numbered by sub, starting at 0. A row of the key bucket is::

    main, 8 bytes big endian | "_" | sub, 8 bytes big endian | "t" if a tombstone
    -> encoded KeyValue (for a tombstone, only the key is set)

Iterating over the bucket therefore yields the history in chronological order. The compaction
revisions in the meta bucket use the same row key format.

Source: etcd's server/mvcc/revision.go and kvstore.go.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final

from petcd.wire.varint import uvarint

KEY_BUCKET: Final = b"key"
META_BUCKET: Final = b"meta"

_pack_row: Final = Struct(">QcQ").pack
# Decodes a row key into (main, sub).
unpack_row: Final = Struct(">QxQ").unpack_from
TOMBSTONE: Final = b"t"
ROW_BYTES: Final = 17  # a tombstone's row key is one byte longer

# Change types, as in mvccpb.Event.
PUT: Final = 0
DELETE: Final = 1
# The type of a `LargeRevision`.
LARGE: Final = -1
# A sub revision above all real ones. A read that ends at this sub revision sees all changes of its
# main revision.
SUB_END: Final = 1 << 60


class Change:
    """One put or delete, as it is delivered to watchers.

    Attributes:
        revision: The main revision of the change.
        sub: The sub revision of the change.
        kind: PUT or DELETE.
        kv: The event's encoded KeyValue. For a delete, only the key and mod_revision are set.
        prev_revision: The (main, sub) of the key's value before main revision ``revision``, or
            None if the key did not exist. ``Store.prev_kv(change)`` reads that value.
    """

    __slots__ = ("key", "kind", "kv", "prev_revision", "revision", "sub")

    def __init__(
        self,
        revision: int,
        sub: int,
        kind: int,
        key: bytes,
        kv: bytes,
        prev_revision: tuple[int, int] | None,
    ) -> None:
        self.revision = revision
        self.sub = sub
        self.kind = kind
        self.key = key
        self.kv = kv
        self.prev_revision = prev_revision

    def __repr__(self) -> str:
        kind = "DELETE" if self.kind else "PUT"
        return f"Change({self.revision}.{self.sub} {kind} {self.key!r} prev={self.prev_revision})"


class LargeRevision(Change):
    """Replaces the changes of a revision that has too many changes to hold in memory.

    ``Store.history`` reads the ``count`` changes of the revision. All changed keys are between
    ``first_key`` and ``last_key``, inclusive.
    """

    __slots__ = ("count", "first_key", "last_key")

    def __init__(self, *, revision: int, count: int, first_key: bytes, last_key: bytes) -> None:
        super().__init__(revision, 0, LARGE, b"", b"", None)
        self.count = count
        self.first_key = first_key
        self.last_key = last_key


def split_at_large(changes: list[Change]) -> Iterator[list[Change] | LargeRevision]:
    """Yield each `LargeRevision` in `changes`, and the lists of ordinary changes between them."""
    start = 0
    for position, change in enumerate(changes):
        if change.kind == LARGE:
            assert isinstance(change, LargeRevision), change
            if start < position:
                yield changes[start:position]
            yield change
            start = position + 1
    if start < len(changes):
        yield changes[start:] if start else changes


class TombstoneRun:
    """The tombstone rows of ``keys``, at consecutive sub revisions from (main, sub) on.

    The run shares the keys with the index, so a row takes 8 bytes of memory instead of about 200.
    Implements ``petcd.base.buckets.RowRun``.
    """

    __slots__ = ("_keys", "_start", "_sub")

    def __init__(self, keys: list[bytes], *, main: int, sub: int) -> None:
        self._keys = keys
        self._start = main.to_bytes(8, "big") + b"_"
        self._sub = sub

    def __len__(self) -> int:
        return len(self._keys)

    def bounds(self) -> tuple[bytes, bytes]:
        """Return the row keys of the first and the last tombstone."""
        return self._row(0), self._row(len(self._keys) - 1)

    def value_bytes(self) -> int:
        """Return the approximate total length of the values."""
        return sum([len(key) + 2 for key in self._keys])

    def rows(self) -> list[tuple[bytes, bytes]]:
        """Build the rows, in key order."""
        return [(self._row(n), tombstone_value(key)) for n, key in enumerate(self._keys)]

    def _row(self, n: int) -> bytes:
        return self._start + (self._sub + n).to_bytes(8, "big") + TOMBSTONE


def row_key(main: int, sub: int) -> bytes:
    """Return the row key of a put at (main, sub). For a tombstone, append ``TOMBSTONE``."""
    return _pack_row(main, b"_", sub)


def parse_row_key(row: bytes) -> tuple[int, int, bool]:
    """Decode a row key of the key bucket into (main, sub, is_tombstone)."""
    main, sub = unpack_row(row)
    return main, sub, len(row) > ROW_BYTES


def tombstone_value(key: bytes) -> bytes:
    """Return the value of a tombstone row: an encoded KeyValue with only the key set."""
    return b"\x0a" + uvarint(len(key)) + key


def mod_revision_field(main: int) -> bytes:
    """Encode ``main`` as the mod_revision field of a KeyValue.

    A tombstone row stores only the key. Appending this field to it gives the delete event's
    KeyValue.
    """
    return b"\x18" + uvarint(main)


def main_bound(main: int) -> bytes:
    """Return a key at which to start or end a scan of the key bucket.

    It sorts after all rows of revisions below ``main``, and before all other rows.
    """
    return max(main, 0).to_bytes(8, "big")
