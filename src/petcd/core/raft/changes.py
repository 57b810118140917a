"""Encoding of configuration changes, the payload of CONF_CHANGE and CONF_CHANGE_V2 entries.

Raft itself must decode these entries, because a leader rejects a change while another is pending.
This package therefore has its own codec for just these messages. The format is proto2:

    ConfChange         1 id, 2 type, 3 node_id, 4 context
    ConfChangeSingle   1 type, 2 node_id
    ConfChangeV2       1 transition, 2 changes (repeated), 3 context

The encoding matches etcd's. Numeric fields are written even if they are zero, except for an `id` of
zero, which etcd never assigns. An empty context is omitted. The change that Raft proposes to leave
a joint configuration has an empty payload. The decoder skips unknown fields and raises
`ConfChangeCorrupt` for malformed input.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.errors import ConfChangeCorrupt
from petcd.core.raft.kinds import ConfChangeTransition, ConfChangeType, EntryType
from petcd.core.raft.types import ConfChange, ConfChangeSingle, ConfChangeV2, Entry

_VARINT_BYTES_MAX: Final = 10


def encode_conf_change(change: ConfChange | ConfChangeV2 | None) -> tuple[int, bytes]:
    """Return the entry type and payload for a change. `None` stands for the empty change that
    leaves a joint configuration."""
    if change is None:
        return EntryType.CONF_CHANGE_V2, b""
    if isinstance(change, ConfChange):
        data = b"\x08" + _varint(change.id) if change.id else b""
        data += b"\x10" + _varint(change.type) + b"\x18" + _varint(change.node_id)
        return EntryType.CONF_CHANGE, data + _bytes_field(b"\x22", change.context)
    parts = [b"\x08" + _varint(change.transition)]
    for single in change.changes:
        body = b"\x08" + _varint(single.type) + b"\x10" + _varint(single.node_id)
        parts.append(b"\x12" + _varint(len(body)) + body)
    parts.append(_bytes_field(b"\x1a", change.context))
    return EntryType.CONF_CHANGE_V2, b"".join(parts)


def decode_conf_change(entry: Entry) -> ConfChange | ConfChangeV2 | None:
    """Decode the configuration change in an entry, or return None for a normal entry."""
    if entry.type == EntryType.CONF_CHANGE:
        return decode_v1(entry.data)
    if entry.type == EntryType.CONF_CHANGE_V2:
        return decode_v2(entry.data)
    return None


def decode_v1(data: bytes) -> ConfChange:
    """Decode a ConfChange. Raises `ConfChangeCorrupt` if `data` is malformed."""
    change = ConfChange()
    for number, value in _fields(data):
        if number == 1:
            change.id = _as_int(value)
        elif number == 2:
            change.type = _as_type(value)
        elif number == 3:
            change.node_id = _as_int(value)
        elif number == 4:
            change.context = _as_bytes(value)
    return change


def decode_v2(data: bytes) -> ConfChangeV2:
    """Decode a ConfChangeV2. Raises `ConfChangeCorrupt` if `data` is malformed."""
    change = ConfChangeV2()
    for number, value in _fields(data):
        if number == 1:
            change.transition = _as_int(value)
            if change.transition > ConfChangeTransition.JOINT_EXPLICIT:
                raise ConfChangeCorrupt(f"unknown transition {change.transition}")
        elif number == 2:
            change.changes.append(_decode_single(_as_bytes(value)))
        elif number == 3:
            change.context = _as_bytes(value)
    return change


def _decode_single(data: bytes) -> ConfChangeSingle:
    single = ConfChangeSingle()
    for number, value in _fields(data):
        if number == 1:
            single.type = _as_type(value)
        elif number == 2:
            single.node_id = _as_int(value)
    return single


def _varint(number: int) -> bytes:
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def _bytes_field(tag: bytes, data: bytes) -> bytes:
    return tag + _varint(len(data)) + data if data else b""


def _as_int(value: int | bytes) -> int:
    if isinstance(value, int):
        return value
    raise ConfChangeCorrupt("wrong wire type: expected a varint field")


def _as_type(value: int | bytes) -> int:
    number = _as_int(value)
    if number > ConfChangeType.ADD_LEARNER_NODE:
        raise ConfChangeCorrupt(f"unknown conf change type {number}")
    return number


def _as_bytes(value: int | bytes) -> bytes:
    if isinstance(value, int):
        raise ConfChangeCorrupt("wrong wire type: expected a length-delimited field")
    return value


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    number = 0
    for position in range(_VARINT_BYTES_MAX):
        if at >= len(data):
            raise ConfChangeCorrupt("unexpected EOF")
        byte = data[at]
        at += 1
        number |= (byte & 0x7F) << (7 * position)
        if byte < 0x80:
            return number & 0xFFFFFFFFFFFFFFFF, at
    raise ConfChangeCorrupt("varint overflow")


def _fields(data: bytes) -> list[tuple[int, int | bytes]]:
    """Return (number, value) for each varint or length-delimited field, skipping others."""
    fields: list[tuple[int, int | bytes]] = []
    at = 0
    while at < len(data):
        key, at = _read_varint(data, at)
        number, kind = key >> 3, key & 7
        if number == 0:
            raise ConfChangeCorrupt("illegal field number 0")
        if kind == 0:
            value, at = _read_varint(data, at)
            fields.append((number, value))
            continue
        if kind == 2:
            size, at = _read_varint(data, at)
        elif kind == 1 or kind == 5:
            size = 8 if kind == 1 else 4
        else:
            raise ConfChangeCorrupt(f"unsupported wire type {kind}")
        if at + size > len(data):
            raise ConfChangeCorrupt("unexpected EOF")
        if kind == 2:
            fields.append((number, data[at : at + size]))
        at += size
    return fields
