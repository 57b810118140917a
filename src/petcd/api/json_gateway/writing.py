"""Converts an encoded protobuf message to JSON, in the format of etcd's gateway.

    fields          order and names as in the .proto file; zero and empty fields are omitted
    64-bit numbers  strings; smaller integers are numbers
    bytes           base64; for plain mode see `plain_text`
    enums           names, or the number if it has no name

The conversion is a single pass over the bytes and creates no message objects. Fields may arrive in
any order. Response headers and key-value pairs make up most responses, so they have fast paths that
produce the same output.

Source: the documented behaviour of Go's jsonpb.
"""

from binascii import b2a_base64
from collections.abc import Generator
from typing import Final

from petcd.api.json_gateway.plain_text import write_plain
from petcd.api.json_gateway.shapes import Row, Shape, shape_of
from petcd.base import steps
from petcd.base.go_text.json_strings import end_of_chunk, quote_json
from petcd.wire.fast.hot import decode_kv, header_prefix
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue
from petcd.wire.varint import SIGN_64, read_varint
from petcd.wire.walking import (
    BOOL,
    BYTES,
    ENUM,
    INT32,
    INT64,
    MESSAGE,
    UINT64,
    VARINT,
    skip_field,
)

_TWO_64: Final = 1 << 64
# `write_message` may convert a message of this length: it has at most about 2,000 fields.
AT_ONCE_BYTES: Final = 4 << 10
# A step converts at most this many bytes, because converting costs more than copying.
CONVERTED_BYTES: Final = 128 << 10
# Wire tags of ResponseHeader fields.
REVISION_TAG: Final = 0x18
TERM_TAG: Final = 0x20


class _Header:
    """Caches the cluster ID and member ID with which every ResponseHeader starts.

    `encoded` holds the two fields as protobuf, and `written` holds them as JSON.
    """

    __slots__ = ("encoded", "written")

    def __init__(self) -> None:
        self.encoded = b""
        self.written = b""


_header: Final = _Header()


def write_message(shape: Shape, data: bytes) -> bytes:
    """Convert an encoded message to a JSON object.

    The encoding is not validated, so the message must come from a trusted service.
    """
    size = len(data)
    if 2 < size < 128 and data[1] == size - 2 and not shape.is_plain:  # e.g. a PutResponse
        row = shape.by_tag.get(data[0])
        if row is not None and row.shape is not None and row.shape.is_header:
            return b"{%b%b}" % (row.label, _write_header(row.shape, data, 2, size))
    return _object(shape, data, 0, size)


def _object(shape: Shape, data: bytes, pos: int, end: int) -> bytes:
    by_tag = shape.by_tag
    fields: dict[int, bytes] = {}
    lists: dict[int, list[bytes]] = {}
    while pos < end:
        tag = data[pos]
        pos += 1
        if tag > 127:
            tag, pos = read_varint(data, pos - 1)
        row = by_tag.get(tag)
        if row is None:
            pos = skip_field(data, pos, end, tag)
            continue
        number = data[pos]
        pos += 1
        if number > 127:
            number, pos = read_varint(data, pos - 1)
        if row.tag_type == VARINT:
            text = _number(row, number)
        else:
            text = _text(row, data, pos, pos + number)
            pos += number
        if row.is_list and not row.is_packed:
            elements = lists.get(row.number)
            if elements is None:
                elements = lists[row.number] = [row.label]
            elements.append(text)
        else:
            fields[row.number] = row.label + text
    for key, elements in lists.items():
        fields[key] = b"%b[%b]" % (elements[0], b",".join(elements[1:]))
    if shape.is_plain:
        fields = shape.zeros | fields
    return b"{%b}" % b",".join([fields[key] for key in sorted(fields)])


class _Field:
    """The JSON of one field of a large message, collected in parts."""

    __slots__ = ("is_list", "joined", "parts")

    def __init__(self, row: Row) -> None:
        self.is_list = row.is_list and not row.is_packed
        self.parts = [row.label, b"["] if self.is_list else [row.label]
        self.joined = 0
        """The number of items at the start of `parts` that are results of earlier `join` calls. The
        next call joins only the items after them."""

    def join(self) -> None:
        """Join the parts added since the last call. Joining millions of parts only at the end would
        block the event loop for a second."""
        self.parts[self.joined :] = [b"".join(self.parts[self.joined :])]
        self.joined = len(self.parts)


def write_steps(
    shape: Shape, data: bytes, pos: int, end: int
) -> Generator[None, None, list[bytes]]:
    """Convert a large message like `write_message`, but yield periodically so that other requests
    can run.

    Return the JSON as a list of parts. Used for ranges and transactions over many keys.
    """
    fields: dict[int, _Field] = {}
    count, full_at = 0, pos + CONVERTED_BYTES
    while pos < end:
        tag, pos = read_varint(data, pos)
        row = shape.by_tag.get(tag)
        if row is None:
            pos = skip_field(data, pos, end, tag)
            continue
        number, pos = read_varint(data, pos)
        field = fields.get(row.number)
        if field is not None and field.is_list:
            field.parts.append(b",")
        else:
            field = fields[row.number] = _Field(row)
        if row.tag_type == VARINT:
            field.parts.append(_number(row, number))
        else:
            start, pos = pos, pos + number
            inner = row.shape
            if inner is not None and number > (CONVERTED_BYTES if inner.is_pair else AT_ONCE_BYTES):
                field.join()
                field.parts += yield from write_steps(inner, data, start, pos)
                field.joined, count = len(field.parts), steps.STEP_ROWS
            elif number > CONVERTED_BYTES and row.kind >= BYTES:
                field.parts += yield from _long_text(row, data, start, pos)
            else:
                field.parts.append(_text(row, data, start, pos))
                count += 0 if inner is None or inner.is_pair else number // 8
        count += 1
        if count >= steps.STEP_ROWS or pos >= full_at:
            count, full_at = 0, pos + CONVERTED_BYTES
            field.join()
            yield
    written: list[bytes] = []
    for key in sorted(shape.zeros.keys() | fields.keys()):
        field = fields.get(key)
        if field is None:
            written += [b",", shape.zeros[key]]
        else:
            written += [b",", *field.parts, b"]" if field.is_list else b""]
    written[:1] = [b"{"]
    written.append(b"}")
    return written


