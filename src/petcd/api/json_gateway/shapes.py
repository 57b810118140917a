"""Describes the JSON form of each message class, derived from the field tables of `petcd.wire`.

Such a description is called a shape. Fields are named as in the .proto file, and requests may also
use lowerCamelCase. The `reading` and `writing` modules work from shapes, so no message needs its
own conversion code.

Each message has two shapes. The first describes the JSON of etcd's gateway. The second is for plain
mode, where bytes are written as text (see `plain_text`) and zero or empty fields are included.
"""

from typing import Any, Final

from petcd.wire.auth import PermissionType
from petcd.wire.codec import EnumType, Field, Message
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import CompareResult, CompareTarget, EventType, KeyValue, SortOrder, SortTarget
from petcd.wire.maintenance import AlarmAction, AlarmType, DowngradeAction
from petcd.wire.walking import BOOL, BYTES, ENUM, INT64, MESSAGE, PACKED, REPEATED, UINT64
from petcd.wire.watch import FilterType

# The full protobuf name of each enum. Error messages quote it, to match those of etcd's gateway.
_ENUM_NAMES: Final[dict[type[EnumType], str]] = {
    SortOrder: "etcdserverpb.RangeRequest.SortOrder",
    SortTarget: "etcdserverpb.RangeRequest.SortTarget",
    CompareResult: "etcdserverpb.Compare.CompareResult",
    CompareTarget: "etcdserverpb.Compare.CompareTarget",
    FilterType: "etcdserverpb.WatchCreateRequest.FilterType",
    AlarmType: "etcdserverpb.AlarmType",
    AlarmAction: "etcdserverpb.AlarmRequest.AlarmAction",
    DowngradeAction: "etcdserverpb.DowngradeRequest.DowngradeAction",
    PermissionType: "authpb.Permission.Type",
    EventType: "mvccpb.Event.EventType",
}


class Row:
    """One field of a message.

    `shape` describes the nested message, and is None for scalar fields. `camel` is the
    lowerCamelCase name, which may equal `name`.
    """

    __slots__ = (
        "camel",
        "enum_name",
        "is_list",
        "is_packed",
        "is_text",
        "kind",
        "label",
        "name",
        "names",
        "number",
        "numbers",
        "oneof",
        "shape",
        "tag",
        "tag_type",
    )

    def __init__(self, field: Field, shape: Shape | None, is_plain: bool) -> None:
        self.name = field.proto_name()
        self.camel = lower_camel(self.name)
        self.label = b'"%b":' % self.name.encode()
        self.number = field.number
        self.kind = field.kind
        self.tag = field.tag
        self.tag_type = field.wire_type
        self.oneof = field.oneof
        self.is_list = field.mode >= REPEATED
        self.is_packed = field.mode == PACKED
        self.is_text = is_plain and field.kind == BYTES
        self.shape = shape
        self.names: dict[int, str] = {}
        """For an enum field, maps numbers to names. `numbers` is the reverse mapping."""
        self.numbers: dict[str, int] = {}
        self.enum_name = ""
        if field.enum is not None:
            self.names = field.enum.names()
            self.numbers = {name: number for number, name in self.names.items()}
            self.enum_name = _ENUM_NAMES[field.enum]

    def zero(self) -> bytes:
        """Return the JSON for this field's zero value, which plain mode writes if the field is
        absent.

        For a oneof field or a nested message, return `b""` so that nothing is written, because an
        absent field of these types is not equivalent to a zero value.
        """
        if self.is_list:
            return b"[]"
        if self.oneof or self.kind == MESSAGE:
            return b""
        if self.kind >= BYTES:
            return b'""'
        if self.kind == ENUM:
            return b'"%b"' % self.names[0].encode()
        if self.kind == BOOL:
            return b"false"
        return b'"0"' if self.kind in (INT64, UINT64) else b"0"


class Shape:
    """The fields of a message, indexed by name (.proto and lowerCamelCase) and by wire tag.

    `zeros` maps each field number to the JSON of that field's zero value. Plain mode (petcd's text
    variant of the gateway) writes these values for fields that are absent from a response.
    """

    __slots__ = ("by_name", "by_tag", "is_header", "is_pair", "is_plain", "name", "zeros")

    def __init__(self, message: type[Message], is_plain: bool) -> None:
        self.name = message.__name__
        self.is_plain = is_plain
        self.is_header = message is ResponseHeader
        self.is_pair = message is KeyValue
        self.by_name: dict[str, Row] = {}
        self.by_tag: dict[int, Row] = {}
        self.zeros: dict[int, bytes] = {}


_shapes: dict[tuple[type[Message], bool], Shape] = {}


def shape_of(message: type[Message], is_plain: bool = False) -> Shape:
    """Return the cached shape of a message class, building it on first use."""
    if (message, is_plain) not in _shapes:
        # Embedded members on other threads share the cache, so it holds only complete shapes.
        built: dict[tuple[type[Message], bool], Shape] = {}
        _build(message, is_plain, built)
        _shapes.update(built)
    return _shapes[message, is_plain]


def _build(
    message: type[Message], is_plain: bool, built: dict[tuple[type[Message], bool], Shape]
) -> Shape:
    known = _shapes.get((message, is_plain)) or built.get((message, is_plain))
    if known is not None:
        return known
    # Record the shape before building its fields, because messages can be recursive.
    shape = built[message, is_plain] = Shape(message, is_plain)
    targets: dict[int, Any] = {tag: entry[3] for tag, entry in message.tables().by_tag.items()}
    for field in message.FIELDS:
        tag = field.number << 3 | field.wire_type
        target = targets[tag]
        row = Row(field, None if target is None else _build(target, is_plain, built), is_plain)
        shape.by_name[row.name] = shape.by_name[row.camel] = shape.by_tag[tag] = row
        if is_plain and row.zero():
            shape.zeros[row.number] = row.label + row.zero()
    return shape


def lower_camel(name: str) -> str:
    """Convert `range_end` to `rangeEnd`. Existing capital letters are preserved."""
    first, *others = name.split("_")
    return first + "".join([part[:1].upper() + part[1:] for part in others])
