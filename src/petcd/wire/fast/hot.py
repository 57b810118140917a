"""Specialized codecs for the messages on the hot path.

The functions take and return plain values (bytes, ints and tuples) instead of message objects.

Each function gives the same result as the general codec (``codec``), but is several times faster
because it creates no message object:

=====================  ====================================  ================================
function               message                               used for
=====================  ====================================  ================================
parse_put              PutRequest                            every put, twice (check, apply)
parse_range_key        RangeRequest                          a plain get
internal_put, ...      InternalRaftRequest                   every write: entry data
raft_entry, ...        raftpb.Entry, walpb.Record            every write: WAL
encode_kv, ...         mvccpb.KeyValue                       every put: the key bucket
header_bytes, ...      ResponseHeader and the responses      every response
watch_event, ...       mvccpb.Event, WatchResponse           every event
=====================  ====================================  ================================

Encoders concatenate precomputed byte strings. Decoders expect the fields in the order that all
standard encoders use, and compare the tags with constants. On anything unexpected (a different
order, repeated or unknown fields, an unusually long field, corruption), a decoder falls back to the
general codec, which returns the result or raises ``DecodeError``. A decoder is therefore correct
for all input and fast for typical input.

Arguments named ``header``, ``kv``, ``prev_kv``, ``body`` and ``events`` are encoded messages and
are copied without being parsed. An integer that is out of range for its field raises ValueError.
Empty ``data`` in an entry or record represents Go's nil and is not written; etcd never writes empty
non-nil data.

The functions do not validate requests or apply defaults. Their caches affect only speed, never
results. The module avoids dynamic features so that mypyc can compile it.

Source: the Protocol Buffers encoding specification. Field numbers match the message classes.
"""

from typing import Final

from petcd.wire.codec import skip_field
from petcd.wire.internal import InternalRaftRequest, RequestHeader
from petcd.wire.kv import KeyValue, PutRequest
from petcd.wire.raftpb import Entry
from petcd.wire.stamp import is_stamp_at
from petcd.wire.varint import SIGN_64, DecodeError, read_varint, svarint, uvarint
from petcd.wire.walking import bytes_text, text_bytes
from petcd.wire.walpb import Record

__all__ = [
    "DecodeError",
    "decode_kv_key_meta",
    "decode_kv_meta",
    "encode_kv",
    "header_bytes",
    "header_prefix",
    "internal_put",
    "internal_request",
    "kv_key",
    "kv_value",
    "kv_without_value",
    "parse_internal",
    "parse_internal_header",
    "parse_put",
    "parse_raft_entry",
    "parse_range_key",
    "parse_signed",
    "parse_wal_record",
    "put_response",
    "raft_entry",
    "range_response",
    "uvarint",
    "wal_record",
    "watch_event",
    "watch_response",
]

TWO_64: Final = 1 << 64

Put = tuple[bytes, bytes, int, bool, bool, bool]

# ---------------------------------------------------------------- PutRequest, RangeRequest


def parse_put(body: bytes) -> Put:
    """Decode a PutRequest into (key, value, lease, prev_kv, ignore_value, ignore_lease).

    The fast path handles a key shorter than 128 bytes, followed by a value shorter than 2 MiB and
    optionally a lease.
    """
    size = len(body)
    if size < 2 or body[0] != 0x0A or body[1] > 127:
        return _parse_put(body)
    pos = body[1] + 2
    key = body[2:pos]
    if size - pos < 2 or body[pos] != 0x12:
        return _parse_put(body)
    length = body[pos + 1]
    pos += 2
    if length > 127:
        if size - pos < 2:
            return _parse_put(body)
        length = length & 127 | body[pos] << 7
        pos += 1
        if length > 16383:
            length = length & 16383 | body[pos] << 14
            pos += 1
            if length > 2097151:
                return _parse_put(body)
    end = pos + length
    if end == size:
        return key, body[pos:end], 0, False, False, False
    if end > size or body[end] != 0x18:
        return _parse_put(body)
    try:
        lease, after = read_varint(body, end + 1)
    except IndexError:
        raise DecodeError("PutRequest: truncated") from None
    if after != size:
        return _parse_put(body)
    if lease >= SIGN_64:
        lease -= TWO_64
    return key, body[pos:end], lease, False, False, False


