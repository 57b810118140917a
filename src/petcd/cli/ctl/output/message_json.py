"""Formats protobuf messages as etcdctl's JSON.

Fields have their .proto names and appear in declaration order. Zero values are omitted, bytes are
base64, and 64-bit integers and enums are numbers. A oneof appears under its Go field name, as an
object that holds the one field that is set: `"Response":{"response_put":{...}}`. This format is not
the canonical protobuf JSON mapping, but users' scripts depend on it.

The result has no character that could control a terminal. mypyc compiles this module, because a
response can have millions of fields.
"""

from binascii import b2a_base64

from petcd.base.go_text.json_strings import json_string
from petcd.base.terminal_text import escaped_lines
from petcd.wire.codec import Field, Message
from petcd.wire.walking import BOOL, BYTES, MESSAGE, STRING

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Any, Final

_ONEOF_NAMES: Final = {"response": "Response", "request": "Request"}
_ID_NAMES: Final = ("ID", "cluster_id", "member_id")


class _Member:
    """How one field is written as a member of a JSON object."""

    def __init__(self, field: Field) -> None:
        self.name: str = field.name
        self.kind: int = field.kind
        self.is_list: bool = field.repeated()
        self.is_id = field.name in _ID_NAMES and not field.oneof
        self.writes_zero = bool(field.oneof) or field.kind == MESSAGE
        self.opening = f"{json_string(field.proto_name())}:"
        self.closing = ""
        if field.oneof:
            self.opening = f"{json_string(_ONEOF_NAMES[field.oneof])}:{{{self.opening}"
            self.closing = "}"


_MEMBERS: Final[dict[type, list[_Member]]] = {}


def message_json(message: Message, hex_ids: bool = False) -> str:
    """Format a message as a JSON object on one line. `hex_ids` makes IDs hexadecimal strings."""
    members = _MEMBERS.get(type(message))
    if members is None:
        members = _MEMBERS[type(message)] = [_Member(field) for field in message.FIELDS]
    pieces = ["{"]
    for member in members:
        value = getattr(message, member.name)
        if not value and (value is None or member.is_list or not member.writes_zero):
            continue
        if len(pieces) > 1:
            pieces.append(",")
        pieces.append(member.opening)
        if member.is_list:
            pieces.append("[")
            for item in value:
                pieces.append(_value_json(member, item, hex_ids))
                pieces.append(",")
            pieces[-1] = "]"
        else:
            pieces.append(_value_json(member, value, hex_ids))
        if member.closing:
            pieces.append(member.closing)
    pieces.append("}")
    return "".join(pieces)


def _value_json(member: _Member, value: Any, hex_ids: bool) -> str:
    if member.kind == MESSAGE:
        return message_json(value, hex_ids)
    if member.kind == BYTES:
        return bytes_json(value)
    if hex_ids and member.is_id:
        return f'"{value:x}"'
    if member.kind == BOOL:
        return "true" if value else "false"
    if member.kind >= STRING:
        return escaped_lines(json_string(value))
    return str(value)


def bytes_json(value: bytes) -> str:
    """Format bytes as a base64 JSON string."""
    return f'"{b2a_base64(value, newline=False).decode("ascii")}"'
