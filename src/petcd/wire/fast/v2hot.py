"""A codec for the most common v2 request: a set that has no TTL, condition or other option.

The codec creates no message object, and handles only this layout:

    ID | Method "PUT" | Path "/1/..." | Val | all other fields unset

The output is identical to the encoding of ``v2request.Request``; tests compare the two.
"""

from typing import Final

from petcd.wire.v2request import Request
from petcd.wire.varint import VARINT_BYTES_MAX, read_varint, uvarint

PREFIX: Final = b"/1"
_METHOD: Final = b"\x12\x03PUT\x1a"
_VALUE: Final = 0x22
# The encoding of all fields after Val, when they are unset.
_REST: Final = Request().encode().partition(b"\x22\x00")[2]


def plain_set(request_id: int, path: bytes, value: bytes) -> bytes:
    """Encode a v2 Request that sets a key. `path` is the key as the client names it. This function
    adds the prefix `/1`, under which the v2 store keeps user keys."""
    return b"".join(
        (
            b"\x08",
            uvarint(request_id),
            _METHOD,
            uvarint(len(path) + 2),
            PREFIX,
            path,
            b"\x22",
            uvarint(len(value)),
            value,
            _REST,
        )
    )


def parse_plain_set(body: bytes) -> tuple[bytes, bytes] | None:
    """Decode a v2 set without options into (path without the `/1` prefix, value). Return None for
    any other request, which the caller must decode with ``Request.decode``."""
    if not body.endswith(_REST) or body[0] != 0x08:
        return None
    try:
        pos = 2
        while body[pos - 1] > 127:  # skip the ID
            pos += 1
        if pos > 1 + VARINT_BYTES_MAX or body[pos : pos + 6] != _METHOD:
            return None
        size, pos = read_varint(body, pos + 6)
        path = body[pos : pos + size]
        pos += size
        if body[pos] != _VALUE or path[:3] != b"/1/":
            return None
        size, pos = read_varint(body, pos + 1)
    except IndexError:
        return None
    if pos + size + len(_REST) != len(body):
        return None
    return path[2:], body[pos : pos + size]