def _parse_put(body: bytes) -> Put:
    put = PutRequest.decode(body)
    return put.key, put.value, put.lease, put.prev_kv, put.ignore_value, put.ignore_lease


def parse_range_key(body: bytes) -> bytes | None:
    """Return the key of a RangeRequest that is a plain get of one key at the current revision.

    The request qualifies only if it holds a non-empty key shorter than 16 KiB, optionally followed
    by ``serializable``, and no other field. For any other request the result is None, and the
    caller must use ``RangeRequest.decode``.
    """
    size = len(body)
    if size < 3 or body[0] != 0x0A:
        return None
    length = body[1]
    pos = 2
    if length > 127:
        length = length & 127 | body[2] << 7
        pos = 3
        if length > 16383:
            return None
    end = pos + length
    if length and (end == size or (end == size - 2 and body[end] == 0x38 and body[end + 1] == 1)):
        return body[pos:end]
    return None


# ---------------------------------------------------------------- KeyValue


def encode_kv(
    key: bytes, create_revision: int, mod_revision: int, version: int, value: bytes, lease: int
) -> bytes:
    """Encode a KeyValue, omitting zero and empty fields. A tombstone has only a key."""
    if not (key and create_revision > 0 and mod_revision > 0 and version > 0):
        return _encode_kv(key, create_revision, mod_revision, version, value, lease)
    revision = uvarint(mod_revision)
    pair = b"".join(
        (
            b"\x0a", uvarint(len(key)), key,
            b"\x10", revision if create_revision == mod_revision else uvarint(create_revision),
            b"\x18", revision,
            b"\x20", uvarint(version),
            b"\x2a" + uvarint(len(value)) if value else b"", value,
        )
    )  # fmt: skip
    return pair + b"\x30" + svarint(lease) if lease else pair


def _encode_kv(
    key: bytes, create_revision: int, mod_revision: int, version: int, value: bytes, lease: int
) -> bytes:
    return KeyValue(
        key=key,
        create_revision=create_revision,
        mod_revision=mod_revision,
        version=version,
        value=value,
        lease=lease,
    ).encode()


# (key start, key end, create_revision, mod_revision, version, value start, value end, lease)
_Walk = tuple[int, int, int, int, int, int, int, int]
# `_walk_kv` returns this value for input that needs the general codec. Returning None instead would
# force mypyc to allocate a Python object for every result.
_FALLBACK: Final[_Walk] = (-1, 0, 0, 0, 0, 0, 0, 0)


def _walk_kv(data: bytes) -> _Walk:
    """Locate the fields of a complete KeyValue or a tombstone, as ``encode_kv`` writes them.

    Returns a tuple that starts with -1 for any other input. If the KeyValue has no value, the
    value's start and end offsets are equal.
    """
    size = len(data)
    try:
        if data[0] != 0x0A:
            return _FALLBACK
        start, pos = data[1], 2
        if start > 127:
            start, pos = read_varint(data, 1)
        start, pos = pos, pos + start
        end = pos
        if end >= size:  # check before indexing, because a corrupt length may be huge
            return (start, end, 0, 0, 0, end, end, 0) if end == size else _FALLBACK
        if data[pos] != 0x10:
            return _FALLBACK
        create_revision, pos = read_varint(data, pos + 1)
        if data[pos] != 0x18:
            return _FALLBACK
        mod_revision, pos = read_varint(data, pos + 1)
        if data[pos] != 0x20:
            return _FALLBACK
        version, pos = read_varint(data, pos + 1)
        value_start = value_end = pos
        lease = 0
        if pos < size and data[pos] == 0x2A:
            length, value_start = read_varint(data, pos + 1)
            value_end = pos = value_start + length
        if pos < size and data[pos] == 0x30:
            lease, pos = read_varint(data, pos + 1)
            if lease >= SIGN_64:
                lease -= TWO_64
    except IndexError:
        return _FALLBACK
    if pos != size or (create_revision | mod_revision | version) >= SIGN_64:
        return _FALLBACK
    return start, end, create_revision, mod_revision, version, value_start, value_end, lease


