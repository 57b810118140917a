"""Protobuf varints: seven bits per byte, low bits first, with the top bit set if more bytes follow.

``DecodeError`` and the primitive operations are defined here so that the general codec and the hot
codecs can share them without importing each other.

A varint has at most ten bytes. Only the lowest bit of the tenth byte counts: as in etcd's decoder,
bits beyond the 64th are dropped. Signed numbers are encoded as their 64-bit two's complement.
etcd's messages use no zigzag or fixed-width numbers.

Source: the Protocol Buffers encoding specification.
"""

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

MASK_64: Final = 0xFFFF_FFFF_FFFF_FFFF
SIGN_64: Final = 1 << 63

# A varint carries up to 64 bits, 7 per byte, so it needs at most ten bytes. Every protobuf
# implementation rejects a longer varint.
VARINT_BYTES_MAX: Final = 10

# `uvarint` builds a varint from two tables. `MORE` supplies each leading byte: a 7-bit group with
# the continuation bit set. `_ends` supplies the encoding of the remaining high bits (up to 14), and
# is filled on first use. Sequential numbers share their high bits, so they use only a few entries
# of `_ends` at a time, and those entries stay in the CPU cache.
MORE: Final = [bytes((group,)) for group in range(128, 256)]
_ENDS: Final = 1 << 14
_ends: Final = [b""] * _ENDS
# Large numbers are mostly sequential IDs, whose varints usually differ only in the first byte.
# `_high_bytes` caches the other bytes, keyed by `n >> 7`.
_HIGH_BYTES_MAX: Final = 256
_high_bytes: Final[dict[int, bytes]] = {}


class DecodeError(ValueError):
    """The bytes are not a valid message. The text is meant for logs, not for clients."""


def uvarint(n: int) -> bytes:
    """Encode ``n`` as a varint of 1 to 10 bytes. Raises ValueError unless ``0 <= n < 2**64``."""
    if n < _ENDS:
        if n < 0:
            raise ValueError(f"{n} is negative")
        return _ends[n] or _encode_end(n)
    high = n >> 7
    if high < _ENDS:
        return MORE[n & 127] + (_ends[high] or _encode_end(high))
    if high < _ENDS << 7:
        return MORE[n & 127] + uvarint(high)
    return MORE[n & 127] + (_high_bytes.get(high) or _encode_high_bytes(n))


def svarint(n: int) -> bytes:
    """Encode a signed number as the varint of its 64-bit two's complement. Raises ValueError unless
    ``-2**63 <= n < 2**63``."""
    if n >= SIGN_64 or n < -SIGN_64:
        raise ValueError(f"{n} does not fit into 64 bits")
    return uvarint(n & MASK_64)


def _encode_end(n: int) -> bytes:
    encoded = _ends[n] = bytes((n,)) if n < 128 else MORE[n & 127] + uvarint(n >> 7)
    return encoded


def _encode_high_bytes(n: int) -> bytes:
    """Encode and cache all bytes of a number's varint except the first."""
    if n > MASK_64:
        raise ValueError(f"{n} does not fit into 64 bits")
    if len(_high_bytes) >= _HIGH_BYTES_MAX:
        _high_bytes.clear()
    encoded = _high_bytes[n >> 7] = uvarint(n >> 7)
    return encoded


def read_varint(data: bytes, pos: int) -> tuple[int, int]:
    """Read the varint at ``pos``. Return its value (0 <= value < 2**64) and the next position.

    Raises IndexError if ``data`` ends inside the varint, and DecodeError if the varint is too long.
    """
    byte = data[pos]
    if byte < 128:
        return byte, pos + 1
    value = byte & 127
    byte = data[pos + 1]
    if byte < 128:
        return value | byte << 7, pos + 2
    value |= (byte & 127) << 7
    byte = data[pos + 2]
    if byte < 128:
        return value | byte << 14, pos + 3
    value |= (byte & 127) << 14
    shift = 21
    pos += 3
    while True:
        byte = data[pos]
        pos += 1
        if byte < 128:
            return value | (byte & 1 if shift == 63 else byte) << shift, pos
        value |= (byte & 127) << shift
        shift += 7
        if shift >= 7 * VARINT_BYTES_MAX:
            raise DecodeError(f"varint longer than {VARINT_BYTES_MAX} bytes")


def skip_varint(data: bytes, pos: int) -> int:
    """Return the position after the varint at ``pos``. Raises like ``read_varint``."""
    last = pos + VARINT_BYTES_MAX - 1
    while data[pos] > 127:
        if pos == last:
            raise DecodeError(f"varint longer than {VARINT_BYTES_MAX} bytes")
        pos += 1
    return pos + 1
