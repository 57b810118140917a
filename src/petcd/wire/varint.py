"""Protocol Buffers' variable-length integers: seven bits a byte, low bits first, top bit = more.

The one place where ``DecodeError`` and the primitive operations live, so that the general codec
and the hot codecs share them without importing each other.

Invariants: a varint has at most ten bytes; of the tenth only the lowest bit counts, whatever
lies above 64 bits is dropped, as etcd's own decoder does.  Signed numbers travel as their
64-bit two's complement.  Zigzag and fixed-width numbers do not occur in etcd's messages.

Source: the Protocol Buffers encoding specification.
"""

from __future__ import annotations

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

MASK_64: Final = 0xFFFF_FFFF_FFFF_FFFF
SIGN_64: Final = 1 << 63

# A varint carries 64 bits in groups of 7.  More bytes are an error in every implementation.
VARINT_BYTES_MAX: Final = 10

# Numbers are put together from their first groups, with the bit that says that more follows, and
# an end of up to 14 bits, which is encoded when first needed. Counters so use few places of the
# large table at a time, which stay in the processor's cache.
MORE: Final = [bytes((group,)) for group in range(128, 256)]
_ENDS: Final = 1 << 14
_ends: Final = [b""] * _ENDS
# What stands behind the first group of long numbers.  They are IDs mostly, which count up.
_TOPS_MAX: Final = 256
_tops: Final[dict[int, bytes]] = {}


class DecodeError(ValueError):
    """The bytes are not an encoded message; the text says why (for logs, not for clients)."""


def uvarint(n: int) -> bytes:
    """Encode ``0 <= n < 2**64``; 1 to 10 bytes.  ValueError outside that range."""
    if n < _ENDS:
        if n < 0:
            raise ValueError(f"{n} is negative")
        return _ends[n] or _encode_end(n)
    high = n >> 7
    if high < _ENDS:
        return MORE[n & 127] + (_ends[high] or _encode_end(high))
    if high < _ENDS << 7:
        return MORE[n & 127] + uvarint(high)
    return MORE[n & 127] + (_tops.get(high) or _encode_top(n))


def svarint(n: int) -> bytes:
    """Encode ``-2**63 <= n < 2**63`` as 64-bit two's complement; ValueError outside."""
    if n >= SIGN_64 or n < -SIGN_64:
        raise ValueError(f"{n} does not fit into 64 bits")
    return uvarint(n & MASK_64)


def _encode_end(n: int) -> bytes:
    encoded = _ends[n] = bytes((n,)) if n < 128 else MORE[n & 127] + uvarint(n >> 7)
    return encoded


def _encode_top(n: int) -> bytes:
    """All of a number but its first group."""
    if n > MASK_64:
        raise ValueError(f"{n} does not fit into 64 bits")
    if len(_tops) >= _TOPS_MAX:
        _tops.clear()
    encoded = _tops[n >> 7] = uvarint(n >> 7)
    return encoded


def read_varint(data: bytes, pos: int) -> tuple[int, int]:
    """Read the varint at ``pos``: its value (0 <= value < 2**64) and the position behind it.

    Raises IndexError when ``data`` ends inside the varint, DecodeError when it is too long.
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
