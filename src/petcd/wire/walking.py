"""The table-driven encoder and decoder for the messages that `codec` declares.

A table lists each field's attribute name, kind (its protobuf type), mode (when the field is
written) and tag. A message is any object that has an attribute for each field in its table. The
message's class must have ``_tables`` (None until first use) and ``tables()``, which builds the
tables. The `codec` docstring explains the modes and what the decoder accepts.

The module avoids dynamic features so that mypyc can compile it.

Source: the Protocol Buffers encoding specification.
"""

from petcd.wire.varint import MASK_64, SIGN_64, DecodeError, read_varint, skip_varint, uvarint

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Any, Final

# Maximum nesting depth of messages (and of groups), which allows 149 nested transactions. The limit
# must cover every log entry that an etcd member can write. etcd's decoder has no depth limit, but
# its default ``--max-txn-ops`` restricts transactions to 128 levels. CPython's stack would overflow
# at a depth of about 900.
MESSAGE_DEPTH_MAX: Final = 300
FIELD_NUMBER_MAX: Final = (1 << 29) - 1

# Kinds of values.
INT64: Final = 0
UINT64: Final = 1
INT32: Final = 2
UINT32: Final = 3
BOOL: Final = 4
ENUM: Final = 5
BYTES: Final = 6
STRING: Final = 7
RAW_STRING: Final = 8
MESSAGE: Final = 9
# RAW_STRING is a string that etcd does not validate. Invalid UTF-8 bytes are preserved as
# surrogates (PEP 383), so that no entry written by etcd is rejected or altered.
#
# Kinds below BYTES are varints; BYTES and above are length-delimited. Internally, a packed list has
# its own kind, whose value is RUN plus the kind of the list's elements.
RUN: Final = 16

# Modes of fields.
IMPLICIT: Final = 0
OPTIONAL: Final = 1
ALWAYS: Final = 2
REPEATED: Final = 3
PACKED: Final = 4

# Wire types.
VARINT: Final = 0
FIXED64: Final = 1
LENGTH: Final = 2
GROUP_START: Final = 3
GROUP_END: Final = 4
FIXED32: Final = 5


class Tables:
    """The tables needed to encode and decode one message class."""

    __slots__ = (
        "branches", "by_name", "by_tag", "has_required_fields", "is_flat", "lists", "numbers",
        "plain", "rows",
    )  # fmt: skip

    def __init__(self, plain: list[tuple[str, Any]], lists: list[str], numbers: set[int]) -> None:
        self.plain = plain
        """The attribute name and default value of each field that is not repeated."""
        self.lists = lists
        """The attribute names of the repeated fields."""
        self.numbers = numbers
        self.is_flat = False
        """Whether the class has neither lists nor sub-messages."""
        self.branches: list[str] = []
        """The attribute names of the lists of messages, and of sub-messages that are not flat."""
        self.has_required_fields = False
        """Whether a field has the mode ALWAYS."""
        self.rows: list[tuple[str, int, int, bytes, bytes]] = []
        """One row per field, in encoding order: (attribute, kind, mode, tag, default). For a
        sub-message with mode ALWAYS, `default` is the encoding to write if the value is None.
        Otherwise it is empty."""
        self.by_tag: dict[int, tuple[str, int, int, Any, tuple[str, ...]]] = {}
        """Maps a field's tag to what the decoder needs for that field: (attribute name, kind, mode,
        class of the sub-message, attribute names of the other fields in the same oneof)."""
        self.by_name: dict[str, tuple[int, int, bytes, Any]] = {}
        """Maps an attribute name to (kind, mode, tag, class of the sub-message)."""


# ---------------------------------------------------------------- writing


def encode(message: Any, tables: Tables) -> bytes:
    """Encode a message. Raises ValueError if a number is out of range for its field."""
    out: list[bytes] = []
    write_rows(out, message, tables.rows)
    return b"".join(out)


def write_rows(
    out: list[bytes], message: Any, rows: list[tuple[str, int, int, bytes, bytes]]
) -> None:
    """Append the fields of ``message`` that ``rows``, a part of ``Tables.rows``, describes."""
    for name, kind, mode, tag, zero in rows:
        value = getattr(message, name)
        if mode == IMPLICIT:
            if value:
                write_field(out, kind, tag, value)
        elif mode == OPTIONAL:
            if value is not None:
                write_field(out, kind, tag, value)
        elif mode == REPEATED:
            for element in value:
                write_field(out, kind, tag, element)
        elif mode == ALWAYS:
            if value is None:
                _write_length(out, tag, zero)
            else:
                write_field(out, kind, tag, value)
        elif value:
            _write_length(out, tag, b"".join([_number(kind, n) for n in value]))