def _long_text(row: Row, data: bytes, start: int, end: int) -> Generator[None, None, list[bytes]]:
    """Convert a long key, value or string like `_text`, one chunk per step."""
    is_text = False
    if row.is_text:
        is_text = yield from _is_utf8(data, start, end)
    parts = yield from _chunks(row, data, start, end, row.kind == BYTES and not is_text)
    return [b'{"base64":', *parts, b"}"] if row.is_text and not is_text else parts


def _chunks(
    row: Row, data: bytes, pos: int, end: int, as_base64: bool
) -> Generator[None, None, list[bytes]]:
    parts = [b'"']
    while pos < end:
        if as_base64:
            stop = min(pos + CONVERTED_BYTES // 3 * 3, end)
            parts.append(b2a_base64(data[pos:stop], newline=False))
        else:
            stop = end_of_chunk(data, pos + CONVERTED_BYTES, end)
            parts.append(_text(row, data, pos, stop)[1:-1])
        pos = stop
        yield
    return [*parts, b'"']


def _is_utf8(data: bytes, pos: int, end: int) -> Generator[None, None, bool]:
    while pos < end:
        stop = end_of_chunk(data, pos + CONVERTED_BYTES, end)
        try:
            data[pos:stop].decode()
        except UnicodeDecodeError:
            return False
        pos = stop
        yield
    return True


def _write_header(shape: Shape, data: bytes, start: int, end: int) -> bytes:
    known = _header.encoded
    pos = start + len(known)
    if known and pos < end and data[start:pos] == known and data[pos] == REVISION_TAG:
        revision, pos = read_varint(data, pos + 1)
        if pos < end and data[pos] == TERM_TAG:
            term, pos = read_varint(data, pos + 1)
            if pos == end and revision < SIGN_64:
                return b'%b,"revision":"%d","raft_term":"%d"}' % (_header.written, revision, term)
    _remember_header(data[start:end])
    return _object(shape, data, start, end)


def _remember_header(encoded: bytes) -> None:
    """Cache the cluster ID and member ID of this header, because later headers repeat them."""
    header = ResponseHeader.decode(encoded)
    if header.cluster_id and header.member_id:
        _header.encoded = header_prefix(header.cluster_id, header.member_id)
        ids = header.cluster_id, header.member_id
        _header.written = b'{"cluster_id":"%d","member_id":"%d"' % ids


def _write_pair(pair: bytes) -> bytes:
    key, created, modified, version, value, lease = decode_kv(pair)
    if not (key and created > 0 and modified > 0 and version > 0):
        return _object(shape_of(KeyValue), pair, 0, len(pair))
    written = b'{"key":"%b","create_revision":"%d","mod_revision":"%d","version":"%d"' % (
        b2a_base64(key, newline=False),
        created,
        modified,
        version,
    )
    if value:
        written += b',"value":"%b"' % b2a_base64(value, newline=False)
    return b'%b,"lease":"%d"}' % (written, lease) if lease else written + b"}"


def _write_plain_pair(pair: bytes) -> bytes:
    key, created, modified, version, value, lease = decode_kv(pair)
    return (
        b'{"key":%b,"create_revision":"%d","mod_revision":"%d","version":"%d","value":%b,'
        b'"lease":"%d"}' % (write_plain(key), created, modified, version, write_plain(value), lease)
    )


def _text(row: Row, data: bytes, start: int, end: int) -> bytes:
    """Convert a length-delimited field value to JSON."""
    if row.is_text:
        return write_plain(data[start:end])
    if row.kind == BYTES:
        return b'"%b"' % b2a_base64(data[start:end], newline=False)
    if row.kind == MESSAGE:
        assert row.shape is not None
        if row.shape.is_header:
            return _write_header(row.shape, data, start, end)
        if row.shape.is_pair:
            write = _write_plain_pair if row.shape.is_plain else _write_pair
            return write(data[start:end])
        return _object(row.shape, data, start, end)
    if not row.is_packed:
        return quote_json(data[start:end])
    numbers: list[bytes] = []
    while start < end:
        number, start = read_varint(data, start)
        numbers.append(_number(row, number))
    return b"[%b]" % b",".join(numbers)


def _number(row: Row, number: int) -> bytes:
    kind = row.kind
    if kind == INT64:
        return b'"%d"' % (number if number < SIGN_64 else number - _TWO_64)
    if kind == UINT64:
        return b'"%d"' % number
    if kind == BOOL:
        return b"true" if number else b"false"
    if kind in (ENUM, INT32):
        number = number if number < SIGN_64 else number - _TWO_64
        name = row.names.get(number)
        if name is not None:
            return b'"%b"' % name.encode()
    return b"%d" % number