def decode_kv_meta(data: bytes) -> tuple[int, int, int, int]:
    """Read a KeyValue's (create_revision, mod_revision, version, lease)."""
    walk = _walk_kv(data)
    if walk[0] < 0:
        kv = KeyValue.decode(data)
        return kv.create_revision, kv.mod_revision, kv.version, kv.lease
    return walk[2], walk[3], walk[4], walk[7]


def decode_kv_key_meta(data: bytes) -> tuple[bytes, int, int, int, int]:
    """Read a KeyValue's (key, create_revision, mod_revision, version, lease), not its value."""
    walk = _walk_kv(data)
    if walk[0] < 0:
        kv = KeyValue.decode(data)
        return kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.lease
    return data[walk[0] : walk[1]], walk[2], walk[3], walk[4], walk[7]


def decode_kv(data: bytes) -> tuple[bytes, int, int, int, bytes, int]:
    """Read a KeyValue: (key, create_revision, mod_revision, version, value, lease)."""
    walk = _walk_kv(data)
    if walk[0] < 0:
        kv = KeyValue.decode(data)
        return kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.value, kv.lease
    return data[walk[0] : walk[1]], walk[2], walk[3], walk[4], data[walk[5] : walk[6]], walk[7]


def kv_key(data: bytes) -> bytes:
    """Read a KeyValue's key."""
    walk = _walk_kv(data)
    return KeyValue.decode(data).key if walk[0] < 0 else data[walk[0] : walk[1]]


def kv_value(data: bytes) -> bytes:
    """Read a KeyValue's value."""
    walk = _walk_kv(data)
    return KeyValue.decode(data).value if walk[0] < 0 else data[walk[5] : walk[6]]


def kv_without_value(data: bytes) -> bytes:
    """Re-encode a KeyValue without its value, for ``keys_only``."""
    key, create_revision, mod_revision, version, lease = decode_kv_key_meta(data)
    return encode_kv(key, create_revision, mod_revision, version, b"", lease)


# ---------------------------------------------------------------- ResponseHeader and responses


def header_prefix(cluster_id: int, member_id: int) -> bytes:
    """The part of an encoded ResponseHeader that never changes while a member runs."""
    cluster = b"\x08" + uvarint(cluster_id) if cluster_id else b""
    return cluster + b"\x10" + uvarint(member_id) if member_id else cluster


def header_bytes(prefix: bytes, revision: int, raft_term: int) -> bytes:
    """Encode a ResponseHeader. ``prefix`` is the result of ``header_prefix``."""
    if revision > 0 and raft_term:
        return b"".join((prefix, b"\x18", uvarint(revision), b"\x20", uvarint(raft_term)))
    if revision:
        prefix += b"\x18" + svarint(revision)
    return prefix + b"\x20" + uvarint(raft_term) if raft_term else prefix


def put_response(header: bytes, prev_kv: bytes | None) -> bytes:
    """An encoded PutResponse."""
    if prev_kv is None:
        return b"\x0a" + uvarint(len(header)) + header
    return b"".join(
        (b"\x0a", uvarint(len(header)), header, b"\x12", uvarint(len(prev_kv)), prev_kv)
    )


def range_response(header: bytes, kvs: list[bytes], more: bool, count: int) -> bytes:
    """An encoded RangeResponse."""
    parts = [b"\x0a", uvarint(len(header)), header]
    for kv in kvs:
        parts += (b"\x12", uvarint(len(kv)), kv)
    if more:
        parts.append(b"\x18\x01")
    if count:
        parts += (b"\x20", svarint(count))
    return b"".join(parts)


