"""Formats requests for log lines in etcd's notation, which operators search for.

    header:<ID:7587869010 > put:<key:"a" value_size:3 >
    key:"a" range_end:"b" limit:10

Values are never logged, only their sizes. Source: the log lines of etcd 3.5, which use the protobuf
compact text format.
"""

from collections.abc import Iterator
from typing import Final

from petcd.wire.codec import DecodeError, Field, Message
from petcd.wire.internal import InternalRaftRequest
from petcd.wire.stepwise import is_light
from petcd.wire.walking import text_bytes

# Text is truncated to this length, because a transaction may contain thousands of keys.
TEXT_MAX: Final = 1_000
_HIDDEN: Final = frozenset(("value", "Val"))
_SECRET: Final = frozenset(("password", "hashedPassword", "simple_token", "token"))
_ESCAPES: Final = {10: "\\n", 13: "\\r", 9: "\\t", 34: '\\"', 92: "\\\\"}


def entry_text(data: bytes) -> str:
    """Format the request that a Raft log entry contains.

    Returns "" if the entry is not a v3 request that this version of petcd can decode. For
    a request with too many fields to decode in one step, returns only the size.
    """
    if not is_light(InternalRaftRequest, data):
        return f"size:{len(data)}"
    try:
        request = InternalRaftRequest.decode(data)
    except DecodeError:
        return ""
    header, request.header = request.header, None
    start = "" if header is None else f"header:<{_start_of(header)}> "
    return _cut(start + _start_of(request).rstrip())


def request_text(request: Message) -> str:
    """Format a client request, truncated to `TEXT_MAX` characters."""
    return _cut(_start_of(request))


def whole_request_text(request: Message) -> str:
    """Format a client request without truncation."""
    return "".join(_fields(request, None)).rstrip()


def key_text(key: bytes) -> str:
    """Format a range request for a single key."""
    return _cut(f"key:{_quoted(key[:TEXT_MAX])} ")


def _cut(text: str) -> str:
    return text if len(text) <= TEXT_MAX else text[:TEXT_MAX] + "..."


def _start_of(message: Message) -> str:
    """Format a message, but stop as soon as the text is too long for `_cut`."""
    text = ""
    for part in _fields(message, TEXT_MAX):
        text += part
        if len(text) > TEXT_MAX + 1:
            break
    return text


def _fields(message: Message, bytes_max: int | None) -> Iterator[str]:
    """Iterate over the parts of a message's text. Strings are truncated to `bytes_max`."""
    for field in sorted(message.FIELDS, key=lambda field: field.number):
        value = getattr(message, field.name)
        for item in value if field.repeated() else () if value == field.zero() else (value,):
            if isinstance(item, Message):
                yield f"{field.proto_name()}:<"
                yield from _fields(item, bytes_max)
                yield "> "
            else:
                yield _scalar(field, item, bytes_max)


def _scalar(field: Field, value: object, bytes_max: int | None) -> str:
    name = field.proto_name()
    if name in _SECRET:
        return ""
    if isinstance(value, bytes | str):
        if name in _HIDDEN:
            return f"value_size:{len(value)} "
        shown = value[:bytes_max]
        return f"{name}:{_quoted(shown if isinstance(shown, bytes) else text_bytes(shown))} "
    if isinstance(value, bool):
        return f"{name}:{'true' if value else 'false'} "
    names = {} if field.enum is None else field.enum.names()
    return f"{name}:{names.get(value, value) if isinstance(value, int) else value} "


def _quoted(data: bytes) -> str:
    """Quote bytes as the protobuf text format does, with octal escapes for unprintable bytes."""
    shown = [
        _ESCAPES.get(byte) or (chr(byte) if 32 <= byte < 127 else f"\\{byte:03o}") for byte in data
    ]
    return f'"{"".join(shown)}"'
