"""The records in snapshots and segments, and their binary encoding.

The encoding is part of backup format 1 (docs/reference/backup-format.md) and must never change.
The `framing` module adds lengths, checksums and encryption.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from petcd.base.buckets import Row
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import META_BUCKET, row_key

_ROWS, _CHANGES, _MARK, _HASH, _END = b"R", b"C", b"M", b"H", b"E"
_COUNT: Final = struct.Struct(">I")
_CHANGE_HEADER: Final = struct.Struct(">q?")
_MARK_FIELDS: Final = struct.Struct(">Qqqq")
_HASH_FIELDS: Final = struct.Struct(">qqI")


class Position(NamedTuple):
    """A state in a timeline. `index` also grows with changes that create no revision."""

    index: int  # type: ignore[assignment]
    revision: int


class Mark(NamedTuple):
    """States that the records so far form the complete state at a position and a wall-clock time.

    Times are milliseconds since the Unix epoch. The changes since the previous mark happened
    between `earliest_ms` and `time_ms`. An `earliest_ms` of 0 means shortly before `time_ms`.
    """

    index: int  # type: ignore[assignment]
    revision: int
    time_ms: int
    earliest_ms: int = 0

    @property
    def position(self) -> Position:
        """The mark's index and revision."""
        return Position(self.index, self.revision)


class Change(NamedTuple):
    """A put, or with a `value` of None a delete, in a bucket other than the key bucket.

    `revision` is the revision that the change's Raft entry created, or the store's revision if the
    entry created none. A delete with an empty `key` deletes all rows of the bucket.
    """

    revision: int
    bucket: bytes
    key: bytes
    value: bytes | None


class Rows(NamedTuple):
    """Database rows of one bucket, sorted by key."""

    bucket: bytes
    rows: list[Row]


class Changes(NamedTuple):
    """Changes in the order in which they happened."""

    changes: list[Change]


class Hash(NamedTuple):
    """The HashKV of `revision`, computed while the store was compacted at `compact_revision`."""

    revision: int
    compact_revision: int
    value: int


class End(NamedTuple):
    """The last record of a file: the file's own name, and the names of files written before it.

    `merged` is true for a segment that replaces its writer's segments in the same range.
    """

    timeline: str
    name: str
    previous: tuple[str, ...]
    merged: bool = False


Record = Rows | Changes | Mark | Hash | End


def compaction(revision: int, compact_revision: int) -> Change:
    """Return the change for a compaction that was applied while the store was at `revision`."""
    return Change(revision, META_BUCKET, SCHEDULED_COMPACT, row_key(compact_revision, 0))


def clear(revision: int, bucket: bytes) -> Change:
    """Return the change that deletes all rows of `bucket`."""
    return Change(revision, bucket, b"", None)


def encode_rows(bucket: bytes, flat: Sequence[bytes]) -> bytes:
    """Encode a `Rows` record from alternating keys and values, without a Python loop."""
    return _encode_strings(_ROWS, [bucket, *flat])


def encode(record: Changes | Mark | Hash | End) -> bytes:
    """Encode a record other than `Rows`."""
    if isinstance(record, Mark):
        return _MARK + _MARK_FIELDS.pack(*record)
    if isinstance(record, Hash):
        return _HASH + _HASH_FIELDS.pack(*record)
    if isinstance(record, End):
        return _END + json.dumps(record._asdict()).encode()
    strings: list[bytes] = []
    for revision, bucket, key, value in record.changes:
        strings += (_CHANGE_HEADER.pack(revision, value is None), bucket, key, value or b"")
    return _encode_strings(_CHANGES, strings)


def is_rows(data: bytes) -> bool:
    """Return whether `data` is an encoded `Rows` record."""
    return data[:1] == _ROWS


def decode(data: bytes) -> Record:
    """Decode a record. Raises ValueError if the record is malformed or of an unknown type."""
    try:
        return _decode(data[:1], data)
    except (struct.error, KeyError, TypeError, RecursionError) as error:
        raise ValueError(str(error)) from None


def _decode(kind: bytes, data: bytes) -> Record:
    if kind == _ROWS:
        bucket, *flat = _decode_strings(data)
        return Rows(bucket, list(zip(flat[::2], flat[1::2], strict=True)))
    if kind == _CHANGES:
        changes = []
        for header, bucket, key, value in zip(*[iter(_decode_strings(data))] * 4, strict=True):
            revision, is_delete = _CHANGE_HEADER.unpack(header)
            changes.append(Change(revision, bucket, key, None if is_delete else value))
        return Changes(changes)
    if kind == _MARK:
        return Mark(*_MARK_FIELDS.unpack(data[1:]))
    if kind == _HASH:
        return Hash(*_HASH_FIELDS.unpack(data[1:]))
    if kind == _END:
        fields = json.loads(data[1:])
        previous = tuple(map(str, fields["previous"]))
        return End(fields["timeline"], fields["name"], previous, fields["merged"])
    raise ValueError(f"unknown record type {kind!r}")


def _encode_strings(kind: bytes, strings: list[bytes]) -> bytes:
    lengths = struct.Struct(f">{len(strings) + 1}I").pack(len(strings), *map(len, strings))
    return b"".join([kind, lengths, *strings])


def _decode_strings(data: bytes) -> list[bytes]:
    (count,) = _COUNT.unpack_from(data, 1)
    start = 1 + _COUNT.size
    lengths = struct.Struct(f">{count}I").unpack_from(data, start)
    offsets = list(accumulate(lengths, initial=start + count * _COUNT.size))
    if offsets[-1] != len(data):
        raise ValueError("the lengths in a record do not add up")
    return [data[low:high] for low, high in pairwise(offsets)]
