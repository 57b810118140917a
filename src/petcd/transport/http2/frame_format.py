"""HTTP/2 frame layouts, constants and frame builders (RFC 9113).

petcd's HTTP/2 code represents a stream ID (`sid`) by its four wire bytes instead of an int. These
bytes can be copied from input to output without conversion and work as a dictionary key. They are
big-endian, so they sort in the same order as the numeric IDs.
"""

from struct import Struct

from petcd.transport.limits import FRAME_BYTES_MAX

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9

FLAG_ACK: Final = 0x1
FLAG_END_STREAM: Final = 0x1
FLAG_END_HEADERS: Final = 0x4
FLAG_PADDED: Final = 0x8
FLAG_PRIORITY: Final = 0x20

NO_ERROR: Final = 0
PROTOCOL_ERROR: Final = 1
INTERNAL_ERROR: Final = 2
FLOW_CONTROL_ERROR: Final = 3
SETTINGS_TIMEOUT: Final = 4
STREAM_CLOSED: Final = 5
FRAME_SIZE_ERROR: Final = 6
REFUSED_STREAM: Final = 7
CANCEL: Final = 8
COMPRESSION_ERROR: Final = 9
CONNECT_ERROR: Final = 10
ENHANCE_YOUR_CALM: Final = 11
INADEQUATE_SECURITY: Final = 12
HTTP_1_1_REQUIRED: Final = 13

BDP_PING: Final = b"\2\4\x10\x10\x09\x0e\7\7"
"""The payload of the PING that grpc-go sends after receiving data, to estimate the bandwidth-delay
product and size its flow-control windows. grpc-go sends no further PING with this payload until the
previous PING is acknowledged."""

ERROR_NAMES: Final = {
    NO_ERROR: "NO_ERROR",
    PROTOCOL_ERROR: "PROTOCOL_ERROR",
    INTERNAL_ERROR: "INTERNAL_ERROR",
    FLOW_CONTROL_ERROR: "FLOW_CONTROL_ERROR",
    SETTINGS_TIMEOUT: "SETTINGS_TIMEOUT",
    STREAM_CLOSED: "STREAM_CLOSED",
    FRAME_SIZE_ERROR: "FRAME_SIZE_ERROR",
    REFUSED_STREAM: "REFUSED_STREAM",
    CANCEL: "CANCEL",
    COMPRESSION_ERROR: "COMPRESSION_ERROR",
    CONNECT_ERROR: "CONNECT_ERROR",
    ENHANCE_YOUR_CALM: "ENHANCE_YOUR_CALM",
    INADEQUATE_SECURITY: "INADEQUATE_SECURITY",
    HTTP_1_1_REQUIRED: "HTTP_1_1_REQUIRED",
}

SETTINGS_HEADER_TABLE_SIZE: Final = 1
SETTINGS_ENABLE_PUSH: Final = 2
SETTINGS_MAX_CONCURRENT_STREAMS: Final = 3
SETTINGS_INITIAL_WINDOW_SIZE: Final = 4
SETTINGS_MAX_FRAME_SIZE: Final = 5
SETTINGS_MAX_HEADER_LIST_SIZE: Final = 6

CONNECTION: Final = b"\0\0\0\0"
"""Stream id 0: the connection itself."""

FRAME_HEADER: Final = Struct(">IB4s")
"""The nine-byte frame header, unpacked as (length << 8 | type, flags, stream ID)."""
MESSAGE_FRAME_HEADER: Final = Struct(">IB4sBI")
"""A frame header followed by the five-byte gRPC message prefix (compressed flag and length). The
two prefix fields are meaningful only if the frame is a DATA frame."""
read_message_frame_header: Final[Callable[[bytes, int], tuple[int, int, bytes, int, int]]] = (
    MESSAGE_FRAME_HEADER.unpack_from
)
"""`unpack_from` with a precise type, so that mypyc treats the results as native integers."""
WORD_MAX: Final = (FRAME_BYTES_MAX << 8) + 0xFF
"""The largest accepted value of a frame header's first field (length << 8 | type)."""
SETTING: Final = Struct(">HI")


class Http2Error(Exception):
    """An error that closes the whole HTTP/2 connection. The GOAWAY frame sent to the peer has
    `code` as its error code and `reason` as its debug data."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(f"{reason} (HTTP/2 error {code})")
        self.code = code
        self.reason = reason


def frame(kind: int, flags: int, sid: bytes, payload: bytes) -> bytes:
    """Encode a complete frame."""
    return b"".join((len(payload).to_bytes(3, "big"), bytes((kind, flags)), sid, payload))


def frame_start(kind: int, flags: int, size: int) -> bytes:
    """The five bytes of a frame header before the stream id."""
    return size.to_bytes(3, "big") + bytes((kind, flags))


def headers_frames(sid: bytes, flags: int, block: bytes, size_max: int) -> bytes:
    """Encode a header block as a HEADERS frame with `flags`, plus CONTINUATION frames if needed.
    This function sets END_HEADERS on the last frame."""
    if len(block) <= size_max:
        return frame(HEADERS, flags | FLAG_END_HEADERS, sid, block)
    out = [frame(HEADERS, flags, sid, block[:size_max])]
    for pos in range(size_max, len(block), size_max):
        last = FLAG_END_HEADERS if pos + size_max >= len(block) else 0
        out.append(frame(CONTINUATION, last, sid, block[pos : pos + size_max]))
    return b"".join(out)


def settings_frame(settings: list[tuple[int, int]]) -> bytes:
    return frame(SETTINGS, 0, CONNECTION, b"".join([SETTING.pack(*pair) for pair in settings]))


def rst_stream(sid: bytes, code: int) -> bytes:
    return b"\0\0\x04\x03\0" + sid + code.to_bytes(4, "big")


def window_update(sid: bytes, credit: int) -> bytes:
    return b"\0\0\x04\x08\0" + sid + credit.to_bytes(4, "big")


def goaway(last_sid: bytes, code: int, reason: bytes) -> bytes:
    return frame(GOAWAY, 0, CONNECTION, last_sid + code.to_bytes(4, "big") + reason)


SETTINGS_ACK: Final = frame(SETTINGS, FLAG_ACK, CONNECTION, b"")
EMPTY_DATA_END_START: Final = frame_start(DATA, FLAG_END_STREAM, 0)
