"""Caches header blocks that differ only in `grpc-timeout`, as sent by Go clients with deadlines.

Such a client inserts every new timeout into the HPACK dynamic table. Each insertion shifts the
index of every other entry, so a repeated request never has the same bytes. However, an entry's
absolute number (its position in the sequence of all insertions) never changes. This module handles
blocks of the form

```
  one-byte indexed fields | 0x7e, size, value | one-byte indexed fields
```

The middle part is the timeout. The byte 0x7e starts a literal field that takes its name from index
62 (the newest entry, which is the previous timeout) and is inserted into the table. One
`bytes.translate` converts the indices of the other fields to absolute numbers modulo 128, which
form the cache key. The table holds at most 128 entries (4096 bytes, at least 32 per entry), so a
number modulo 128 identifies at most one entry that is still in the table. A key that refers to an
evicted entry is a cache miss.

A cache hit inserts the timeout into the table, as decoding would. A block of any other form is a
cache miss. A block with an index beyond the end of the table is also a miss, and the HPACK decoder
then rejects the block.
"""

from typing import Final

from petcd.transport.grpc_status import parse_timeout
from petcd.transport.hpack import Field, HpackDecoder
from petcd.transport.http2.request_headers import RequestHeaders
from petcd.transport.huffman import huffman_decode
from petcd.transport.limits import HEADER_CACHE_ENTRIES_MAX, TIMEOUT_CACHE_ENTRIES_MAX

_NAME: Final = b"grpc-timeout"
_LITERAL: Final = 0x7E
"""The first byte of an HPACK "literal header field with incremental indexing" that takes its name
from the newest entry in the dynamic table (index 62)."""
_FIRST_DYNAMIC: Final = 0xBE
_LAST_SHORT: Final = 0xFE
_UNFIT: Final = 0xFF
_EVICTED_MAX: Final = 2
"""The maximum number of old entries that can be evicted from the HPACK table when one
`grpc-timeout` entry is inserted. A timeout entry takes at most 53 bytes: 12 for the name, 9 for the
value and 32 of overhead.

The fields that follow the timeout in a header block are decoded after this eviction. If such a
field refers to one of the table's `_EVICTED_MAX` oldest entries, that entry may be gone by then, so
the block is not served from the cache.
"""


def _shift(inserted: int) -> bytes:
    """Build the `bytes.translate` table that converts one-byte HPACK indices to a cache key after
    `inserted` insertions into the dynamic table. Static indices map to themselves, dynamic indices
    to their entry's insertion number modulo 128, and all other bytes to 0xff."""
    table = bytearray([_UNFIT]) * 256
    for byte in range(0x81, _FIRST_DYNAMIC):
        table[byte] = byte
    for byte in range(_FIRST_DYNAMIC, _LAST_SHORT + 1):
        table[byte] = inserted - (byte - _FIRST_DYNAMIC) & 0x7F
    return bytes(table)


_SHIFTS: Final = [_shift(n) for n in range(128)]


_timeouts: dict[bytes, tuple[Field, float, int]] = {}
"""Maps an encoded timeout to its header field, its value in seconds and its size in the HPACK
table. Clients that always use one timeout send only a few distinct values."""


def _new_timeout(literal: bytes) -> tuple[Field, float, int] | None:
    value = literal[1:]
    try:
        if literal[0] & 0x80:
            value = huffman_decode(value)
        timeout = ((_NAME, value), parse_timeout(value), len(_NAME) + len(value) + 32)
    except ValueError:
        return None
    if len(_timeouts) >= TIMEOUT_CACHE_ENTRIES_MAX:
        _timeouts.clear()
    _timeouts[literal] = timeout
    return timeout


class TimedHeaders:
    """One connection's cache of header blocks that differ only in `grpc-timeout`. After `find` has
    returned headers, `timeout_s` is the timeout in that block."""

    __slots__ = ("_at", "_decoder", "_known", "timeout_s")

    def __init__(self, decoder: HpackDecoder) -> None:
        self._decoder = decoder
        self._known: dict[bytes, tuple[RequestHeaders, int]] = {}
        """Maps a cache key to the parsed headers and to the insertion number of the oldest HPACK
        entry that the block refers to. Once that entry has been evicted, the cached headers are
        invalid."""
        self._at = 0
        """The byte offset at which the `grpc-timeout` field starts in this client's header blocks.
        It is 0 until the first cacheable block has arrived."""
        self.timeout_s = 0.0

    def find(self, block: bytes) -> RequestHeaders | None:
        """Return a block's cached headers and insert its timeout into the table. Return None if the
        block must be decoded."""
        at = self._at
        if not at or at + 2 > len(block) or block[at] != _LITERAL:
            return None
        stop = at + 2 + (block[at + 1] & 0x7F)
        decoder = self._decoder
        changes = decoder.changes
        if stop > len(block):
            return None
        rest = block[:at] if stop == len(block) else block[:at] + block[stop:]
        known = self._known.get(rest.translate(_SHIFTS[changes & 0x7F]))
        table = decoder.table
        if known is None or changes - known[1] >= len(table) or table[-1][0] != _NAME:
            return None
        literal = block[at + 1 : stop]
        timeout = _timeouts.get(literal) or _new_timeout(literal)
        if timeout is None:
            return None
        field, self.timeout_s, size = timeout
        table.append(field)
        decoder.changes = changes + 1
        size += decoder.size
        while size > decoder.max_size:
            name, value = table.pop(0)
            size -= len(name) + len(value) + 32
        decoder.size = size
        return known[0]

    def learn(self, block: bytes, at: int, fields: int, changes: int, head: RequestHeaders) -> None:
        """Cache a header block that has just been decoded, with its parsed headers `head`.

        `fields` is the number of header fields in the block, and `at` is the byte offset of its
        `grpc-timeout` field. `changes` is the value of the HPACK table's change counter before this
        block was decoded (`HpackDecoder.changes`).
        """
        if at + 2 > len(block) or block[at] != _LITERAL or not at:
            return
        stop = at + 2 + (block[at + 1] & 0x7F)
        rest = block[:at] + block[stop:]
        key = rest.translate(_SHIFTS[changes & 0x7F])
        if len(rest) != fields - 1 or _UNFIT in key or self._decoder.changes != changes + 1:
            return
        if at != self._at or len(self._known) >= HEADER_CACHE_ENTRIES_MAX:
            self._known.clear()
            self._at = at
        oldest = changes + _FIRST_DYNAMIC - max(block[:at])
        if stop < len(block):
            oldest = min(oldest, changes + _FIRST_DYNAMIC - max(block[stop:]) - _EVICTED_MAX)
        self._known[key] = (head, oldest)