# ---------------------------------------------------------------- Event, WatchResponse


def watch_event(kind: int, kv: bytes, prev_kv: bytes | None) -> bytes:
    """Encode an Event, including the tag and length of WatchResponse's ``events`` field.

    ``kind`` is 0 for PUT and 1 for DELETE. Concatenate the results to form the ``events`` argument
    of ``watch_response``.
    """
    parts = [b"\x08" + uvarint(kind) if kind else b"", b"\x12", uvarint(len(kv)), kv]
    if prev_kv is not None:
        parts += (b"\x1a", uvarint(len(prev_kv)), prev_kv)
    event = b"".join(parts)
    return b"\x5a" + uvarint(len(event)) + event


def watch_response(
    header: bytes,
    watch_id: int,
    events: bytes,
    created: bool = False,
    canceled: bool = False,
    compact_revision: int = 0,
    cancel_reason: str = "",
    fragment: bool = False,
) -> bytes:
    """Encode a WatchResponse. ``events`` is a concatenation of ``watch_event`` results."""
    parts = [b"\x0a", uvarint(len(header)), header]
    if watch_id:
        parts += (b"\x10", svarint(watch_id))
    if created:
        parts.append(b"\x18\x01")
    if canceled:
        parts.append(b"\x20\x01")
    if compact_revision:
        parts += (b"\x28", svarint(compact_revision))
    if cancel_reason:
        reason = cancel_reason.encode()
        parts += (b"\x32", uvarint(len(reason)), reason)
    if fragment:
        parts.append(b"\x38\x01")
    parts.append(events)
    return b"".join(parts)


# ---------------------------------------------------------------- InternalRaftRequest

_NUMBERS: Final = frozenset(f.number for f in InternalRaftRequest.FIELDS)
_ID_TAG: Final = 0x08
_HEADER_NUMBER: Final = 100
_LENGTH_TYPE: Final = 2
# `_HEADER_START[n]` encodes the start of an InternalRaftRequest's ``header`` field that contains
# only a request ID whose varint has `n` bytes. It consists of the field's tag, the field's length
# and the ID's tag.
_HEADER_START: Final = [b"\xa2\x06" + bytes((1 + id_bytes, 0x08)) for id_bytes in range(11)]
# A cache that speeds up decoding request IDs, which are long varints. The key is the varint without
# its first two bytes, and the value is what those remaining bytes encode: all bits of the ID except
# the lowest 14. A member's IDs are sequential, so these high bits rarely change.
_ID_HIGH_BITS_MAX: Final = 64
_id_high_bits: Final[dict[bytes, int]] = {}


def internal_put(request_id: int, put_body: bytes) -> bytes:
    """Encode an InternalRaftRequest that holds the encoded PutRequest ``put_body``, and a header
    with only the ID. ``request_id`` must be positive."""
    encoded_id = uvarint(request_id)
    start = _HEADER_START[len(encoded_id)]
    return b"".join((b"\x22", uvarint(len(put_body)), put_body, start, encoded_id))


def internal_request(
    request_id: int, field_number: int, body: bytes, username: str = "", auth_revision: int = 0
) -> bytes:
    """Encode an InternalRaftRequest with a header and the request field ``field_number``.

    ``username`` and ``auth_revision`` identify the caller when authentication is enabled.
    """
    if request_id and not username and not auth_revision and field_number < _HEADER_NUMBER:
        encoded_id = uvarint(request_id)
        tag, start = uvarint(field_number << 3 | _LENGTH_TYPE), _HEADER_START[len(encoded_id)]
        return b"".join((tag, uvarint(len(body)), body, start, encoded_id))
    header = b"\x08" + uvarint(request_id) if request_id else b""
    if username:
        name = text_bytes(username)
        header += b"\x12" + uvarint(len(name)) + name
    if auth_revision:
        header += b"\x18" + uvarint(auth_revision)
    header_field = b"\xa2\x06" + uvarint(len(header)) + header
    request = uvarint(field_number << 3 | _LENGTH_TYPE) + uvarint(len(body)) + body
    if field_number < _HEADER_NUMBER:
        return request + header_field
    return header_field + request


