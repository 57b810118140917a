"""Precomputed bytes for gRPC responses, and the state of the client's HPACK table.

A connection's first successful response inserts content-type and `grpc-status: 0` into the client's
HPACK dynamic table. Later successful responses refer to these entries, so they need only two bytes
of headers and one byte of trailers. A client whose table is smaller than the default of 4,096 bytes
gets literal header fields instead. Error statuses are always sent as literals and do not change the
table.
"""

from typing import Final

from petcd.transport.grpc_status import percent_encode
from petcd.transport.hpack import Field, encode_block, encode_literal

HEAD_START: Final = b"\0\0\x02\x01\x04"
"""The start of the HEADERS frame that opens a successful response: the frame's length, type and
flags. The stream ID follows. The length is correct only if the response refers to entries in the
client's HPACK table instead of sending literal fields."""
TAIL_START: Final = b"\0\0\x01\x01\x05"
"""The start of the HEADERS frame that carries a successful response's trailers: the frame's length,
type and flags. The stream ID follows. The length is correct only if the trailers are `TAIL_BLOCK`,
a reference to an entry in the client's HPACK table."""
TAIL_BLOCK: Final = b"\xbe"
"""The HPACK-encoded trailers of a successful response: a reference to `grpc-status: 0` at index 62
of the client's table."""
_HEAD_BLOCK: Final = b"\x88\xbf"
"""The HPACK-encoded headers of a successful response: `:status: 200`, and a reference to
content-type at index 63 of the client's table."""

SMALL_BODY: Final = 1024
"""`DATA_START` and `MESSAGE_PREFIX` hold precomputed bytes for every message size below this number
of bytes."""
DATA_START: Final = [_HEAD_BLOCK + (n + 5).to_bytes(3, "big") + b"\0\0" for n in range(SMALL_BODY)]
"""`DATA_START[n]` is the middle part of a successful response whose message has `n` bytes. It
consists of the HPACK-encoded response headers and the first five bytes of the following DATA frame
(length, type and flags)."""
MESSAGE_PREFIX: Final = [b"\0" + n.to_bytes(4, "big") for n in range(SMALL_BODY)]
"""`MESSAGE_PREFIX[n]` is the five-byte gRPC prefix of an uncompressed message of `n` bytes."""

_CONTENT_TYPE: Final = (b"content-type", b"application/grpc")
_OK: Final = (b"grpc-status", b"0")


class ResponseBlocks:
    """Builds the HPACK-encoded response headers and trailers for one connection.

    `indexed` is true once content-type and `grpc-status: 0` are both in the client's HPACK table.
    Only then may `Http2Responses.reply` use this module's precomputed bytes, which refer to those
    two entries.
    """

    __slots__ = ("_head", "_literal", "_resize", "_tail", "indexed")

    def __init__(self) -> None:
        self._head = b"\x88" + encode_literal(*_CONTENT_TYPE, first=0x40)
        self._tail = encode_literal(*_OK, first=0x40)
        self._literal = False
        self._resize = b""
        self.indexed = False

    def use_literals(self) -> None:
        """Stop using the client's HPACK table, because the client has set its size below the
        default."""
        self._head = b"\x88" + encode_literal(*_CONTENT_TYPE)
        self._tail = encode_literal(*_OK)
        self._literal = True
        self._resize = b"\x20"
        self.indexed = False

    def begin(self) -> bytes:
        """Return the pending HPACK dynamic table size update, which must come at the start of the
        next header block. Return empty bytes if no update is pending."""
        resize = self._resize
        self._resize = b""
        return resize

    def head(self) -> bytes:
        """Return the response headers that precede the first message."""
        block = self.begin() + self._head
        if not self._literal and not self.indexed:
            self._head = b"\x88\xbe"
        return block

    def good_trailers(self) -> bytes:
        """Return the trailers for status OK. `head` must have been called first."""
        block = self.begin() + self._tail
        if not self._literal:
            self._head = _HEAD_BLOCK
            self._tail = TAIL_BLOCK
            self.indexed = True
        return block

    def bad_trailers(self, code: int, message: str) -> bytes:
        """Return the trailers for an error status."""
        return self.begin() + encode_block(_status_fields(code, message))

    def status_only(self, code: int, message: str, http_status: int = 200) -> bytes:
        """Return the Trailers-Only block of a call that ends without a message."""
        fields = [(b":status", b"%d" % http_status), _CONTENT_TYPE]
        return self.begin() + encode_block(fields + _status_fields(code, message))


def _status_fields(code: int, message: str) -> list[Field]:
    fields = [(b"grpc-status", b"%d" % code)]
    if message:
        fields.append((b"grpc-message", percent_encode(message)))
    return fields
