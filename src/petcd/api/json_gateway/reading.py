"""Converts JSON to an encoded protobuf message, with the rules of etcd's gateway.

    field names     as in the .proto file or in lowerCamelCase, which wins if both are present;
                    unknown fields are ignored, and null is treated as absent
    64-bit numbers  numbers or strings
    bytes           base64 or an array of numbers; for plain mode see `plain_text`
    enums           names or numbers
    oneofs          if several members are set, the highest field number wins

Error messages match Go's, and fields are validated in the order of the .proto file.

These functions convert a value in one step, so they are for light input (`is_light_json`). The
`stepwise_reading` module divides other input into short values, and passes those to this module.

Source: the documented behaviour of Go's jsonpb and encoding/json, checked against an etcd server.
"""

import json
import re
from typing import Any, Final

from petcd.api.json_gateway.base64 import NotBase64, decode_base64
from petcd.api.json_gateway.plain_text import NotPlain, read_plain
from petcd.api.json_gateway.shapes import Row, Shape
from petcd.base.go_text.json_syntax import TOO_DEEP, json_fault, reject_constant, whole_json_fault
from petcd.base.go_text.quoting import quote, shorten
from petcd.wire.varint import MASK_64, SIGN_64, uvarint
from petcd.wire.walking import (
    BOOL,
    BYTES,
    ENUM,
    INT32,
    INT64,
    MESSAGE,
    RAW_STRING,
    STRING,
    UINT32,
    UINT64,
)

_SPACE: Final = re.compile(r"[ \t\r\n]*")
_BROKEN: Final = "surrogateescape"
_MESSAGE: Final = "map[string]json.RawMessage"
_LIST: Final = "[]json.RawMessage"
# For each numeric field kind: the Go type name, the minimum and the maximum.
_NUMBERS: Final[dict[int, tuple[str, int, int]]] = {
    INT64: ("int64", -SIGN_64, SIGN_64 - 1),
    UINT64: ("uint64", 0, MASK_64),
    INT32: ("int32", -(1 << 31), (1 << 31) - 1),
    UINT32: ("uint32", 0, (1 << 32) - 1),
    ENUM: ("protoreflect.EnumNumber", -(1 << 31), (1 << 31) - 1),
}
# Input is light if it has at most this many bytes, and this many brackets, commas and escapes.
_LIGHT_BYTES_MAX: Final = 64 << 10
_LIGHT_TOKENS_MAX: Final = 768
_NOT_TOKENS: Final = bytes([code for code in range(128) if code not in b"[{,\\"])
_DIGITS_MAX: Final = 18  # a number with this many digits always fits in 64 bits


class InvalidMessage(ValueError):
    """The JSON is not a valid request message. The error text is for the client."""


class OddNumber:
    """A JSON number that was not converted to `int`, stored as its source text.

    This form is used for every number that is not an integer. If a JSON document contains an
    integer that is too long for Python to parse, all integers in that document are stored in this
    form too.
    """

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text


class Encoded:
    """Stands for the value of a field that has already been converted. `data` includes the tag."""

    __slots__ = ("data",)

    def __init__(self, data: bytes) -> None:
        self.data = data


_usual: Final = json.JSONDecoder(parse_float=OddNumber, parse_constant=reject_constant)
_for_long_numbers: Final = json.JSONDecoder(
    parse_float=OddNumber, parse_int=OddNumber, parse_constant=reject_constant
)


def is_light_json(body: bytes) -> bool:
    """Return whether the functions of this module can convert or reject `body` in one step."""
    if len(body) <= _LIGHT_TOKENS_MAX:
        return True
    if len(body) > _LIGHT_BYTES_MAX:
        return False
    return len(body.translate(None, _NOT_TOKENS)) <= _LIGHT_TOKENS_MAX


def text_of(body: bytes) -> str:
    """Decode a request body from UTF-8 to the text that `read_value` parses.

    Invalid UTF-8 bytes become surrogate escapes.
    """
    return body.decode("utf-8", _BROKEN)


def skip_space(text: str, pos: int) -> int:
    """Return the position of the next non-whitespace character, or the end of the text."""
    found = _SPACE.match(text, pos)
    assert found is not None
    return found.end()


def read_value(text: str, pos: int) -> tuple[Any, int]:
    """Return the JSON value at `pos` and the position after it. Raises `InvalidMessage`."""
    try:
        return _usual.raw_decode(text, pos)
    except RecursionError:
        raise InvalidMessage(TOO_DEEP) from None
    except ValueError:
        error = json_fault(text[pos:].encode("utf-8", _BROKEN))
    if error:
        raise InvalidMessage(error)
    try:
        return _for_long_numbers.raw_decode(text, pos)
    except RecursionError:
        raise InvalidMessage(TOO_DEEP) from None


def read_message(shape: Shape, body: bytes) -> bytes:
    """Encode the first JSON value of a request body as a protobuf message.

    An empty body yields an empty message, and data after the first value is ignored. Raises
    `InvalidMessage` if the value is invalid.
    """
    text = text_of(body)
    start = 0 if text.startswith("{") else skip_space(text, 0)
    if start == len(text):
        return b""
    return encode_value(shape, read_value(text, start)[0])


def encode_value(shape: Shape, value: Any) -> bytes:
    """Encode a value from `read_value` as a protobuf message. Raises `InvalidMessage`."""
    try:
        return _encode_message(shape, value)
    except (NotBase64, NotPlain) as error:
        raise InvalidMessage(str(error)) from None
    except RecursionError:
        raise InvalidMessage(TOO_DEEP) from None


