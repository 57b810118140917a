"""Reads a stream of the JSON gateway as clients do that parse each chunk or frame by itself."""

import base64
import json
import socket

TIMEOUT_S = 30
TEXT, CLOSE, PING, PONG = 0x1, 0x8, 0x9, 0xA
_FINAL = 0x80


def coded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def watch_of(prefix: str, **options: object) -> dict:
    """The request that watches all keys under `prefix`/."""
    keys = {"key": coded(prefix + "/"), "range_end": coded(prefix + "0")}
    return {"create_request": keys | options}


class _Stream:
    def __init__(self, port: int, request: str) -> None:
        self._socket = socket.socket()
        # A fixed buffer keeps the kernel from absorbing a large response that nobody reads.
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
        self._socket.settimeout(TIMEOUT_S)
        self._socket.connect(("127.0.0.1", port))
        self.file = self._socket.makefile("rb")
        self._socket.sendall(request.encode())
        self.status = int(self.file.readline().split()[1])
        while self.file.readline().strip():
            pass

    def close(self) -> None:
        self.file.close()
        self._socket.close()


class Chunks(_Stream):
    """An HTTP/1.1 response."""

    def __init__(self, port: int, path: str, *requests: dict) -> None:
        body = "".join(map(json.dumps, requests))
        head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n"
        super().__init__(port, head + body)

    def unit(self) -> bytes:
        """The next chunk. etcd sends the newline after a long line as a chunk, which is skipped."""
        data = self.file.read(int(self.file.readline(), 16))
        assert self.file.read(2) == b"\r\n"
        return self.unit() if data == b"\n" else data


class Frames(_Stream):
    """A WebSocket."""

    def __init__(self, port: int, path: str, *requests: dict) -> None:
        super().__init__(
            port,
            f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n"
            "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
            "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
        )
        for request in requests:
            self.send(TEXT, json.dumps(request).encode())

    def send(self, opcode: int, payload: bytes) -> None:
        """Send a frame of less than 64 KiB, masked with zeros."""
        size = len(payload)
        length = bytes([0x80 | size]) if size < 126 else b"\xfe" + size.to_bytes(2, "big")
        self._socket.sendall(bytes([_FINAL | opcode]) + length + bytes(4) + payload)

    def header(self) -> tuple[int, int]:
        """The opcode and the payload size of the next frame, which must be a whole message."""
        first, size = self.file.read(2)
        assert first & _FINAL, "the message is fragmented"
        if size >= 126:
            size = int.from_bytes(self.file.read(2 if size == 126 else 8), "big")
        return first & 0x0F, size

    def unit(self) -> bytes:
        """The payload of the next frame, which must be a text frame."""
        opcode, size = self.header()
        assert opcode == TEXT
        return self.file.read(size)


def result(stream: Chunks | Frames) -> dict:
    """The response in the next chunk or frame."""
    return json.loads(stream.unit())["result"]
