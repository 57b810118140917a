"""A fast decoder for transactions that contain only puts, as bulk loads and migrations send them.

``parse_puts`` gives the same result as ``TxnRequest.decode`` without creating two message objects
per put. For any other transaction, the caller falls back to the general codec.
"""

from typing import Final

from petcd.wire.fast.hot import parse_put
from petcd.wire.varint import DecodeError, read_varint

# (key, value, lease) of each put
Puts = list[tuple[bytes, bytes, int]]

_SUCCESS: Final = 0x12
_REQUEST_PUT: Final = 0x12


def parse_puts(body: bytes) -> Puts | None:
    """Decode a TxnRequest that has only a success branch of one or more puts, and return each put's
    (key, value, lease). Return None for any other transaction, or if a put sets ``prev_kv``,
    ``ignore_value`` or ``ignore_lease``."""
    try:
        return _parse_puts(body) or None
    except DecodeError, IndexError:
        return None  # the general codec reports the error


def _parse_puts(body: bytes) -> Puts | None:
    puts: Puts = []
    pos, end = 0, len(body)
    while pos < end:
        if body[pos] != _SUCCESS:
            return None
        size, pos = read_varint(body, pos + 1)
        stop = pos + size
        if stop > end or size == 0 or body[pos] != _REQUEST_PUT:
            return None
        size, pos = read_varint(body, pos + 1)
        if pos + size != stop:
            return None
        key, value, lease, prev_kv, ignore_value, ignore_lease = parse_put(body[pos:stop])
        if prev_kv or ignore_value or ignore_lease:
            return None
        puts.append((key, value, lease))
        pos = stop
    return puts
