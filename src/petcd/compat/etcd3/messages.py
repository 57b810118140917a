"""The base classes that give the messages of `etcdrpc` the behavior of protobuf's messages.

A `Message` wraps a message of `petcd.wire`, which holds the scalar fields and does the encoding. A
sub-message is wrapped when it is first read. From then on, the wrapper in the parent's `__dict__`
is the field's value. An absent sub-message is a new default, which can be modified, and which
counts as absent until then.

In protobuf, every message is true. Here an absent sub-message is false and equals `None`, because
applications may test `if response.prev_kv:`. That test cannot tell anything
apart in protobuf, so applications written for python-etcd3 have no reason to contain it.

Source: the reference of protobuf's Python generated code, and its text format specification.
"""

from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Any, ClassVar, Self

from petcd.wire import codec
from petcd.wire.codec import Field

_CLASSES: dict[str, type[Message]] = {}
_ESCAPES = {
    **{byte: f"\\{byte:03o}" for byte in range(256) if not 32 <= byte < 127},
    **str.maketrans({"\t": r"\t", "\n": r"\n", "\r": r"\r", '"': r"\"", "'": r"\'", "\\": r"\\"}),
}


class Enum(codec.EnumType):
    """The lookup methods of a protobuf enum. A subclass inherits its constants from a wire enum."""

    @classmethod
    def names(cls) -> dict[int, str]:
        """Return {number: name}, in ascending order."""
        constants = ((getattr(cls, name), name) for name in dir(cls) if name.isupper())
        return dict(sorted(constants))

    @classmethod
    def Name(cls, number: int) -> str:
        """Return the name of a number. Raises ValueError."""
        if number not in cls.names():
            raise ValueError(f"{cls.__name__} has no constant with the value {number!r}")
        return cls.names()[number]

    @classmethod
    def Value(cls, name: str) -> int:
        """Return the number of a name. Raises ValueError."""
        if name not in cls.names().values():
            raise ValueError(f"{cls.__name__} has no constant named {name!r}")
        return dict(cls.items())[name]

    @classmethod
    def keys(cls) -> list[str]:
        """Return the names."""
        return list(cls.names().values())

    @classmethod
    def values(cls) -> list[int]:
        """Return the numbers."""
        return list(cls.names())

    @classmethod
    def items(cls) -> list[tuple[str, int]]:
        """Return the names with their numbers."""
        return [(name, number) for number, name in cls.names().items()]


class Repeated[M: Message](list[M]):
    """A repeated field of messages."""

    def __init__(self, kind: type[M], messages: Iterable[M] = ()) -> None:
        super().__init__(messages)
        self._kind = kind

    def add(self, **values: Any) -> M:
        """Append a new message with the given fields, and return it."""
        self.append(self._kind(**values))
        return self[-1]


class _Nested:
    """The descriptor of a field that holds messages. Python skips it once the value is stored."""

    def __init__(self, field: Field) -> None:
        self._field = field

    def __get__(self, parent: Message | None, owner: object = None) -> Any:
        if parent is None:
            return self
        name, kind = self._field.name, _class_of(self._field)
        source = getattr(parent._source, name)
        value: Message | Repeated[Message]
        if isinstance(source, list):
            value = Repeated(kind, [from_wire(kind, each) for each in source])
        elif source is None:
            value = kind()
            vars(value)["_is_default"] = True
        else:
            value = from_wire(kind, source)
        return vars(parent).setdefault(name, value)


def _descriptor(field: Field) -> object:
    if field.target is not None:
        return _Nested(field)
    read = attrgetter(f"_source.{field.name}")
    return property((lambda self: read(self) or _zero(field)) if field.oneof else read)


