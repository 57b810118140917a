r"""The general protobuf codec, driven by the field table of each message class.

A message class needs only its field declarations::

    class PutRequest(Message):
        key: bytes = field(1, BYTES)
        lease: int = field(3, INT64)

    PutRequest(key=b"k").encode()           # b"\x0a\x01k"
    PutRequest.decode(b"\x0a\x01k").lease   # 0

A field's mode determines its default value and when it is written:

========  ==================  ===================================  ===========================
mode      default             written                              used for
========  ==================  ===================================  ===========================
IMPLICIT  0 b"" "" False      unless zero or empty                 proto3 scalars
          None (messages)     unless None                          sub-messages (presence kept)
OPTIONAL  None                unless None, zero included           oneof members, proto2 pointers
ALWAYS    0 b"" "" False      always                               non-nullable proto2 fields
          None (messages)     always; None as the zero message
REPEATED  []                  each element with its own tag        lists
PACKED    []                  as one length-delimited field        proto3 lists of numbers
========  ==================  ===================================  ===========================

Invariants:

* Fields are written in field number order. Equal messages therefore encode to equal bytes, which
  are also the bytes that etcd's generated Go code writes.
* Decoding raises only ``DecodeError``, for any input.
* This codec and etcd's decoders disagree about some unusual input, so only what this codec has
  encoded may enter the Raft log (see ``canonical``). Unlike etcd 3.5, it rejects field numbers
  above 2**29-1, groups whose end tag has a different field number than their start tag, and STRING
  fields that are not valid UTF-8.
* Decoding follows protobuf's merge rules: the last scalar wins, lists are concatenated, repeated
  occurrences of a sub-message are merged, the last member of a oneof wins, and unknown fields are
  skipped.
* As in etcd, a known field with the wrong wire type is an error. The exception is lists of numbers,
  which are accepted both packed and unpacked.

Not supported: maps, extensions, groups (they are skipped), zigzag and fixed-width numbers, JSON,
and preserving unknown fields. Declaring a message class must be fast, because the command-line
tools import the message modules on every start. The codec therefore generates no code, and builds
each class's tables on first use.

Source: the Protocol Buffers encoding specification, etcd's .proto files and the output of etcd's
generated code.
"""

import sys
lazy from typing import Any, ClassVar, Self

from petcd.wire import walking
from petcd.wire.varint import DecodeError, uvarint
from petcd.wire.walking import (
    ALWAYS,
    BOOL,
    BYTES,
    ENUM,
    IMPLICIT,
    INT32,
    INT64,
    LENGTH,
    MESSAGE,
    MESSAGE_DEPTH_MAX,
    OPTIONAL,
    PACKED,
    RAW_STRING,
    REPEATED,
    RUN,
    STRING,
    UINT32,
    UINT64,
    VARINT,
    Tables,
    skip_field,
)

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import dataclass_transform
else:

    def dataclass_transform(**_):
        return lambda cls: cls


__all__ = [
    "ALWAYS",
    "BOOL",
    "BYTES",
    "ENUM",
    "IMPLICIT",
    "INT32",
    "INT64",
    "MESSAGE",
    "MESSAGE_DEPTH_MAX",
    "OPTIONAL",
    "PACKED",
    "RAW_STRING",
    "REPEATED",
    "STRING",
    "UINT32",
    "UINT64",
    "DecodeError",
    "EnumType",
    "Field",
    "Message",
    "field",
    "skip_field",
]

_ZERO: dict[int, Any] = {BOOL: False, BYTES: b"", STRING: "", RAW_STRING: "", MESSAGE: None}


class EnumType:
    """The base class of protobuf enums. Their members are ordinary int constants, not `enum.Enum`
    members, so an enum field of a message holds an ordinary int."""

    @classmethod
    def names(cls) -> dict[int, str]:
        """Return {number: name in the .proto file}, in declaration order."""
        members = vars(cls).items()  # `__firstlineno__` is among them.
        return {n: name for name, n in members if type(n) is int and name[0] != "_"}


class Field:
    """One field of a message: the arguments of ``field()`` plus the attribute name."""

    __slots__ = ("enum", "kind", "mode", "name", "number", "oneof", "tag", "target", "wire_type")

    def __init__(
        self, number: int, kind: int | str | type[Message] | type[EnumType], mode: int, oneof: str
    ) -> None:
        self.name = ""  # the attribute: the .proto name, plus "_" if that is a Python keyword
        self.number = number
        self.mode = mode
        self.oneof = oneof  # name of the oneof, "" for none
        # If the field holds a sub-message, this is the sub-message's class. For a class that is
        # defined later in the same module, it is the class's name instead.
        self.target: str | type[Message] | None = None
        self.enum: type[EnumType] | None = None
        if isinstance(kind, int):
            self.kind = kind
        elif isinstance(kind, type) and issubclass(kind, EnumType):
            self.kind = ENUM
            self.enum = kind
        else:
            self.kind = MESSAGE
            self.target = kind
        packed_or_length = self.kind >= BYTES or mode == PACKED
        self.wire_type = LENGTH if packed_or_length else VARINT
        self.tag = uvarint(number << 3 | self.wire_type)

    def proto_name(self) -> str:
        """The field's name in the .proto file."""
        return self.name.rstrip("_")

    def repeated(self) -> bool:
        """Whether the attribute is a list."""
        return self.mode >= REPEATED

    def zero(self) -> Any:
        """Return the default value of a non-repeated field."""
        return None if self.mode == OPTIONAL else _ZERO.get(self.kind, 0)


