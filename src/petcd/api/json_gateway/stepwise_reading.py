"""Converts JSON of any length to an encoded protobuf message, in short steps.

This module only divides long objects, arrays and strings. The rules and error messages are in
`reading`, which converts every short value. A long value that has the wrong type for its field is
replaced by a short value of that type, so that `reading` reports the mismatch.
"""

from collections.abc import Generator
from typing import Any, Final

from petcd.api.json_gateway.base64 import NotBase64, base64_steps
from petcd.api.json_gateway.plain_text import MARK, NotPlain, read_plain
from petcd.api.json_gateway.reading import (
    Encoded,
    InvalidMessage,
    OddNumber,
    append_bytes,
    encode_field,
    encode_text,
    encode_value,
    fields_of,
    in_range,
    read_integer,
    read_value,
    text_of,
)
from petcd.api.json_gateway.shapes import Row, Shape
from petcd.base.go_text.json_documents import ARRAY, NULL, OBJECT, STRING, Document, Span
from petcd.base.go_text.json_syntax import SHORT_BYTES, TOO_DEEP, JsonFault
from petcd.wire.varint import MASK_64, uvarint
from petcd.wire.walking import BOOL, BYTES, ENUM, MESSAGE

_Bytes = Generator[None, None, bytes]
_BROKEN: Final = "surrogateescape"


def read_steps(shape: Shape, body: bytes, pos: int) -> Generator[None, None, tuple[bytes, int]]:
    """Convert the first JSON value of `body` from `pos` on. Raises `InvalidMessage`.

    Returns the encoded message and the position after the value, or (b"", 0) if there is no value.
    """
    document = Document(body)
    try:
        span = yield from document.scan(pos)
        if span is None:
            return b"", 0
        return (yield from _message(document, shape, span)), span[1]
    except (JsonFault, NotBase64, NotPlain) as error:
        raise InvalidMessage(str(error)) from None
    except RecursionError:
        raise InvalidMessage(TOO_DEEP) from None


def _value(document: Document, span: Span) -> Any:
    """Parse a short value. For a long value, return a short value of the same JSON type."""
    start, end = span
    if document.is_short(span):
        return read_value(text_of(document.text[start:end]), 0)[0]
    kind = document.kind(span)
    if kind in (OBJECT, ARRAY):
        return {} if kind == OBJECT else []
    if kind == STRING:
        return next(document.chunks(span, _BROKEN))[:SHORT_BYTES]
    return OddNumber(text_of(document.text[start : start + SHORT_BYTES]) + "...")


def _is_long(document: Document, span: Span, kind: int) -> bool:
    return not document.is_short(span) and document.kind(span) == kind


def _message(document: Document, shape: Shape, span: Span) -> _Bytes:
    if not _is_long(document, span, OBJECT):
        return encode_value(shape, _value(document, span))
    yield
    given: dict[str, Any] = {}
    for member in document.members(span):
        if member is None:
            yield
        elif member[0] in shape.by_name:
            given[member[0]] = None if document.kind(member[1]) == NULL else member[1]
    converted: dict[str, Encoded] = {}
    for _, row, inner in fields_of(shape, given):
        if not row.is_list:
            data = yield from _field(document, row, inner, False)
        elif _is_long(document, inner, ARRAY):
            data = yield from _list(document, row, inner)
        else:
            data = encode_value(shape, {row.name: _value(document, inner)})
        converted[row.name] = Encoded(data)
        if inner[1] - inner[0] > SHORT_BYTES // 4:
            yield
    return encode_value(shape, converted)


def _list(document: Document, row: Row, span: Span) -> _Bytes:
    parts = bytearray()
    for element in document.children(span):
        if element is None:
            yield
        elif row.is_packed:
            number = yield from _number(document, row, element)
            parts += uvarint(read_integer(row, number) & MASK_64)
        else:
            parts += yield from _field(document, row, element, True)
    if row.is_packed and parts:
        return b"".join((row.tag, uvarint(len(parts)), parts))
    return bytes(parts)


def _field(document: Document, row: Row, span: Span, is_element: bool) -> _Bytes:
    out: list[bytes] = []
    kind = 0 if document.is_short(span) else document.kind(span)
    if row.kind < BYTES:
        encode_field(out, row, (yield from _number(document, row, span)), is_element)
        return b"".join(out)
    if row.shape is not None and kind == OBJECT:
        body = yield from _message(document, row.shape, span)
    elif row.kind != MESSAGE and kind == STRING:
        body = yield from _string(document, row, span)
    elif row.is_text and kind == OBJECT:
        body = yield from _marked_base64(document, span)
    elif row.kind == BYTES and not row.is_text and kind == ARRAY:
        body = yield from _byte_array(document, span)
    else:
        encode_field(out, row, _value(document, span), is_element)
        return b"".join(out)
    append_bytes(out, row, body, is_element)
    return b"".join(out)


def _number(document: Document, row: Row, span: Span) -> Generator[None, None, Any]:
    """Return a short value for a numeric field. A long string holds a JSON value of its own."""
    if row.kind in (BOOL, ENUM) or not _is_long(document, span, STRING):
        return _value(document, span)
    inner = Document((yield from _content(document, span)))
    value = _value(inner, (yield from inner.scan_whole()))
    return '""' if type(value) is str else value


def _string(document: Document, row: Row, span: Span) -> _Bytes:
    if row.kind == BYTES and not row.is_text:
        return (yield from base64_steps((yield from _content(document, span))))
    parts = bytearray()
    for chunk in document.chunks(span, _BROKEN):
        parts += read_plain(chunk) if row.is_text else encode_text(chunk)
        yield
    return bytes(parts)


def _content(document: Document, span: Span) -> _Bytes:
    """Return the content of a string as UTF-8."""
    parts = bytearray()
    for chunk in document.chunks(span, _BROKEN):
        parts += chunk.encode("utf-8", "replace")
        yield
    return bytes(parts)


def _marked_base64(document: Document, span: Span) -> _Bytes:
    """Convert plain mode's `{"base64":"..."}`."""
    value: Span | None = None
    for member in document.members(span):
        if member is None:
            yield
        elif member[0] == MARK:
            value = member[1]
        else:
            raise NotPlain
    if value is None or document.kind(value) != STRING:
        raise NotPlain
    return (yield from base64_steps((yield from _content(document, value))))


def _byte_array(document: Document, span: Span) -> _Bytes:
    numbers = bytearray()
    for element in document.children(span):
        if element is None:
            yield
        else:
            numbers.append(in_range(_value(document, element), "uint8", 0, 255))
    return bytes(numbers)
