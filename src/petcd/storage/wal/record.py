"""Encodes and decodes WAL records, singly and in batches.

::

    frame      8 bytes, little endian: the low 56 bits are the record's size; if the size is
               not a multiple of 8, the top byte is 0x80 | number of padding bytes (1..7)
    record     protobuf: 1 type (varint)  2 crc (varint)  3 data (bytes)
    padding    zero bytes up to the next multiple of 8

A zero frame marks the end of the written data, and the rest of the segment is preallocated space.
Every frame starts at a multiple of 8, so a frame never spans two sectors. ``crc`` is the running
CRC-32C over the data of all records so far, across segments. Each record is thus verified against
its predecessor. A CRC record has no data and only carries the running value.

```
type   name      data
1      METADATA  the argument of ``Wal.create`` (in etcd: member ID and cluster ID)
2      ENTRY     raftpb.Entry
3      STATE     raftpb.HardState
4      CRC       none; starts every segment
5      SNAPSHOT  walpb.Snapshot
```

``encode_entries`` is on the hot path of every write. A test verifies that its output equals that of
the generic codec. Other modules handle files, record order and corruption.

Source: etcd's record.proto and raft.proto, and the framing that etcd's WAL tools read.
"""

import struct
from collections.abc import Callable
from typing import Final

from google_crc32c import extend

from petcd.core.raft.changes import conf_state_from_wire, conf_state_to_wire
from petcd.core.raft.types import ConfState, Entry, HardState
from petcd.wire import raftpb, walpb
from petcd.wire.varint import MORE, uvarint

METADATA: Final = 1
ENTRY: Final = 2
STATE: Final = 3
CRC: Final = 4
SNAPSHOT: Final = 5

FRAME_BYTES: Final = 8
SIZE_MASK: Final = (1 << 56) - 1

# A record larger than this is treated as corrupt. The API limits entries to a few megabytes (1.5
# MiB by default), and etcd's hard limit is 1 GiB of protobuf.
RECORD_BYTES_MAX: Final = 1 << 30

pack_frame: Final = struct.Struct("<Q").pack
_extend: Final[Callable[[int, bytes], int]] = extend

# A CRC of at least this value takes five bytes as a varint. _CRC_TOP maps the top four bits of such
# a CRC to the varint's fifth byte.
_CRC_FULL: Final = 1 << 28
_CRC_TOP: Final = [bytes((i,)) for i in range(16)]
# Data of this size or more is checksummed in place instead of being copied into one buffer.
_COPIED_BYTES: Final = 4096

_FRAME_FLAGS: Final = [0] + [(0x80 | 8 - i) << 56 for i in range(1, 8)]
_PADDING: Final = [b""] + [bytes(8 - i) for i in range(1, 8)]
_ENTRY_START: Final = bytes((0x08, ENTRY, 0x10))
# Cache of the bytes that surround an encoded entry in its record, keyed by the entry's size: [bytes
# before the CRC, bytes between the CRC and the entry, padding]. The cached bytes are valid only if
# the CRC is a five-byte varint.
_framings: Final[dict[int, list[bytes]]] = {}


def encode_record(kind: int, crc: int, data: bytes | None) -> bytes:
    """Encode a record with its frame and padding. `crc` is the running CRC including `data`."""
    if data is None:
        body = b"\x08%b\x10%b" % (uvarint(kind), _crc_varint(crc))
    else:
        body = b"\x08%b\x10%b\x1a%b%b" % (uvarint(kind), _crc_varint(crc), uvarint(len(data)), data)
    size = len(body)
    return b"%b%b%b" % (pack_frame(size | _FRAME_FLAGS[size & 7]), body, _PADDING[size & 7])


def _crc_varint(crc: int) -> bytes:
    """Encode a CRC as a varint.

    This bypasses the cache in `uvarint`, which would not help because CRCs rarely repeat.
    """
    if crc < _CRC_FULL:
        return uvarint(crc)
    return b"".join(
        (
            MORE[crc & 127], MORE[crc >> 7 & 127], MORE[crc >> 14 & 127], MORE[crc >> 21 & 127],
            _CRC_TOP[crc >> 28],
        )
    )  # fmt: skip


