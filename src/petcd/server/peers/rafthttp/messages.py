"""Converts between `petcd.core.raft.types.Message` and the encoded raftpb.Message of etcd 3.5.

The fields in wire order, each with its protobuf tag byte in hexadecimal:

```
  08 type  10 to  18 from  20 term  28 log term  30 index  [3a entry]*  40 commit
  4a snapshot  50 reject  58 reject hint  [62 context]
```

Every numeric field is written even if it is zero, and an absent snapshot is written as an empty
snapshot (twelve bytes). The encoder joins precomputed byte strings. The decoder has a fast path for
the field order above, which etcd and petcd members both use, and falls back to the general protobuf
codec in `wire.raftpb` for any other input.

Invariants: the encoder produces the same bytes as `wire.raftpb`, and any input either decodes or
raises `MalformedPeerData`. The decoder rejects the message types that no member sends.

Validating a message's content is left to Raft. The module avoids dynamic features so that mypyc can
compile it. Source: raft.proto of etcd 3.5.
"""

from typing import Final

from petcd.core.raft.changes import conf_state_from_wire, conf_state_to_wire
from petcd.core.raft.errors import JointConsensus
from petcd.core.raft.kinds import MESSAGE_TYPE_NAMES
from petcd.core.raft.types import Entry, Message, MessageType, Snapshot, SnapshotMetadata
from petcd.server.peers.rafthttp.errors import MalformedPeerData
from petcd.wire import raftpb
from petcd.wire.fast.hot import parse_raft_entry, raft_entry
from petcd.wire.varint import DecodeError, read_varint, uvarint

_EMPTY_SNAPSHOT: Final = raftpb.Snapshot().encode()
_NO_SNAPSHOT: Final = b"\x4a" + uvarint(len(_EMPTY_SNAPSHOT)) + _EMPTY_SNAPSHOT
_NO_SNAPSHOT_SIZE: Final = len(_NO_SNAPSHOT)
_SNAPSHOT: Final = MessageType.SNAP
# The maximum number of encoded (to, from) ID pairs that `_routes` caches. A member of a
# seven-member cluster needs twelve: one pair per direction for each of its six peers.
_ROUTES_MAX: Final = 256
_routes: dict[tuple[int, int], bytes] = {}


class Route:
    """Caches the receiver and sender IDs of one peer's Raft messages, as numbers and as encoded
    bytes.

    All messages of a stream have the same two IDs, and an encoded ID usually takes ten bytes. The
    decoder therefore compares each message with the cached bytes instead of parsing the IDs again.
    """

    __slots__ = ("end", "prefix", "sender", "to")

    def __init__(self, to: int, sender: int) -> None:
        self.to = to
        self.sender = sender
        self.prefix = _route(to, sender)
        self.end = 2 + len(self.prefix)


def _route(to: int, sender: int) -> bytes:
    known = _routes.get((to, sender))
    if known is None:
        known = b"\x10" + uvarint(to) + b"\x18" + uvarint(sender)
        if len(_routes) < _ROUTES_MAX:
            _routes[to, sender] = known
    return known


# ---------------------------------------------------------------- writing


def encode_message(m: Message) -> bytes:
    """Encode a message as a raftpb.Message."""
    route = _routes.get((m.to, m.from_)) or _route(m.to, m.from_)
    parts = [
        b"\x08",
        uvarint(m.type),
        route,
        b"\x20",
        uvarint(m.term),
        b"\x28",
        uvarint(m.log_term),
        b"\x30",
        uvarint(m.index),
    ]
    for entry in m.entries:
        encoded = raft_entry(entry.type, entry.term, entry.index, entry.data)
        parts += (b"\x3a", uvarint(len(encoded)), encoded)
    parts += (
        b"\x40",
        uvarint(m.commit),
        _NO_SNAPSHOT if m.snapshot is None else _encode_snapshot(m.snapshot),
        b"\x50\x01\x58" if m.reject else b"\x50\x00\x58",
        uvarint(m.reject_hint),
    )
    if m.context:
        parts += (b"\x62", uvarint(len(m.context)), m.context)
    return b"".join(parts)


def _encode_snapshot(snapshot: Snapshot) -> bytes:
    metadata = snapshot.metadata
    body = raftpb.Snapshot(
        data=snapshot.data or None,
        metadata=raftpb.SnapshotMetadata(
            conf_state=conf_state_to_wire(metadata.conf_state),
            index=metadata.index,
            term=metadata.term,
        ),
    ).encode()
    return b"\x4a" + uvarint(len(body)) + body


