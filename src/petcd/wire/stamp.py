"""The stamp at the end of a Raft entry, which records who proposed the entry, and when.

    field 2047, 22 bytes: member ID (8), process ID (8), time in Unix milliseconds (6); big endian

The stamp is the last protobuf field of an InternalRaftRequest, a bare v2 request or a ConfChange.
etcd and petcd before 0.4.0 skip it as an unknown field, and write no stamps. Applying an entry
never depends on the stamp. `petcd.server.cycle.request_ids` explains what the stamp guarantees.

Field 2046 precedes the stamp with the value 1 if a member has proposed the entry without a client.
This mark tells an expiry from a client's request. petcd 0.7.0 also writes other values.

A snapshot record in the WAL ends with the stamp of the last stamped entry that it covers, if the
member knows that stamp.
"""

from typing import Final

from petcd.wire.codec import skip_field
from petcd.wire.varint import DecodeError, read_varint

STAMP_BYTES: Final = 25
OWN_MARK: Final = b"\xf0\x7f\x01"
_START: Final = b"\xfa\x7f\x16"  # the field's tag and length
_TIME_BYTES: Final = 6
_TIME_MS_MAX: Final = (1 << 48) - 1


def encode_stamp(origin: bytes, time_ms: int) -> bytes:
    """Return the stamp to append to an entry. `origin` is the member ID and the process ID."""
    return _START + origin + min(max(time_ms, 0), _TIME_MS_MAX).to_bytes(_TIME_BYTES, "big")


def is_stamp_at(data: bytes, position: int) -> bool:
    """Whether the rest of `data`, from the field boundary `position` on, is a stamp."""
    return (
        len(data) - position == STAMP_BYTES
        and data[position] == 0xFA
        and data[position + 1] == 0x7F
        and data[position + 2] == 0x16
    )


def stamp_of(data: bytes) -> bytes:
    """Return the end of an entry's payload if that has the form of a stamp, and otherwise b""."""
    start = len(data) - STAMP_BYTES
    return data[start:] if start >= 0 and is_stamp_at(data, start) else b""


def stamp_field(data: bytes) -> bytes:
    """Return the last field of a protobuf message if that field is a stamp, and otherwise b""."""
    stamp = stamp_of(data)
    return stamp if stamp and _is_field_boundary(data, len(data) - STAMP_BYTES) else b""


def has_own_mark(data: bytes) -> bool:
    """Whether `OWN_MARK` precedes the stamp of an entry's payload."""
    end = len(data) - STAMP_BYTES
    is_there = bool(stamp_of(data)) and data.endswith(OWN_MARK, 0, end)
    return is_there and _is_field_boundary(data, end - len(OWN_MARK))


def _is_field_boundary(data: bytes, boundary: int) -> bool:
    """A client's value or a member ID could resemble a stamp or a mark."""
    position = 0
    try:
        while position < boundary:
            tag, position = read_varint(data, position)
            position = skip_field(data, position, len(data), tag)
    except DecodeError, IndexError:
        return False
    return position == boundary


def proposal_ms(data: bytes) -> int:
    """Return the time in the stamp of an entry's payload, or 0 if the payload has no stamp."""
    return int.from_bytes(stamp_field(data)[-_TIME_BYTES:], "big")
