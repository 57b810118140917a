"""The client's codecs for gets and puts, which create no message objects.

| function | message |
| --- | --- |
| ``range_one`` | encodes a RangeRequest for one key |
| ``put_pair`` | encodes a PutRequest |
| ``read_range`` | decodes a RangeResponse |
| ``read_put`` | decodes a PutResponse |

Like the decoders in the ``hot`` module, these decoders give the same result as the general codec
for all input. A ``Pair`` is a KeyValue as returned by ``hot.decode_kv``: (key, create_revision,
mod_revision, version, value, lease).
"""

from petcd.wire.fast.hot import decode_kv
from petcd.wire.kv import KeyValue, PutResponse, RangeResponse
from petcd.wire.varint import SIGN_64, DecodeError, read_varint, svarint, uvarint

__all__ = ["DecodeError", "Pair", "put_pair", "range_one", "read_put", "read_range"]

Pair = tuple[bytes, int, int, int, bytes, int]

_known_ids = b"none"
"""The encoded cluster ID and member ID of the last response header. They rarely change, so the
decoder skips them with one comparison instead of parsing them."""


def range_one(key: bytes) -> bytes:
    """Encode a RangeRequest for one key at the current revision."""
    return b"\x0a" + uvarint(len(key)) + key


def put_pair(key: bytes, value: bytes, lease: int) -> bytes:
    """An encoded PutRequest without options."""
    parts = [b"\x0a", uvarint(len(key)), key]
    if value:
        parts += (b"\x12", uvarint(len(value)), value)
    if lease:
        parts += (b"\x18", svarint(lease))
    return b"".join(parts)


def read_range(data: bytes) -> tuple[int, list[Pair], bool, int]:
    """Decode a RangeResponse into (revision, key-value pairs, more, count)."""
    found = _walk_range(data)
    if found is not None:
        return found
    response = RangeResponse.decode(data)
    revision = 0 if response.header is None else response.header.revision
    return revision, [pair_of(kv) for kv in response.kvs], response.more, response.count


def _walk_range(data: bytes) -> tuple[int, list[Pair], bool, int] | None:
    """Decode a RangeResponse whose fields are in field number order, as etcd writes them. Return
    None for any other input."""
    end = len(data)
    pairs: list[Pair] = []
    more, count = False, 0
    try:
        revision, pos = _walk_header(data)
        if pos < 0:
            return None
        while pos < end and data[pos] == 0x12:
            size, pos = read_varint(data, pos + 1)
            stop = pos + size
            if stop > end:
                return None
            pairs.append(decode_kv(data[pos:stop]))
            pos = stop
        if data[pos : pos + 2] == b"\x18\x01":
            more = True
            pos += 2
        if pos < end and data[pos] == 0x20:
            count, pos = read_varint(data, pos + 1)
    except IndexError, DecodeError:
        return None
    if pos != end or count >= SIGN_64:
        return None
    return revision, pairs, more, count


def read_put(data: bytes) -> tuple[int, Pair | None]:
    """Decode a PutResponse into (revision, previous key-value pair or None)."""
    try:
        revision, pos = _walk_header(data)
        if pos == len(data):
            return revision, None
    except IndexError, DecodeError:
        pass
    response = PutResponse.decode(data)
    revision = 0 if response.header is None else response.header.revision
    return revision, None if response.prev_kv is None else pair_of(response.prev_kv)


def _walk_header(data: bytes) -> tuple[int, int]:
    """Decode a response's header into (revision, position after the header).

    The position is negative unless the response starts with a header that has all four fields:
    cluster ID, member ID, revision and Raft term.
    """
    global _known_ids
    if data[0] != 0x0A or data[1] > 127 or data[2] != 0x08:
        return 0, -1
    end = data[1] + 2
    known = _known_ids  # read once, because another thread may replace it
    pos = 2 + len(known)
    if data[2:pos] != known:
        _, pos = read_varint(data, 3)
        if data[pos] != 0x10:
            return 0, -1
        _, pos = read_varint(data, pos + 1)
        _known_ids = data[2:pos]
    if data[pos] != 0x18:
        return 0, -1
    revision, pos = read_varint(data, pos + 1)
    if data[pos] != 0x20 or revision >= SIGN_64:
        return 0, -1
    if pos + 2 == end and data[pos + 1] < 128:
        return revision, end
    _, pos = read_varint(data, pos + 1)
    return (revision, end) if pos == end else (0, -1)


def pair_of(kv: KeyValue) -> Pair:
    """Convert a KeyValue message to a ``Pair`` tuple."""
    return kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.value, kv.lease
