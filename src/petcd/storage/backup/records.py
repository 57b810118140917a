"""The records in snapshots and segments, and their binary encoding.

The encoding is part of the backup format (contributing/backup-files.md).
The `framing` module adds lengths, checksums and encryption.
"""

import json
import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from petcd.base.buckets import Row
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import META_BUCKET, row_key

ORIGIN_KEY: Final = b"petcdOrigin"
"""The row of the `cluster` bucket in which a restore or recovery stores an `Origin`."""
_START, _ROWS, _CHANGES, _MARK, _HASH, _END = b"S", b"R", b"C", b"M", b"H", b"E"
_COUNT: Final = struct.Struct(">I")
_CHANGE_HEADER: Final = struct.Struct(">q?")
_MARK_FIELDS: Final = struct.Struct(">QqqqQ")
_FORMAT_1_MARK: Final = struct.Struct(">Qqqq")
_HASH_FIELDS: Final = struct.Struct(">qqI")


class Position(NamedTuple):
    """A state in a timeline. `index` also grows with changes that create no revision."""

    index: int  # type: ignore[assignment]
    revision: int


class Mark(NamedTuple):
    """States that the records so far form the complete state at a position and a wall-clock time.

    Times are milliseconds since the Unix epoch. The changes since the previous mark happened
    between `earliest_ms` and `time_ms`. An `earliest_ms` of 0 means shortly before `time_ms`.
    `auth` identifies the users and roles, or is 0 if they are unknown. Its high half only grows.
    """

    index: int  # type: ignore[assignment]
    revision: int
    time_ms: int
    earliest_ms: int = 0
    auth: int = 0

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

    `merged` is true for a segment that replaces its writer's segments in the same range. `digest`
    is the value of the run's hash chain after this file.
    """

    timeline: str
    name: str
    previous: tuple[str, ...]
    merged: bool = False
    digest: str = ""


class Origin(NamedTuple):
    """The parent of a restored or recovered cluster's timeline.

    Attributes:
        run: The last run of the parent's branch, or empty if it is unknown.
        revision: The branch point, which is the revision that was restored.
        last_revision: The parent's last revision at the time of the restore.
    """

    timeline: str
    run: str
    revision: int
    last_revision: int

    def encode(self) -> bytes:
        """Return the value of the row `ORIGIN_KEY`."""
        return "/".join(map(str, self)).encode()

    @staticmethod
    def parse(text: str) -> Origin | None:
        """Parse the value of the row `ORIGIN_KEY`. Return None if it is empty or malformed."""
        try:
            timeline, run, revision, last_revision = text.split("/")
            return Origin(timeline, run, int(revision), int(last_revision))
        except ValueError:
            return None


class Run(NamedTuple):
    """What all files of a run repeat, so that it outlives the run's first files.

    Attributes:
        parent: The name of the file whose history the run continues, or empty.
        origin: The cluster's encoded `Origin`, or empty.
        clock: `WallClock.id` of the writer.
        offset_ms: `WallClock.offset_ms` during the run.
        began_ms: The wall-clock time at which the run began.
    """

    parent: str = ""
    origin: str = ""
    clock: str = ""
    offset_ms: int = 0
    began_ms: int = 0


class Tail(NamedTuple):
    """The `Sample` of a snapshot's last revisions, and the `auth` of the snapshot's mark."""

    rows: tuple[tuple[int, int], ...] = ()
    complete: tuple[int, ...] = ()
    auth: int = 0


class Start(NamedTuple):
    """The first record of a file. `digest` is the value of the run's hash chain before the file."""

    run: Run = Run()
    digest: str = ""
    tail: Tail = Tail()


Record = Start | Rows | Changes | Mark | Hash | End


def compaction(revision: int, compact_revision: int) -> Change:
    """Return the change for a compaction that was applied while the store was at `revision`."""
    return Change(revision, META_BUCKET, SCHEDULED_COMPACT, row_key(compact_revision, 0))


def clear(revision: int, bucket: bytes) -> Change:
    """Return the change that deletes all rows of `bucket`."""
    return Change(revision, bucket, b"", None)


def encode_rows(bucket: bytes, flat: Sequence[bytes]) -> bytes:
    """Encode a `Rows` record from alternating keys and values, without a Python loop."""
    return _encode_strings(_ROWS, [bucket, *flat])


def encode(record: Start | Changes | Mark | Hash | End) -> bytes:
    """Encode a record other than `Rows`."""
    if isinstance(record, Mark):
        return _MARK + _MARK_FIELDS.pack(*record)
    if isinstance(record, Hash):
        return _HASH + _HASH_FIELDS.pack(*record)
    if isinstance(record, Start):
        fields = {"run": record.run._asdict(), "digest": record.digest, **record.tail._asdict()}
        return _START + json.dumps(fields).encode()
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
        layout = _FORMAT_1_MARK if len(data) == 1 + _FORMAT_1_MARK.size else _MARK_FIELDS
        return Mark(*layout.unpack(data[1:]))
    if kind == _START:
        fields = json.loads(data[1:])
        rows = tuple((revision, checksum) for revision, checksum in fields["rows"])
        tail = Tail(rows, tuple(fields["complete"]), fields["auth"])
        return Start(Run(**fields["run"]), fields["digest"], tail)
    if kind == _HASH:
        return Hash(*_HASH_FIELDS.unpack(data[1:]))
    if kind == _END:
        fields = json.loads(data[1:])
        previous = tuple(map(str, fields["previous"]))
        return End(
            fields["timeline"], fields["name"], previous, fields["merged"], fields.get("digest", "")
        )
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
