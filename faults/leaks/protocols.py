"""Encodes one call in each protocol, and reads its response from a blocking socket.

Client libraries cannot stop in the middle of a request, so this module builds the bytes itself.

Source: RFC 9112 (HTTP/1.1), RFC 9113 (HTTP/2), RFC 6455 (WebSocket), gRPC over HTTP/2.
"""

import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass, replace
from http.client import HTTPResponse
from io import BufferedReader

import hpack

from faults.leaks.calls import Call, Port, Response
from faults.leaks.cluster import HOST
from testkit import connection as h2

Headers = dict[str, str]
FRAME_BYTES_MAX = 16384
_CREDIT = (1 << 30).to_bytes(4, "big")


@dataclass(frozen=True, kw_only=True)
class Protocol:
    """`read` returns whether the call succeeded, and `cancel` holds the bytes that cancel it."""

    name: str
    alpn: str
    encode: Callable[[Call, Headers], bytes]
    read: Callable[[socket.socket, Call], bool]
    cancel: bytes = b""


def _encode_http1(call: Call, headers: Headers) -> bytes:
    fields = {"host": HOST, "content-length": str(len(call.body)), **headers}
    lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    return f"{call.method} {call.path} HTTP/1.1\r\n{lines}\r\n".encode() + call.body


def _read_http1(connection: socket.socket, call: Call) -> bool:
    with HTTPResponse(connection) as response:
        response.begin()
        response.read(1 if call.response is Response.ENDLESS else None)
        return response.status < 300


def _encode_web_socket(call: Call, headers: Headers) -> bytes:
    upgrade = {
        "connection": "upgrade",
        "upgrade": "websocket",
        "sec-websocket-version": "13",
        "sec-websocket-key": "A" * 22 + "==",
    }
    size = len(call.body)
    length = bytes([0x80 | size]) if size < 126 else struct.pack(">BH", 0x80 | 126, size)
    handshake = _encode_http1(replace(call, method="GET", body=b""), headers | upgrade)
    return handshake + b"\x81" + length + bytes(4) + call.body  # a text frame with a zero mask


def _read_web_socket(connection: socket.socket, call: Call) -> bool:
    with connection.makefile("rb") as stream:
        if b" 101 " not in stream.readline():
            return False
        while stream.readline().strip():
            pass
        size = _read_exactly(stream, 2)[1]
        if size >= 126:
            size = int.from_bytes(_read_exactly(stream, 2 if size == 126 else 8), "big")
        return b'code":' not in _read_exactly(stream, size)


def _encode_http2(call: Call, headers: Headers, *, ends: bool = True) -> bytes:
    fields = {":method": call.method, ":scheme": "http", ":path": call.path, ":authority": HOST}
    block = hpack.Encoder().encode([*fields.items(), *headers.items()], huffman=False)
    frames = [h2.frame(h2.SETTINGS, 0, 0, b""), h2.frame(h2.HEADERS, h2.END_HEADERS, 1, block)]
    for start in range(0, len(call.body) or 1, FRAME_BYTES_MAX):
        end = start + FRAME_BYTES_MAX
        flags = h2.END_STREAM if ends and end >= len(call.body) else 0
        frames.append(h2.frame(h2.DATA, flags, 1, call.body[start:end]))
    return h2.PREFACE + b"".join(frames)


def _encode_grpc(call: Call, headers: Headers) -> bytes:
    body = h2.PREFIX.pack(0, len(call.message)) + call.message
    return _encode_http2(
        replace(call, path=call.grpc_path, body=body),
        headers | {"content-type": "application/grpc", "te": "trailers", "hasleader": "true"},
        ends=not call.grpc_path.endswith((".Watch/Watch", "/LeaseKeepAlive")),
    )


def _read_http2(connection: socket.socket, call: Call) -> bool:
    # The windows open only now, so that a large response stays in the member until it is read.
    connection.sendall(b"".join(h2.frame(h2.WINDOW_UPDATE, 0, sid, _CREDIT) for sid in (0, 1)))
    decoder = hpack.Decoder()
    fields: dict[object, str | bytes] = {}
    with connection.makefile("rb") as stream:
        while True:
            word, flags, stream_id = h2.HEAD.unpack(_read_exactly(stream, h2.HEAD.size))
            kind, payload = word & 0xFF, _read_exactly(stream, word >> 8)
            if kind in (h2.RST_STREAM, h2.GOAWAY):
                return False
            if kind == h2.HEADERS:
                fields.update(decoder.decode(payload))
            has_enough = kind == h2.DATA and call.response is Response.ENDLESS
            if has_enough or (stream_id and flags & h2.END_STREAM):
                return int(fields[":status"]) < 300 and fields.get("grpc-status", "0") == "0"


def _read_exactly(stream: BufferedReader, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise ConnectionError("the member closed the connection during its response")
    return data


HTTP1 = Protocol(name="HTTP/1.1", alpn="http/1.1", encode=_encode_http1, read=_read_http1)
WEB_SOCKET = Protocol(
    name="WebSocket",
    alpn="http/1.1",
    encode=_encode_web_socket,
    read=_read_web_socket,
    cancel=b"\x88\x80" + bytes(4),  # a close frame
)
HTTP2 = Protocol(
    name="HTTP/2",
    alpn="h2",
    encode=_encode_http2,
    read=_read_http2,
    cancel=h2.frame(h2.RST_STREAM, 0, 1, h2.CANCEL),
)
GRPC = replace(HTTP2, name="gRPC", encode=_encode_grpc)


def protocols_of(call: Call) -> list[Protocol]:
    """Returns the protocols in which a member accepts `call`."""
    if call.port is not Port.CLIENT:
        return [HTTP1]
    if not call.path:
        return [GRPC]
    return [HTTP1, HTTP2, WEB_SOCKET, GRPC] if call.grpc_path else [HTTP1, HTTP2]
