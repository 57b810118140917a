"""Encoders and decoders of the two peer stream formats.

```
  message   8 bytes length, message; repeated
  msgapp    one byte kind, then
            0  link heartbeat: nothing
            1  entries: 8 bytes count, count x (8 bytes length, entry), 8 bytes commit index
            2  message: 8 bytes length, message
```

All lengths are big endian. During steady replication, each MsgApp continues at the log index where
the previous MsgApp ended, in the same term. The append stream (msgapp v2 in etcd) then omits the
term and index, which the sender and the receiver both track. A full message (kind 2) sets the
tracked term and index, and each entry of an entries-only message (kind 1) increments the index.

A link heartbeat only keeps the connection alive and is not passed to Raft. On the message stream,
it is a MsgHeartbeat whose sender and receiver are 0.

The readers accept chunks of any size and return complete messages. They raise `MalformedPeerData`
for invalid data, including non-consecutive entries, and cannot be used after that. A length above
`MESSAGE_BYTES_MAX` is rejected before the data is buffered.

This module has no sockets, timers or queues. Source: etcd's rafthttp package, msg_codec.go and
msgappv2_codec.go.
"""

from typing import Final

from petcd.core.raft.types import Entry, Message, MessageType
from petcd.server.peers.rafthttp.errors import MalformedPeerData
from petcd.server.peers.rafthttp.messages import Route, decode_entry, decode_message, encode_message
from petcd.wire.fast.hot import raft_entry

MESSAGE_BYTES_MAX: Final = 512 << 20
"""The maximum size of a received message, as in etcd."""

_HEARTBEAT_MESSAGE: Final = encode_message(Message(MessageType.HEARTBEAT))
_HEARTBEAT: Final = 0
_ENTRIES: Final = 1
_MESSAGE: Final = 2
_APP: Final = MessageType.APP


def frame(message: Message) -> bytes:
    """Encode a length-prefixed message, for the message stream or the start of a snapshot."""
    body = encode_message(message)
    return len(body).to_bytes(8, "big") + body


class MessageWriter:
    """Writes the message stream. Stateless."""

    __slots__ = ()

    heartbeat = len(_HEARTBEAT_MESSAGE).to_bytes(8, "big") + _HEARTBEAT_MESSAGE

    def encode(self, message: Message) -> bytes:
        """Encode one message for the stream."""
        return frame(message)


class AppendWriter:
    """Writes the append (MsgApp) stream. `_term` and `_index` are the Raft log position at which
    the previous message ended."""

    __slots__ = ("_index", "_term")

    heartbeat = b"\x00"

    def __init__(self) -> None:
        self._term = 0
        self._index = 0

    def encode(self, message: Message) -> bytes:
        """Encode one MsgApp.

        The encoding of a message depends on the previous message, so the caller must send every
        encoded message, in order.
        """
        term = message.term
        entries = message.entries
        continues = self._index == message.index and self._term == message.log_term == term
        if not continues or message.context:
            self._term = term
            self._index = entries[-1].index if entries else message.index
            return b"\x02" + frame(message)
        parts = [b"\x01", len(entries).to_bytes(8, "big")]
        for entry in entries:
            encoded = raft_entry(entry.type, entry.term, entry.index, entry.data)
            parts.append(len(encoded).to_bytes(8, "big"))
            parts.append(encoded)
        self._index += len(entries)
        parts.append(message.commit.to_bytes(8, "big"))
        return b"".join(parts)


class _ChunkBuffer:
    """Buffers incomplete input, and joins the chunks only when enough bytes have arrived."""

    __slots__ = ("_parts", "_size", "_wanted")

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self._size = 0
        self._wanted = 0

    def keep(self, rest: bytes, wanted: int) -> None:
        """Buffer `rest`, the bytes received so far of an item that cannot be decoded until `wanted`
        bytes are available."""
        self._wanted = wanted
        self._size = len(rest)
        self._parts = [rest] if rest else []

    def join(self, data: bytes) -> bytes | None:
        """Return the buffered bytes plus `data`, or None if the item is still incomplete."""
        if not self._parts and len(data) >= self._wanted:
            return data
        self._parts.append(data)
        self._size += len(data)
        if self._size < self._wanted:
            return None
        return b"".join(self._parts)