def _encode_message(shape: Shape, value: Any) -> bytes:
    if value is None:
        return b""
    if type(value) is not dict:
        raise _mismatch(value, _MESSAGE)
    out: list[bytes] = []
    oneof, oneof_at = "", 0
    for _, row, inner in fields_of(shape, value):
        if row.oneof:
            if row.oneof == oneof:  # fields of a oneof are adjacent, so the last one wins
                del out[oneof_at:]
            oneof, oneof_at = row.oneof, len(out)
        if type(inner) is Encoded:
            out.append(inner.data)
        elif row.is_list:
            _encode_list(out, row, inner)
        else:
            encode_field(out, row, inner, False)
    return b"".join(out)


def fields_of(shape: Shape, given: dict[str, Any]) -> list[tuple[int, Row, Any]]:
    """Return the number, row and value of each field that an object sets, ordered by number."""
    found: list[tuple[int, Row, Any]] = []
    last, is_ordered = 0, True
    for name, inner in given.items():
        row = shape.by_name.get(name)
        if row is None or inner is None or (row.camel != name and row.camel in given):
            continue
        is_ordered = is_ordered and row.number > last
        last = row.number
        found.append((last, row, inner))
    if not is_ordered:
        found.sort(key=_number_of)
    return found


def _number_of(found: tuple[int, Row, Any]) -> int:
    return found[0]


def _encode_list(out: list[bytes], row: Row, value: Any) -> None:
    if type(value) is not list:
        raise _mismatch(value, _LIST)
    elements: list[Any] = value
    if not row.is_packed:
        for element in elements:
            encode_field(out, row, element, True)
        return
    run = b"".join([uvarint(read_integer(row, element) & MASK_64) for element in elements])
    if run:
        out += (row.tag, uvarint(len(run)), run)


def encode_field(out: list[bytes], row: Row, value: Any, is_element: bool) -> None:
    """Append a field, or one element of a list that is not packed, to `out`."""
    kind = row.kind
    if kind >= BYTES:
        if row.is_text:
            body = read_plain(value)
        elif kind == BYTES:
            body = decode_base64(value) if type(value) is str else _bytes_of(value)
        elif kind in (STRING, RAW_STRING):
            body = encode_text(value)
        else:
            assert row.shape is not None
            body = _encode_message(row.shape, value)
        append_bytes(out, row, body, is_element)
        return
    number = int(_truth_of(value)) if kind == BOOL else read_integer(row, value)
    if number or is_element or row.oneof:
        out += (row.tag, uvarint(number & MASK_64))


def append_bytes(out: list[bytes], row: Row, body: bytes, is_element: bool) -> None:
    """Append a length-delimited field to `out`, unless protobuf omits the field as empty."""
    if body or is_element or row.oneof or row.kind == MESSAGE:
        out += (row.tag, uvarint(len(body)), body)


def _bytes_of(value: Any) -> bytes:
    """Decode the JSON value of a bytes field when that value is not a base64 string.

    As in Go, an array of numbers from 0 to 255 is accepted, and null means empty bytes.
    """
    if value is None:
        return b""
    if type(value) is not list:
        raise _mismatch(value, "[]uint8")
    return bytes([in_range(element, "uint8", 0, 255) for element in value])


def encode_text(value: Any) -> bytes:
    """Encode the JSON value of a string field as UTF-8."""
    if value is None:
        return b""
    if type(value) is not str:
        raise _mismatch(value, "string")
    text: str = value
    try:
        return text.encode()
    except UnicodeEncodeError:  # Go replaces an unpaired surrogate with U+FFFD
        return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace").encode()


def _truth_of(value: Any) -> bool:
    if value is True or value is False:
        return value is True
    if value is None:
        return False
    raise _mismatch(value, "bool")


def read_integer(row: Row, value: Any) -> int:
    """Convert the JSON value of an integer or enum field to an `int`, and check its range."""
    if type(value) is str:
        text: str = value
        if row.kind == ENUM:
            number = row.numbers.get(text)
            if number is None:
                shown = quote(json.dumps(shorten(text), ensure_ascii=False))
                raise InvalidMessage(f"unknown value {shown} for enum {row.enum_name}")
            return number
        if len(text) <= _DIGITS_MAX and text.isdecimal() and text.isascii() and text[0] != "0":
            return int(text)
        value = _value_in_string(text)
    name, low, high = _NUMBERS[row.kind]
    return in_range(value, name, low, high)


def _value_in_string(text: str) -> Any:
    """Parse a number that was sent as a JSON string, such as `"42"`.

    `text` is the content of the string, and must be exactly one JSON value.
    """
    error = whole_json_fault(text.encode("utf-8", "replace"))
    if error:
        raise InvalidMessage(error)
    return read_value(text, skip_space(text, 0))[0]


def in_range(value: Any, name: str, low: int, high: int) -> int:
    """Return a JSON value as an integer of the Go type `name`, which spans `low` to `high`."""
    if value is None:
        return 0
    if type(value) is int:
        number: int = value
        if low <= number <= high:
            return number
        raise InvalidMessage(f"json: cannot unmarshal number {number} into Go value of type {name}")
    if isinstance(value, OddNumber):
        raise InvalidMessage(
            f"json: cannot unmarshal number {value.text} into Go value of type {name}"
        )
    raise _mismatch(value, name)


def _mismatch(value: Any, name: str) -> InvalidMessage:
    """Return Go's error for a JSON value that does not match the Go type `name`."""
    kind = "number"
    if value is True or value is False:
        kind = "bool"
    elif type(value) is str:
        kind = "string"
    elif type(value) is list:
        kind = "array"
    elif type(value) is dict:
        kind = "object"
    return InvalidMessage(f"json: cannot unmarshal {kind} into Go value of type {name}")
