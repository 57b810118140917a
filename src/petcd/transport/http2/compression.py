"""Decompresses gzip request messages, which etcd also accepts. Responses are never compressed.

The size limit is enforced during decompression, so a small message cannot exhaust memory.
"""

import zlib

from petcd.transport.grpc_status import INTERNAL, RESOURCE_EXHAUSTED

GZIP = b"gzip"
_WITH_GZIP_HEADER = 16 + zlib.MAX_WBITS


class CannotInflate(Exception):
    """A compressed message is corrupt or too large. `code` is the gRPC status code, and `text` is
    the error message in grpc-go's wording."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


def inflate(data: bytes, bytes_max: int) -> bytes:
    """Decompress a message. Raises CannotInflate if it is corrupt or exceeds `bytes_max`."""
    stream = zlib.decompressobj(_WITH_GZIP_HEADER)
    try:
        message = stream.decompress(data, bytes_max + 1)
    except zlib.error as error:
        raise _corrupt(str(error)) from None
    if len(message) > bytes_max:
        text = "grpc: received message after decompression larger than max "
        raise CannotInflate(RESOURCE_EXHAUSTED, f"{text}({len(message)} vs. {bytes_max})")
    if not stream.eof:
        raise _corrupt("unexpected EOF")
    if stream.unused_data:
        raise _corrupt("trailing data after the gzip stream")
    return message


def _corrupt(reason: str) -> CannotInflate:
    text = f"grpc: failed to decompress the received message: {reason}"
    return CannotInflate(INTERNAL, text)