class MessageReader:
    """Decodes the message stream of one peer and skips link heartbeats."""

    __slots__ = ("_chunks", "_limit", "_route")

    def __init__(self, local_id: int, remote_id: int, limit: int = MESSAGE_BYTES_MAX) -> None:
        self._route = Route(local_id, remote_id)
        self._limit = limit
        self._chunks = _ChunkBuffer()

    def feed(self, data: bytes) -> list[Message]:
        """Consume a chunk and return the completed messages. Raises `MalformedPeerData`."""
        found: list[Message] = []
        whole = self._chunks.join(data)
        if whole is None:
            return found
        pos, size = 0, len(whole)
        wanted = 8
        while size - pos >= 8:
            length = int.from_bytes(whole[pos : pos + 8], "big")
            if length > self._limit:
                raise MalformedPeerData(f"message of {length} bytes exceeds the size limit")
            end = pos + 8 + length
            if end > size:
                wanted = 8 + length
                break
            body = whole[pos + 8 : end]
            if body != _HEARTBEAT_MESSAGE:
                message = decode_message(body, self._route)
                if message.from_ or message.to or message.type != MessageType.HEARTBEAT:
                    found.append(message)
            pos = end
        self._chunks.keep(whole[pos:], wanted)
        return found


class AppendReader:
    """Decodes the append (MsgApp) stream of one peer and skips link heartbeats.

    `_term` and `_index` are the Raft log position at which the previous message ended. While an
    entries-only message (kind 1) is being decoded, `_entries` holds the entries so far, `_left`
    counts the remaining entries, and `_bytes_left` is how many bytes the remaining entries may take
    in total. Between messages, `_entries` is None.
    """

    __slots__ = (
        "_bytes_left",
        "_chunks",
        "_entries",
        "_from",
        "_index",
        "_left",
        "_limit",
        "_route",
        "_term",
    )

    def __init__(self, local_id: int, remote_id: int, limit: int = MESSAGE_BYTES_MAX) -> None:
        self._route = Route(local_id, remote_id)
        self._limit = limit
        self._chunks = _ChunkBuffer()
        self._term = 0
        self._index = 0
        self._from = 0
        self._left = 0
        self._bytes_left = 0
        self._entries: list[Entry] | None = None

    def feed(self, data: bytes) -> list[Message]:
        """Consume a chunk and return the completed messages. Raises `MalformedPeerData`."""
        found: list[Message] = []
        whole = self._chunks.join(data)
        if whole is None:
            return found
        pos, size = 0, len(whole)
        wanted = 0
        while pos < size and not wanted:
            if self._entries is None:
                pos, wanted = self._take_start(whole, pos, size, found)
            elif self._left:
                pos, wanted = self._take_entry(whole, pos, size)
            else:
                pos, wanted = self._take_commit(whole, pos, size, found)
        self._chunks.keep(whole[pos:], wanted)
        return found

    def _take_start(
        self, data: bytes, pos: int, size: int, found: list[Message]
    ) -> tuple[int, int]:
        """Decode the start of a message.

        Like the other `_take` methods, return (new position, bytes needed). If the item is
        incomplete, the second value is how many bytes must be available from that position before
        decoding can continue. Otherwise the second value is 0.
        """
        kind = data[pos]
        if kind == _HEARTBEAT:
            return pos + 1, 0
        if kind > _MESSAGE:
            raise MalformedPeerData(f"unknown message kind {kind} in append stream")
        if size - pos < 9:
            return pos, 9
        length = int.from_bytes(data[pos + 1 : pos + 9], "big")
        if length > self._limit:
            raise MalformedPeerData(f"message of {length} bytes or entries exceeds the size limit")
        pos += 9
        if kind == _ENTRIES:
            self._entries = []
            self._left = length
            self._bytes_left = self._limit
            self._from = self._index
            return pos, 0
        end = pos + length
        if end > size:
            return pos - 9, 9 + length
        message = decode_message(data[pos:end], self._route)
        self._term = message.term
        self._index = message.entries[-1].index if message.entries else message.index
        found.append(message)
        return end, 0

    def _take_entry(self, data: bytes, pos: int, size: int) -> tuple[int, int]:
        if size - pos < 8:
            return pos, 8
        length = int.from_bytes(data[pos : pos + 8], "big")
        if length > self._bytes_left:
            raise MalformedPeerData(f"entry of {length} bytes exceeds the message size limit")
        end = pos + 8 + length
        if end > size:
            return pos, 8 + length
        entry = decode_entry(data[pos + 8 : end])
        self._index += 1
        if entry.index != self._index:
            raise MalformedPeerData(f"expected entry {self._index}, received entry {entry.index}")
        assert self._entries is not None
        self._entries.append(entry)
        self._left -= 1
        self._bytes_left -= 8 + length
        return end, 0

    def _take_commit(
        self, data: bytes, pos: int, size: int, found: list[Message]
    ) -> tuple[int, int]:
        if size - pos < 8:
            return pos, 8
        term, route = self._term, self._route
        message = Message(_APP, route.to, route.sender, term, term, self._from, self._entries)
        message.commit = int.from_bytes(data[pos : pos + 8], "big")
        self._entries = None
        found.append(message)
        return pos + 8, 0