class Message:
    """A message with the fields of the wire message that the subclass names with `wire=`."""

    _source: codec.Message
    _is_default = False
    FIELDS: ClassVar[tuple[Field, ...]]
    _wire: ClassVar[type[codec.Message]]
    _fields: ClassVar[dict[str, Field]]

    def __init_subclass__(cls, wire: type[codec.Message] | None = None) -> None:
        if wire is None:
            return
        _CLASSES[wire.__name__] = cls
        cls._wire, cls.FIELDS, cls._fields = wire, wire.FIELDS, {f.name: f for f in wire.FIELDS}
        constants = [(f"{f.name.upper()}_FIELD_NUMBER", f.number) for f in wire.FIELDS]
        for nested in vars(cls).values():
            if isinstance(nested, type) and issubclass(nested, Enum):
                constants += nested.items()
        for name, number in constants:
            setattr(cls, name, number)
        for field in wire.FIELDS:
            setattr(cls, field.name, _descriptor(field))

    def __init__(self, **values: Any) -> None:
        """Set the given fields. A sub-message can be a dict, and an enum value can be a name."""
        vars(self)["_source"] = self._wire()
        for name, value in values.items():
            field = self._field(name)
            if value is not None and field.repeated():
                getattr(self, name).extend(_converted(field, each) for each in value)
            elif value is not None:
                setattr(self, name, _converted(field, value))

    def _field(self, name: str) -> Field:
        if name not in self._fields:
            raise ValueError(f"{type(self).__name__} has no field {name!r}")
        return self._fields[name]

    def __setattr__(self, name: str, value: Any) -> None:
        field = self._fields.get(name)
        if field is None:
            raise AttributeError(f"{type(self).__name__} has no field {name!r}")
        self.ClearField(field.oneof or name)
        if value is not None and field.target is None:
            setattr(self._source, name, value)
        elif value is not None:
            vars(self)[name] = value

    def _has(self, field: Field) -> bool:
        if field.name in vars(self):
            return bool(vars(self)[field.name])
        value = getattr(self._source, field.name)
        return value is not None if field.oneof else bool(value)

    def ListFields(self) -> list[tuple[Field, Any]]:
        """Return each field that is set, which has a `name` and a `number`, with its value."""
        return [(field, getattr(self, field.name)) for field in self.FIELDS if self._has(field)]

    def HasField(self, field_name: str) -> bool:
        """Return whether a sub-message, a oneof or a member of a oneof is set.

        Raises ValueError for any other name, because other fields do not record their presence.
        """
        field = self._fields.get(field_name)
        if field is None:
            return self.WhichOneof(field_name) is not None
        if field.repeated() or not (field.target or field.oneof):
            raise ValueError(f"{type(self).__name__}.{field_name} does not record its presence")
        return self._has(field)

    def _members(self, oneof: str) -> list[Field]:
        members = [field for field in self.FIELDS if oneof and field.oneof == oneof]
        if not members:
            raise ValueError(f"{type(self).__name__} has no field or oneof {oneof!r}")
        return members

    def WhichOneof(self, oneof_name: str) -> str | None:
        """Return the name of the member of a oneof that is set, or None. Raises ValueError."""
        return next((field.name for field in self._members(oneof_name) if self._has(field)), None)

    def ClearField(self, field_name: str) -> None:
        """Reset a field or a oneof. Raises ValueError for an unknown name."""
        known = self._fields.get(field_name)
        for field in [known] if known else self._members(field_name):
            vars(self).pop(field.name, None)
            setattr(self._source, field.name, [] if field.repeated() else field.zero())
        self.SetInParent()

    def Clear(self) -> None:
        """Reset all fields."""
        self.ParseFromString(b"")

    def SetInParent(self) -> None:
        """Make this sub-message present in its parent, even if it is empty."""
        vars(self).pop("_is_default", None)

    def SerializeToString(self, *, deterministic: bool = True) -> bytes:
        """Encode the message. The encoding is always deterministic."""
        wire: codec.Message = to_wire(self)
        return wire.encode()

    SerializePartialToString = SerializeToString

    def ByteSize(self) -> int:
        """Return the length of the encoded message."""
        return len(self.SerializeToString())

    @classmethod
    def FromString(cls, s: bytes) -> Self:
        """Decode a message."""
        return from_wire(cls, cls._wire.decode(s))

    def ParseFromString(self, serialized: bytes) -> int:
        """Replace all fields with those of an encoded message, and return its length."""
        object.__setattr__(self, "__dict__", {"_source": self._wire.decode(serialized)})
        return len(serialized)

    def MergeFromString(self, serialized: bytes) -> int:
        """Merge an encoded message into this message, and return its length."""
        self.ParseFromString(self.SerializeToString() + serialized)
        return len(serialized)

    def CopyFrom(self, other_msg: Self) -> None:
        """Replace all fields with copies of those of another message. Raises TypeError."""
        self.ParseFromString(self._same_type(other_msg).SerializeToString())

    def MergeFrom(self, other_msg: Self) -> None:
        """Merge another message into this message. Raises TypeError."""
        self.MergeFromString(self._same_type(other_msg).SerializeToString())

    def _same_type(self, other: object) -> Self:
        if not isinstance(other, type(self)):
            raise TypeError(f"expected a {type(self).__name__}, not {type(other).__name__}")
        return other

    def IsInitialized(self) -> bool:
        """Return True, because etcd's messages have no required fields."""
        return True

    def FindInitializationErrors(self) -> list[str]:
        """Return an empty list, because etcd's messages have no required fields."""
        return []

    def DiscardUnknownFields(self) -> None:
        """Do nothing, because decoding already skips unknown fields."""

    def __bool__(self) -> bool:
        return not self._is_default or bool(self.ListFields())

    def __eq__(self, other: object) -> bool:
        if other is None:
            return not self
        if not isinstance(other, Message):
            return NotImplemented
        return other._wire is self._wire and other.ListFields() == self.ListFields()

    __hash__ = None  # type: ignore[assignment]

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (), (self.SerializeToString(), self._is_default)

    def __setstate__(self, state: tuple[bytes, bool]) -> None:
        self.ParseFromString(state[0])
        vars(self)["_is_default"] = state[1]

    def __repr__(self) -> str:
        return "".join(f"{line}\n" for line in _lines(self))


