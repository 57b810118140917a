"""The server side of the WebSocket protocol, sans-IO.

    accept_key             computes the handshake's response header
    WebSocketReader.feed   reassembles messages from the client's frames
    frame                  encodes a message for the client, always as one frame

A protocol violation raises `WebSocketError` with the status for the close frame. Extensions,
including compression, are not supported. Source: RFC 6455.
"""

from base64 import b64encode
from hashlib import sha1
from typing import Final

CONTINUATION: Final = 0x0
TEXT: Final = 0x1
BINARY: Final = 0x2
CLOSE: Final = 0x8
PING: Final = 0x9
PONG: Final = 0xA

NORMAL: Final = 1000
PROTOCOL_ERROR: Final = 1002
TOO_BIG: Final = 1009

_FINAL: Final = 0x80
_RESERVED: Final = 0x70
_MASKED: Final = 0x80
_CONTROL_BYTES_MAX: Final = 125
_GUID: Final = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class WebSocketError(Exception):
    """The client violated the protocol or a limit. Close the connection with `status`."""

    def __init__(self, status: int, why: str) -> None:
        super().__init__(why)
        self.status = status


def accept_key(key: bytes) -> bytes:
    """`Sec-WebSocket-Accept` for a client's `Sec-WebSocket-Key`."""
    return b64encode(sha1(key + _GUID, usedforsecurity=False).digest())


def frame_header(opcode: int, size: int) -> bytes:
    """Encode the header of a frame that holds a whole message of `size` bytes."""
    first = _FINAL | opcode
    if size < 126:
        return bytes((first, size))
    if size < 1 << 16:
        return bytes((first, 126)) + size.to_bytes(2, "big")
    return bytes((first, 127)) + size.to_bytes(8, "big")


def frame(opcode: int, payload: bytes) -> bytes:
    """Encode a message as one frame."""
    return frame_header(opcode, len(payload)) + payload


def close_frame(status: int, why: str = "") -> bytes:
    """Encode a close frame. The reason text, `why`, is truncated to fit the size limit of a
    WebSocket control frame."""
    return frame(CLOSE, status.to_bytes(2, "big") + why.encode()[: _CONTROL_BYTES_MAX - 2])


class WebSocketReader:
    """Parses one client's frames into messages of at most `message_bytes_max` bytes."""

    def __init__(self, message_bytes_max: int) -> None:
        self._message_bytes_max = message_bytes_max
        self._rest = bytearray()
        self._opcode = 0
        self._parts = bytearray()
        """The payload received so far of an incomplete message. `_opcode` is that message's
        opcode, or 0 if no message is incomplete."""
        self._left = 0
        """How many payload bytes of the current data frame have not arrived yet."""
        self._mask = b""
        self._is_final = False

    def feed(self, data: bytes) -> list[tuple[int, bytes]]:
        """Consume `data`, and return the messages that it completes, as (opcode, payload). Raises
        WebSocketError.

        The work is proportional to `data`, because a long frame is unmasked as it arrives.
        """
        rest = self._rest
        rest += data
        messages: list[tuple[int, bytes]] = []
        while True:
            if not self._left:
                opcode = self._read_header()
                if opcode is None:
                    return messages
                if opcode >= CLOSE:
                    messages.append((opcode, self._read_payload()))
                    continue
            self._parts += self._read_payload()
            if self._left:
                return messages
            if self._is_final:
                messages.append((self._opcode, bytes(self._parts)))
                self._opcode = 0
                self._parts.clear()

    def _read_payload(self) -> bytes:
        """Consume and unmask the part of the current frame's payload that has arrived."""
        payload = _unmask(bytes(self._rest[: self._left]), self._mask)
        del self._rest[: len(payload)]
        self._left -= len(payload)
        shift = len(payload) % 4
        self._mask = self._mask[shift:] + self._mask[:shift]
        return payload

    def _read_header(self) -> int | None:
        """Consume the next frame's header and return its opcode. Return None if the header, or the
        payload of a control frame, is incomplete."""
        rest = self._rest
        if len(rest) < 2:
            return None
        opcode, is_final, size = rest[0] & 0x0F, bool(rest[0] & _FINAL), rest[1] & 0x7F
        if rest[0] & _RESERVED or opcode not in (CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG):
            raise WebSocketError(PROTOCOL_ERROR, "unknown opcode or reserved bits set")
        if not rest[1] & _MASKED:
            raise WebSocketError(PROTOCOL_ERROR, "frame without a mask")
        if opcode >= CLOSE and (size > _CONTROL_BYTES_MAX or not is_final):
            raise WebSocketError(PROTOCOL_ERROR, "control frame is fragmented or too long")
        start = 2
        if size > 125:
            start = 4 if size == 126 else 10
            if len(rest) < start:
                return None
            size = int.from_bytes(rest[2:start], "big")
        if size + (len(self._parts) if opcode < CLOSE else 0) > self._message_bytes_max:
            raise WebSocketError(TOO_BIG, "message too big")
        if len(rest) < start + 4 + (size if opcode >= CLOSE else 0):
            return None
        if opcode < CLOSE:
            if (opcode == CONTINUATION) != (self._opcode != 0):
                raise WebSocketError(PROTOCOL_ERROR, "invalid sequence of message fragments")
            self._opcode, self._is_final = self._opcode or opcode, is_final
        self._left, self._mask = size, bytes(rest[start : start + 4])
        del rest[: start + 4]
        return opcode


def _unmask(payload: bytes, mask: bytes) -> bytes:
    size = len(payload)
    pattern = (mask * (size // 4 + 1))[:size]
    return (int.from_bytes(payload, "big") ^ int.from_bytes(pattern, "big")).to_bytes(size, "big")