# ---------------------------------------------------------------- reading


def decode_message(data: bytes, route: Route | None = None) -> Message:
    """Decode a raftpb.Message. Messages whose receiver and sender match `route` take a fast path.

    Raises `MalformedPeerData` if the data is invalid or has an unknown message type.
    """
    message = None
    if route is not None:
        try:
            message = _decode_usual(data, route)
        except IndexError, DecodeError:
            message = None
    if message is None:
        message = _decode_any(data)
    if message.type not in MESSAGE_TYPE_NAMES:
        raise MalformedPeerData(f"message type {message.type} is not allowed from a peer")
    return message


def _decode_usual(data: bytes, route: Route) -> Message | None:
    """Decode a message whose fields are in the order that etcd and petcd members write.

    This fast path cannot decode a message that has another field order, has a receiver or sender
    other than those of `route`, or is a MsgSnap. It then returns None, or raises IndexError or
    `DecodeError`, and the caller falls back to the general protobuf codec.
    """
    if data[0] != 0x08 or data[1] > 127 or not data.startswith(route.prefix, 2):
        return None
    pos = route.end
    if data[pos] != 0x20:
        return None
    term, pos = read_varint(data, pos + 1)
    if data[pos] != 0x28:
        return None
    log_term, pos = read_varint(data, pos + 1)
    if data[pos] != 0x30:
        return None
    index, pos = read_varint(data, pos + 1)
    entries: list[Entry] = []
    size = len(data)
    while data[pos] == 0x3A:
        length, pos = read_varint(data, pos + 1)
        end = pos + length
        if end > size:
            return None
        entries.append(decode_entry(data[pos:end]))
        pos = end
    if data[pos] != 0x40:
        return None
    commit, pos = read_varint(data, pos + 1)
    if not data.startswith(_NO_SNAPSHOT, pos):
        return None
    pos += _NO_SNAPSHOT_SIZE
    if data[pos] != 0x50 or data[pos + 1] > 1 or data[pos + 2] != 0x58:
        return None
    reject = data[pos + 1] == 1
    hint, pos = read_varint(data, pos + 3)
    context = b""
    if pos != size:
        if data[pos] != 0x62:
            return None
        length, pos = read_varint(data, pos + 1)
        if pos + length != size:
            return None
        context = data[pos:]
    if data[1] == _SNAPSHOT:
        return None
    return Message(
        data[1],
        route.to,
        route.sender,
        term,
        log_term,
        index,
        entries,
        commit,
        reject,
        hint,
        context,
    )


def decode_entry(data: bytes) -> Entry:
    """Decode a raftpb.Entry. Raises `MalformedPeerData` if the data is invalid."""
    try:
        kind, term, index, payload = parse_raft_entry(data)
    except DecodeError as error:
        raise MalformedPeerData(f"invalid entry: {error}") from None
    return Entry(kind, term, index, payload)


def _decode_any(data: bytes) -> Message:
    try:
        m = raftpb.Message.decode(data)
    except DecodeError as error:
        raise MalformedPeerData(f"invalid message: {error}") from None
    return Message(
        m.type,
        m.to,
        m.from_,
        m.term,
        m.logTerm,
        m.index,
        [Entry(e.Type, e.Term, e.Index, e.Data or b"") for e in m.entries],
        m.commit,
        m.reject,
        m.rejectHint,
        m.context or b"",
        _decoded_snapshot(m.snapshot, m.type),
    )


def _decoded_snapshot(snapshot: raftpb.Snapshot | None, kind: int) -> Snapshot | None:
    """Convert the `snapshot` field of a decoded raftpb.Message to the raft package's type.

    `kind` is the message type. An empty snapshot is converted to None, unless the message is a
    MsgSnap.
    """
    if snapshot is None:
        return Snapshot() if kind == _SNAPSHOT else None
    metadata = snapshot.metadata or raftpb.SnapshotMetadata()
    if kind != _SNAPSHOT and not (snapshot.data or metadata.index or metadata.term):
        return None
    try:
        state = conf_state_from_wire(metadata.conf_state or raftpb.ConfState())
    except JointConsensus as error:
        raise MalformedPeerData(str(error)) from None
    return Snapshot(snapshot.data or b"", SnapshotMetadata(state, metadata.index, metadata.term))