def field(
    number: int,
    kind: int | str | type[Message] | type[EnumType],
    mode: int = IMPLICIT,
    oneof: str = "",
) -> Any:
    """Declare a field of a message.

    ``kind`` is the field's type: a scalar type constant such as ``INT64`` or ``BYTES``, an enum
    class, a message class, or the name of a message class that is defined later in the same module.
    Members of a oneof always have the mode OPTIONAL, regardless of ``mode``.
    """
    return Field(number, kind, OPTIONAL if oneof else mode, oneof)


@dataclass_transform(kw_only_default=True)
class _MessageType(type):
    """Metaclass that replaces the ``Field`` values in a class body with slots."""

    FIELDS: tuple[Field, ...]

    def __new__(mcs, name: str, bases: tuple[type, ...], body: dict[str, Any]) -> _MessageType:
        fields = []
        for key, value in body.items():
            if type(value) is Field:
                value.name = key
                fields.append(value)
        for f in fields:
            del body[f.name]
        body["__slots__"] = tuple([f.name for f in fields])
        body["FIELDS"] = tuple(fields)
        body["_plain"] = tuple([(f.name, f.zero()) for f in fields if f.mode < REPEATED])
        body["_lists"] = tuple([f.name for f in fields if f.mode >= REPEATED])
        body["_tables"] = None
        return super().__new__(mcs, name, bases, body)


class Message(metaclass=_MessageType):
    """The base class of all messages. It provides a keyword constructor, ``encode``, ``decode``,
    ``==`` and ``repr``.

    Messages are mutable and not hashable. ``FIELDS`` lists the class's fields in the order of
    declaration.
    """

    __slots__: ClassVar[tuple[str, ...]]
    FIELDS: ClassVar[tuple[Field, ...]]
    _plain: ClassVar[tuple[tuple[str, Any], ...]]
    _lists: ClassVar[tuple[str, ...]]
    _tables: ClassVar[Tables | None]

    def __init__(self, **values: Any) -> None:
        """Set the given fields, and set all other fields to their defaults. Raises TypeError for an
        unknown field name."""
        walking.initialize(self, self._tables or self.tables(), values)

    def encode(self) -> bytes:
        """Encode the message. Raises ValueError if a number is out of range for its field."""
        return walking.encode(self, self._tables or self.tables())

    @classmethod
    def encode_fields(cls, fields: dict[str, Any]) -> bytes:
        """Encode a message without creating it, which saves most of the time for nested messages.

        ``fields`` maps attribute names to values, in field number order. A sub-message is another
        such dict. No field may have the mode ALWAYS or PACKED. Raises ValueError like ``encode``.
        """
        return walking.encode_fields(fields, cls._tables or cls.tables())

    @classmethod
    def decode(cls, data: bytes | bytearray | memoryview) -> Self:
        """Decode a complete message. Raises DecodeError if ``data`` is malformed."""
        if type(data) is not bytes:
            data = bytes(data)
        message: Self = walking.decode(cls, cls._tables or cls.tables(), data)
        return message

    @classmethod
    def tables(cls) -> Tables:
        """Return the class's codec tables, built on first use. Recursive messages are supported."""
        tables = cls._tables
        if tables is None:
            tables = cls._tables = _tables_of(cls)
        return tables

    def which(self, oneof: str) -> str:
        """Return the name of the ``oneof`` member that is set, or "" if none is."""
        for f in self.FIELDS:
            if f.oneof == oneof and getattr(self, f.name) is not None:
                return f.name
        return ""

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        return all(getattr(self, f.name) == getattr(other, f.name) for f in self.FIELDS)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        """Return a constructor call that shows only the fields that differ from their defaults."""
        shown = []
        for f in self.FIELDS:
            value = getattr(self, f.name)
            if value != ([] if f.mode >= REPEATED else f.zero()):
                shown.append(f"{f.name}={value!r}")
        return f"{type(self).__name__}({', '.join(shown)})"


def _is_flat(cls: type[Message]) -> bool:
    return not any(f.kind == MESSAGE or f.repeated() for f in cls.FIELDS)


def _tables_of(cls: type[Message]) -> Tables:
    tables = Tables(list(cls._plain), list(cls._lists), {f.number for f in cls.FIELDS})
    tables.is_flat = _is_flat(cls)
    for f in sorted(cls.FIELDS, key=lambda f: f.number):
        target: Any = f.target
        if isinstance(target, str):
            target = getattr(sys.modules[cls.__module__], target)
        zero = target().encode() if f.kind == MESSAGE and f.mode == ALWAYS else b""
        if f.kind == MESSAGE and (f.repeated() or not _is_flat(target)):
            tables.branches.append(f.name)
        tables.has_required_fields |= f.mode == ALWAYS
        tables.rows.append((f.name, f.kind, f.mode, f.tag, zero))
        tables.by_name[f.name] = (f.kind, f.mode, f.tag, target)
        siblings = [g.name for g in cls.FIELDS if f.oneof and g.oneof == f.oneof and g is not f]
        tag = f.number << 3 | (LENGTH if f.kind >= BYTES else VARINT)
        tables.by_tag[tag] = (f.name, f.kind, f.mode, target, tuple(siblings))
        if f.mode >= REPEATED and f.kind < BYTES:
            tables.by_tag[f.number << 3 | LENGTH] = (f.name, RUN + f.kind, f.mode, None, ())
    return tables