def parse_internal(data: bytes) -> tuple[int, int, bytes]:
    """Split an InternalRaftRequest into (request ID, request field number, field bytes).

    The ID is the legacy ``ID`` field or, if that is 0, header.ID. If no known request field is set,
    the number is 0 and the bytes are empty. The field's bytes are not parsed. Raises DecodeError if
    the message is malformed or contains two requests. A v2 Request that is not wrapped in an
    InternalRaftRequest looks like two requests, so callers use this error to detect such an entry
    (see the ``v2request`` module).
    """
    size = len(data)
    # Fast path: the message consists of one request field (numbered 2 to 11, and shorter than 16
    # KiB), a header that contains only the request ID, and possibly a stamp.
    if size > 2 and 0x10 < data[0] < 0x60 and data[0] & 7 == _LENGTH_TYPE:
        length = data[1]
        pos = 2
        if length > 127:
            length = length & 127 | data[2] << 7
            pos = 3
        end = pos + length
        if (
            length < 16384
            and size - end > 4
            and data[end] == 0xA2
            and data[end + 1] == 0x06
            and 1 < data[end + 2] < 128
            and data[end + 3] == _ID_TAG
        ):
            stop = end + 3 + data[end + 2]
            if stop == size or is_stamp_at(data, stop):
                request_id = _last_id(data, end + 4, stop)
                if request_id:
                    return request_id, data[0] >> 3, data[pos:end]
    old_id, header, number, body = _split_internal(data)
    if not old_id and header:
        old_id = RequestHeader.decode(header).ID
    return old_id, number, body


def _last_id(data: bytes, pos: int, stop: int) -> int:
    """Decode the varint at ``pos`` if it ends exactly at ``stop``, or else return 0."""
    rest = data[pos + 2 : stop]
    high_bits = _id_high_bits.get(rest)
    if high_bits is not None and data[pos] & data[pos + 1] > 127:
        return high_bits + (data[pos] & 127 | (data[pos + 1] & 127) << 7)
    if data[stop - 1] > 127:
        return 0
    request_id, after = read_varint(data, pos)
    if after != stop:
        return 0
    if rest:
        if len(_id_high_bits) >= _ID_HIGH_BITS_MAX:
            _id_high_bits.clear()
        _id_high_bits[rest] = request_id & ~16383
    return request_id


def parse_internal_header(data: bytes) -> tuple[int, str, int]:
    """Decode an InternalRaftRequest's header into (ID, username, auth_revision). Returns (0, "", 0)
    if there is no header."""
    header = RequestHeader.decode(_split_internal(data)[1])
    return header.ID, header.username, header.auth_revision


def parse_signed(data: bytes) -> tuple[int, int, bytes, str, int]:
    """Decode an InternalRaftRequest and the user identity in its header in one pass.

    Returns (request ID, request field number, field bytes, username, auth_revision), the combined
    results of ``parse_internal`` and ``parse_internal_header``.
    """
    size = len(data)
    # Fast path: the message consists of one short request field (numbered 2 to 11), a header that
    # contains the request ID, the username and the auth revision, and possibly a stamp.
    if size > 2 and 0x10 < data[0] < 0x60 and data[0] & 7 == _LENGTH_TYPE:
        length = data[1]
        start = 2
        if length > 127:
            length = length & 127 | data[2] << 7
            start = 3
        end = start + length
        if (
            length < 16384
            and size - end > 4
            and data[end : end + 2] == b"\xa2\x06"
            and data[end + 2] < 128
            and data[end + 3] == _ID_TAG
        ):
            try:
                request_id, pos = read_varint(data, end + 4)
                name_end = pos + 2 + data[pos + 1]
                if data[pos] == 0x12 and data[pos + 1] < 128 and data[name_end] == 0x18:
                    revision, after = read_varint(data, name_end + 1)
                    is_last = after == size or is_stamp_at(data, after)
                    if is_last and after == end + 3 + data[end + 2]:
                        username = bytes_text(data[pos + 2 : name_end])
                        return request_id, data[0] >> 3, data[start:end], username, revision
            except IndexError:
                pass
    old_id, encoded, number, body = _split_internal(data)
    header = RequestHeader.decode(encoded)
    return old_id or header.ID, number, body, header.username, header.auth_revision