def encode_fields(fields: dict[str, Any], tables: Tables) -> bytes:
    """Encode the given fields in their given order. See ``Message.encode_fields``."""
    out: list[bytes] = []
    for name, value in fields.items():
        kind, mode, tag, target = tables.by_name[name]
        assert mode not in (ALWAYS, PACKED), name
        if mode == REPEATED:
            for element in value:
                _write_given(out, kind, tag, target, element)
        elif value is not None and (mode == OPTIONAL or kind == MESSAGE or value):
            _write_given(out, kind, tag, target, value)
    return b"".join(out)


def _write_given(out: list[bytes], kind: int, tag: bytes, target: Any, value: Any) -> None:
    if kind == MESSAGE:
        _write_length(out, tag, encode_fields(value, target._tables or target.tables()))
    else:
        write_field(out, kind, tag, value)


def _number(kind: int, value: int) -> bytes:
    """Encode a number as a varint, using 64-bit two's complement if it is negative."""
    low, high = _LIMITS[kind]
    if low <= value <= high:
        return uvarint(value & MASK_64)
    raise ValueError(f"{value} does not fit into its field ({low}..{high})")


_LIMITS: Final = {
    INT64: (-SIGN_64, SIGN_64 - 1),
    UINT64: (0, MASK_64),
    INT32: (-(1 << 31), (1 << 31) - 1),
    ENUM: (-(1 << 31), (1 << 31) - 1),
    UINT32: (0, (1 << 32) - 1),
    BOOL: (0, 1),
}


def write_field(out: list[bytes], kind: int, tag: bytes, value: Any) -> None:
    """Append one field or list element."""
    out.append(tag)
    if kind < BYTES:
        out.append(_number(kind, value))
        return
    if kind == MESSAGE:
        # `value.encode()` would add two stack frames per level, too many for MESSAGE_DEPTH_MAX.
        inner: list[bytes] = []
        tables: Tables = value._tables or value.tables()
        write_rows(inner, value, tables.rows)
        value = b"".join(inner)
    elif kind == STRING:
        value = value.encode()
    elif kind == RAW_STRING:
        value = text_bytes(value)
    out.append(uvarint(len(value)))
    out.append(value)


def _write_length(out: list[bytes], tag: bytes, body: bytes) -> None:
    out.append(tag)
    out.append(uvarint(len(body)))
    out.append(body)


# ---------------------------------------------------------------- reading


def blank(cls: Any, tables: Tables) -> Any:
    """Create a message with default values, faster than ``cls()``."""
    message = cls.__new__(cls)
    _set_defaults(message, tables)
    return message


def initialize(message: Any, tables: Tables, values: dict[str, Any]) -> None:
    """Set the fields in ``values``, and give all other fields their defaults. Raises TypeError."""
    _set_defaults(message, tables)
    for name, value in values.items():
        if name not in message.__slots__:
            raise TypeError(f"{type(message).__name__} has no field {name!r}")
        setattr(message, name, value)


def _set_defaults(message: Any, tables: Tables) -> None:
    for name, zero in tables.plain:
        setattr(message, name, zero)
    for name in tables.lists:
        setattr(message, name, [])


def decode(cls: Any, tables: Tables, data: bytes) -> Any:
    """Decode a complete message. Raises DecodeError if ``data`` is malformed."""
    message = blank(cls, tables)
    try:
        merge(message, tables, data, 0, len(data), MESSAGE_DEPTH_MAX)
    except IndexError:
        raise DecodeError(f"{cls.__name__}: truncated") from None
    except UnicodeDecodeError as error:
        raise DecodeError(f"{cls.__name__}: invalid UTF-8: {error.reason}") from None
    return message


def merge(message: Any, tables: Tables, data: bytes, pos: int, end: int, depth: int) -> None:
    """Read the fields in ``data[pos:end]`` into ``message``. ``depth`` is the number of nesting
    levels that are still allowed.

    In malformed input, a varint may extend past ``end``. The loop does not check for this on each
    read: one check after the loop raises DecodeError.
    """
    by_tag = tables.by_tag
    while pos < end:
        tag = data[pos]
        pos += 1
        if tag > 127:
            tag, pos = read_varint(data, pos - 1)
        entry = by_tag.get(tag)
        if entry is None:
            pos = _skip_unknown(message, tables, data, pos, end, tag)
            continue
        name, kind, mode, target, siblings = entry
        number = data[pos]
        pos += 1
        if number > 127:
            number, pos = read_varint(data, pos - 1)
        value: Any
        if kind < BYTES:
            if number < SIGN_64 and kind <= UINT64:
                value = number
            else:
                value = _from_varint(kind, number)
        else:
            start = pos
            pos += number
            if pos > end:
                break
            if kind == BYTES:
                value = data[start:pos]
            elif kind == MESSAGE:
                value = _read_message(message, name, mode, target, data, start, pos, depth)
            elif kind >= RUN:
                read_run(getattr(message, name), kind - RUN, data, start, pos)
                continue
            else:
                value = _to_str(kind, data[start:pos])
        if mode >= REPEATED:
            getattr(message, name).append(value)
            continue
        setattr(message, name, value)
        for other in siblings:
            setattr(message, other, None)
    if pos > end:
        raise DecodeError(f"{type(message).__name__}: truncated")


