"""Formats protobuf messages as JSON, exactly as Go's `encoding/json` prints etcd's structs.

Fields have their .proto names and appear in declaration order. Zero values are omitted, bytes are
base64, and 64-bit integers and enums are numbers. A oneof appears under its Go field name, as an
object that holds the one field that is set: `"Response":{"response_put":{...}}`. This format is not
the canonical protobuf JSON mapping, but users' scripts depend on it.
"""

from __future__ import annotations

from binascii import b2a_base64

from petcd.base.go_text.json_strings import json_string
from petcd.wire.codec import BOOL, BYTES, MESSAGE, REPEATED, STRING, Field, Message

_ONEOF_NAMES = {"response": "Response", "request": "Request"}


def message_json(message: Message) -> str:
    """Format a message as a JSON object on one line."""
    members = []
    for row in message.FIELDS:
        value = getattr(message, row.name)
        if row.mode >= REPEATED:
            if value:
                items = ",".join([value_json(row, item) for item in value])
                members.append(f"{json_string(row.proto_name())}:[{items}]")
        elif row.oneof:
            if value is not None:
                inner = f"{{{json_string(row.proto_name())}:{value_json(row, value)}}}"
                members.append(f"{json_string(_ONEOF_NAMES[row.oneof])}:{inner}")
        elif value is not None and (value or row.kind == MESSAGE):
            members.append(f"{json_string(row.proto_name())}:{value_json(row, value)}")
    return "{" + ",".join(members) + "}"


def value_json(row: Field, value: object) -> str:
    """Format one value of a protobuf field as JSON. `row` describes the field and its type."""
    if isinstance(value, Message):
        return message_json(value)
    if row.kind == BOOL:
        return "true" if value else "false"
    if row.kind == BYTES:
        assert isinstance(value, bytes)
        return bytes_json(value)
    if row.kind >= STRING:
        return json_string(str(value))
    return str(value)


def bytes_json(value: bytes) -> str:
    """Format bytes as a base64 JSON string."""
    return '"' + b2a_base64(value, newline=False).decode("ascii") + '"'