def _split_internal(data: bytes) -> tuple[int, bytes, int, bytes]:
    """Return (legacy ``ID`` field, encoded header, request field number, field bytes).

    If a message field occurs twice, its bytes are concatenated, which merges the two messages.
    """
    old_id, header, number, body = 0, b"", 0, b""
    pos, size = 0, len(data)
    try:
        while pos < size:
            tag, pos = read_varint(data, pos)
            field_number = tag >> 3
            if tag == _ID_TAG:
                old_id, pos = read_varint(data, pos)
            elif field_number not in _NUMBERS:
                pos = skip_field(data, pos, size, tag)
            elif tag & 7 != _LENGTH_TYPE or field_number == 1:
                raise DecodeError(f"InternalRaftRequest: wrong wire type for field {field_number}")
            else:
                length, pos = read_varint(data, pos)
                end = pos + length
                if end > size:
                    raise DecodeError("InternalRaftRequest: truncated")
                if field_number == _HEADER_NUMBER:
                    header += data[pos:end]
                elif number in (0, field_number):
                    number, body = field_number, body + data[pos:end]
                else:
                    raise DecodeError(f"two requests in one entry: {number} and {field_number}")
                pos = end
    except IndexError:
        raise DecodeError("InternalRaftRequest: truncated") from None
    return old_id, header, number, body


# ---------------------------------------------------------------- raftpb.Entry, walpb.Record


def raft_entry(type: int, term: int, index: int, data: bytes) -> bytes:
    """An encoded raftpb.Entry; empty ``data`` is not written."""
    head = (b"\x08", uvarint(type), b"\x10", uvarint(term), b"\x18", uvarint(index))
    if data:
        return b"".join((*head, b"\x22", uvarint(len(data)), data))
    return b"".join(head)


def parse_raft_entry(data: bytes) -> tuple[int, int, int, bytes]:
    """Read a raftpb.Entry: (type, term, index, data); absent data is b""."""
    size = len(data)
    try:
        if data[0] == 0x08 and data[1] < 128 and data[2] == 0x10:
            term, pos = read_varint(data, 3)
            if data[pos] == 0x18:
                index, pos = read_varint(data, pos + 1)
                if pos == size:
                    return data[1], term, index, b""
                if data[pos] == 0x22:
                    length, pos = read_varint(data, pos + 1)
                    if pos + length == size:
                        return data[1], term, index, data[pos:]
    except IndexError:
        pass
    entry = Entry.decode(data)
    return entry.Type, entry.Term, entry.Index, entry.Data or b""


def wal_record(type: int, crc: int, data: bytes) -> bytes:
    """An encoded walpb.Record; empty ``data`` is not written."""
    head = (b"\x08", uvarint(type), b"\x10", uvarint(crc))
    if data:
        return b"".join((*head, b"\x1a", uvarint(len(data)), data))
    return b"".join(head)


def parse_wal_record(data: bytes) -> tuple[int, int, bytes]:
    """Read a walpb.Record: (type, crc, data); absent data is b""."""
    size = len(data)
    try:
        if data[0] == 0x08 and data[1] < 128 and data[2] == 0x10:
            crc, pos = read_varint(data, 3)
            if crc <= 0xFFFF_FFFF:
                if pos == size:
                    return data[1], crc, b""
                if data[pos] == 0x1A:
                    length, pos = read_varint(data, pos + 1)
                    if pos + length == size:
                        return data[1], crc, data[pos:]
    except IndexError:
        pass
    record = Record.decode(data)
    return record.type, record.crc, record.data or b""