def _from_varint(kind: int, number: int) -> Any:
    """Convert an unsigned 64-bit number to a value of the protobuf type ``kind``, dropping any bits
    that do not fit that type.

    The return type is declared as Any. If it were declared as int, the code that mypyc generates
    would convert a returned bool to an int.
    """
    if kind == BOOL:
        return number != 0
    if kind == UINT64:
        return number
    if kind == INT64:
        return number if number < SIGN_64 else number - (1 << 64)
    number &= 0xFFFF_FFFF
    if kind == UINT32 or number < 1 << 31:
        return number
    return number - (1 << 32)


def _to_str(kind: int, data: bytes) -> str:
    return data.decode() if kind == STRING else bytes_text(data)


def text_bytes(text: str) -> bytes:
    """Encode a RAW_STRING for the wire or the database. ``str.encode`` would reject surrogates."""
    return text.encode("utf-8", "surrogateescape")


def bytes_text(data: bytes) -> str:
    """Decode a RAW_STRING, preserving invalid UTF-8 bytes as surrogates."""
    return data.decode("utf-8", "surrogateescape")


def _read_message(
    parent: Any, name: str, mode: int, target: Any, data: bytes, pos: int, stop: int, depth: int
) -> Any:
    """Read a sub-message, merging it into the existing value if the field occurred before."""
    if depth <= 1:
        raise DecodeError(f"messages nested deeper than {MESSAGE_DEPTH_MAX}")
    tables: Tables | None = target._tables
    if tables is None:
        tables = target.tables()
    message = None
    if mode in (IMPLICIT, ALWAYS):
        message = getattr(parent, name)
    if message is None:
        message = blank(target, tables)
    merge(message, tables, data, pos, stop, depth - 1)
    return message


def read_run(values: list[int], kind: int, data: bytes, pos: int, stop: int) -> None:
    """Append the numbers of the packed list in ``data[pos:stop]`` to ``values``."""
    while pos < stop:
        number, pos = read_varint(data, pos)
        values.append(_from_varint(kind, number))
    if pos > stop:
        raise DecodeError("truncated number in a packed list")


def _skip_unknown(message: Any, tables: Tables, data: bytes, pos: int, end: int, tag: int) -> int:
    number = tag >> 3
    if number in tables.numbers:
        name = type(message).__name__
        raise DecodeError(f"{name}: wrong wire type {tag & 7} for field {number}")
    return skip_field(data, pos, end, tag)


def skip_field(data: bytes, pos: int, end: int, tag: int) -> int:
    """Skip the field whose tag ends at ``pos``, and return the position after the field.

    Raises DecodeError if the field is malformed, or IndexError if ``data`` ends too early.
    """
    if tag & 7 != GROUP_START:
        return _skip_value(data, pos, end, tag)
    open_groups: list[int] = []
    while True:
        pos = _skip_value(data, pos, end, tag, open_groups)
        if not open_groups:
            return pos
        tag, pos = read_varint(data, pos)


def _skip_value(
    data: bytes, pos: int, end: int, tag: int, open_groups: list[int] | None = None
) -> int:
    """Skip what follows a tag. The tag of a group opens or closes that group in ``open_groups``."""
    number, wire_type = tag >> 3, tag & 7
    if not 0 < number <= FIELD_NUMBER_MAX:
        raise DecodeError(f"illegal field number {number}")
    if wire_type == VARINT:
        pos = skip_varint(data, pos)
    elif wire_type == LENGTH:
        size, pos = read_varint(data, pos)
        pos += size
    elif wire_type == FIXED64:
        pos += 8
    elif wire_type == FIXED32:
        pos += 4
    elif wire_type == GROUP_START and open_groups is not None:
        open_groups.append(number)
        if len(open_groups) > MESSAGE_DEPTH_MAX:
            raise DecodeError(f"groups nested deeper than {MESSAGE_DEPTH_MAX}")
    elif wire_type == GROUP_END:
        if not open_groups or open_groups.pop() != number:
            raise DecodeError("end of a group that is not open")
    else:
        raise DecodeError(f"illegal wire type {wire_type}")
    if pos > end:
        raise DecodeError("truncated field")
    return pos