def encode_entries(entries: list[Entry], crc: int, out: list[bytes]) -> int:
    """Encode `entries` as WAL records, and return the running CRC after the last record.

    The records are appended to `out` as byte strings, which the caller must concatenate.

    The entries of a batch almost always share type and term and have consecutive indexes. The parts
    that consecutive entries share are encoded only once: the type and term fields, the upper bits
    of the index, and the frame and length fields, which depend only on the entry's size.
    """
    kind = term = base = size = -1
    head = index_end = between = b""
    framing: list[bytes] = []
    for entry in entries:
        data, low = entry.data, entry.index - base
        if entry.term != term or entry.type != kind or not 0 <= low < 128:
            low = entry.index & 127
            kind, term, base, size = entry.type, entry.term, entry.index - low, -1
            head = b"\x08%b\x10%b\x18" % (uvarint(kind), uvarint(term))
            index_end = uvarint(base >> 7) + b'"'
        if len(data) != size:
            if not base or not 0 < len(data) < _COPIED_BYTES:
                crc = _encode_entry(head + uvarint(entry.index), data, crc, out)
                continue
            size = len(data)
            between = index_end + uvarint(size)
            entry_bytes = len(head) + 1 + len(between) + size
            framing = _framings.get(entry_bytes) or _framing(entry_bytes)
        encoded = b"".join((head, MORE[low], between, data))
        crc = _extend(crc, encoded)
        if crc < _CRC_FULL:
            out.append(encode_record(ENTRY, crc, encoded))
            continue
        out += (
            framing[0],
            MORE[crc & 127], MORE[crc >> 7 & 127], MORE[crc >> 14 & 127], MORE[crc >> 21 & 127],
            _CRC_TOP[crc >> 28],
            framing[1], encoded, framing[2],
        )  # fmt: skip
    return crc


def _framing(entry_bytes: int) -> list[bytes]:
    length = b"\x1a" + uvarint(entry_bytes)
    size = len(_ENTRY_START) + 5 + len(length) + entry_bytes
    frame = pack_frame(size | _FRAME_FLAGS[size & 7])
    framing = _framings[entry_bytes] = [frame + _ENTRY_START, length, _PADDING[size & 7]]
    return framing


def _encode_entry(start: bytes, data: bytes, crc: int, out: list[bytes]) -> int:
    """Append one entry's record to `out` without copying `data`, and return the running CRC.

    `start` is the encoding of the entry's type, term and index fields.
    """
    if data:
        start += b'"' + uvarint(len(data))
    crc = _extend(_extend(crc, start), data)
    length = uvarint(len(start) + len(data))
    head = b"".join((_ENTRY_START, _crc_varint(crc), b"\x1a", length, start))
    size = len(head) + len(data)
    out += (pack_frame(size | _FRAME_FLAGS[size & 7]), head, data, _PADDING[size & 7])
    return crc


def encode_hard_state(state: HardState) -> bytes:
    """Encode the data of a STATE record."""
    return b"\x08%b\x10%b\x18%b" % (uvarint(state.term), uvarint(state.vote), uvarint(state.commit))


def encode_snapshot(index: int, term: int, conf_state: ConfState | None) -> bytes:
    """Encode the data of a SNAPSHOT record."""
    conf = None if conf_state is None else conf_state_to_wire(conf_state)
    return walpb.Snapshot(index=index, term=term, conf_state=conf).encode()


class SnapshotRecord:
    """A decoded SNAPSHOT record. `conf_state` is None if etcd before 3.5 wrote the record."""

    __slots__ = ("conf_state", "index", "term")

    def __init__(self, index: int, term: int, conf_state: ConfState | None = None) -> None:
        self.index = index
        self.term = term
        self.conf_state = conf_state

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, SnapshotRecord):
            return NotImplemented
        return (self.index, self.term, self.conf_state) == (
            other.index,
            other.term,
            other.conf_state,
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"SnapshotRecord(index={self.index}, term={self.term}, {self.conf_state})"


def parse_hard_state(data: bytes) -> HardState:
    """Decode the data of a STATE record. Raises DecodeError."""
    state = raftpb.HardState.decode(data)
    return HardState(state.term, state.vote, state.commit)


def parse_snapshot(data: bytes) -> SnapshotRecord:
    """Decode the data of a SNAPSHOT record. Raises DecodeError."""
    snapshot = walpb.Snapshot.decode(data)
    conf = snapshot.conf_state
    if conf is None:
        return SnapshotRecord(snapshot.index, snapshot.term)
    return SnapshotRecord(snapshot.index, snapshot.term, conf_state_from_wire(conf))