def from_wire[M: "Message"](cls: type[M], wire: codec.Message) -> M:
    """Wrap a wire message, which then belongs to the result."""
    message = cls.__new__(cls)
    message.__dict__["_source"] = wire
    return message


def to_wire(message: Message) -> Any:
    """Return the wire message, after updating the sub-messages that have been read or assigned."""
    for name, value in vars(message).copy().items():
        if name not in message._fields:
            continue
        if message._fields[name].repeated():
            setattr(message._source, name, [to_wire(each) for each in value])
        else:
            setattr(message._source, name, to_wire(value) if value else None)
    return message._source


def _class_of(field: Field) -> type[Message]:
    assert field.target is not None, field.name
    return _CLASSES[field.target if isinstance(field.target, str) else field.target.__name__]


def _zero(field: Field) -> object:
    return {codec.BOOL: False, codec.BYTES: b"", codec.STRING: ""}.get(field.kind, 0)


def _converted(field: Field, value: Any) -> Any:
    if field.target is not None and isinstance(value, dict):
        return _class_of(field)(**value)
    if field.enum is not None and isinstance(value, str):
        if value not in field.enum.names().values():
            raise ValueError(f"{field.name} has no constant named {value!r}")
        return getattr(field.enum, value)
    return value


def _lines(message: Message) -> Iterator[str]:
    for field, values in message.ListFields():
        for value in values if field.repeated() else [values]:
            if field.target is None:
                yield f"{field.name}: {_scalar_text(field, value)}"
            else:
                yield f"{field.name} {{"
                yield from (f"  {line}" for line in _lines(value))
                yield "}"


def _scalar_text(field: Field, value: Any) -> str:
    if isinstance(value, str | bytes):
        data = value.encode() if isinstance(value, str) else value
        return f'"{data.decode("latin-1").translate(_ESCAPES)}"'
    if field.enum is not None:
        return field.enum.names().get(value, str(value))
    return str(bool(value)).lower() if field.kind == codec.BOOL else str(value)
