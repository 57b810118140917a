"""HPACK (RFC 7541): a single-pass decoder and a stateless encoder for header blocks.

`HpackDecoder` stores the peer's dynamic table as a list with the newest entry last, so resolving an
index is one list lookup. The counter `HpackDecoder.changes` increases whenever the table changes.
While the counter stays the same, identical blocks decode to identical fields, so a connection can
cache the decoded fields of whole blocks.

The encoder never uses the dynamic table. It writes static indices and literals without indexing, so
its blocks do not depend on the connection's state, and both the sender and the receiver can cache
them.

The decoder limits the table size, the number of fields and the decoded size, and raises HpackError
if a block exceeds a limit. The connection must then close, because the decoder's dynamic table may
no longer match the peer's.
"""

from petcd.transport.hpack_static import STATIC_TABLE
from petcd.transport.huffman import HuffmanError, huffman_decode
from petcd.transport.limits import (
    HEADER_FIELDS_MAX,
    HEADER_LIST_BYTES_MAX,
    HEADER_TABLE_BYTES,
)

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

Field = tuple[bytes, bytes]

_FIRST_DYNAMIC: Final = len(STATIC_TABLE)
_INTEGER_MAX: Final = 1 << 28
"""The largest integer that the decoder accepts, far above any valid length or index. The limit
stops an endless sequence of continuation bytes."""


RESIZE_CHANGES: Final = 128
"""The amount by which a table size update increases `HpackDecoder.changes`. Inserting an entry
increases it by 1."""


class HpackError(ValueError):
    """A header block is malformed or, if `too_large` is set, exceeds a decoder limit. The HTTP/2
    connection must close."""

    def __init__(self, why: str, too_large: bool = False) -> None:
        super().__init__(why)
        self.too_large = too_large


class HpackDecoder:
    """Decodes the header blocks that one peer sends on a connection.

    The dynamic table's `size` never exceeds `max_size`, which never exceeds `HEADER_TABLE_BYTES`.
    """

    __slots__ = ("changes", "max_size", "size", "table")

    def __init__(self) -> None:
        self.table: list[Field] = []
        self.size = 0
        self.max_size = HEADER_TABLE_BYTES
        self.changes = 0

    def decode(self, block: bytes) -> list[Field]:
        """Return the fields of a complete header block, in order. Raises HpackError."""
        fields: list[Field] = []
        table = self.table
        pos = 0
        end = len(block)
        try:
            while pos < end:
                byte = block[pos]
                pos += 1
                if 0xBE <= byte < 0xFF:
                    fields.append(table[0xBD - byte])  # index 62 is the newest entry, table[-1]
                elif 0x80 < byte < 0xBE:
                    fields.append(STATIC_TABLE[byte - 0x80])
                elif byte & 0xE0 == 0x20:
                    if fields:
                        raise HpackError("table size update after a field")
                    pos = self._resize(block, byte, pos)
                elif byte < 0x80:
                    pos = self._literal(block, byte, pos, fields)
                else:
                    pos = self._far_index(block, byte, pos, fields)
        except IndexError:
            raise HpackError("truncated block, or an index beyond the table") from None
        if len(fields) > HEADER_FIELDS_MAX:
            raise HpackError("too many header fields", too_large=True)
        if end + len(fields) * self.size > HEADER_LIST_BYTES_MAX // 2:
            _check_list_size(fields)
        return fields

    def _far_index(self, block: bytes, byte: int, pos: int, fields: list[Field]) -> int:
        """Decode an indexed field whose index takes several bytes, and append it to `fields`.

        Returns the position after the index. Also called for index 0, which is invalid and raises
        HpackError.
        """
        if byte == 0x80:
            raise HpackError("index 0")
        index, pos = _integer(block, pos, 0x7F)
        fields.append(self.table[_FIRST_DYNAMIC - 1 - index])
        return pos

    def _literal(self, block: bytes, byte: int, pos: int, fields: list[Field]) -> int:
        """Decode a field with a literal value, and return the position after it.

        If the field's first byte has the bit pattern 01xxxxxx (incremental indexing), the field is
        also inserted into the dynamic table.
        """
        mask = 0x3F if byte & 0x40 else 0x0F
        index = byte & mask
        if index == mask:
            index, pos = _integer(block, pos, mask)
        if index >= _FIRST_DYNAMIC:
            name = self.table[_FIRST_DYNAMIC - 1 - index][0]
        elif index:
            name = STATIC_TABLE[index][0]
        else:
            name, pos = _string(block, pos)
        size = block[pos]
        if size & 0x7F == 0x7F:
            value, pos = _string(block, pos)
        else:
            start = pos + 1
            pos = start + (size & 0x7F)
            if pos > len(block):
                raise HpackError("truncated string")
            value = block[start:pos]
            if size & 0x80:
                value = _huffman(value)
        field = (name, value)
        fields.append(field)
        if byte & 0x40:
            self.insert(field)
        return pos

    def insert(self, field: Field) -> None:
        """Insert a field at index 62, evicting the oldest entries if the table is full."""
        self.changes += 1
        self.table.append(field)
        self.size += len(field[0]) + len(field[1]) + 32
        if self.size > self.max_size:
            self.evict()

    def evict(self) -> None:
        """Evict the oldest entries until the table fits its maximum size."""
        while self.size > self.max_size:
            name, value = self.table.pop(0)
            self.size -= len(name) + len(value) + 32

    def _resize(self, block: bytes, byte: int, pos: int) -> int:
        size = byte & 0x1F
        if size == 0x1F:
            size, pos = _integer(block, pos, 0x1F)
        if size > HEADER_TABLE_BYTES:
            raise HpackError("table size above the announced maximum")
        self.changes += RESIZE_CHANGES
        self.max_size = size
        self.evict()
        return pos


def _check_list_size(fields: list[Field]) -> None:
    total = 0
    for name, value in fields:
        total += len(name) + len(value) + 32
    if total > HEADER_LIST_BYTES_MAX:
        raise HpackError("header list too large", too_large=True)


def _integer(block: bytes, pos: int, prefix: int) -> tuple[int, int]:
    """Decode the rest of an integer whose prefix bits were all ones (RFC 7541, 5.1). Return the
    value and the position after it."""
    value = prefix
    shift = 0
    while True:
        byte = block[pos]
        pos += 1
        value += (byte & 0x7F) << shift
        if value > _INTEGER_MAX or shift > 28:
            raise HpackError("integer too large")
        if byte < 0x80:
            return value, pos
        shift += 7


def _string(block: bytes, pos: int) -> tuple[bytes, int]:
    """Return a string literal (RFC 7541, 5.2) and the position after it."""
    byte = block[pos]
    pos += 1
    size = byte & 0x7F
    if size == 0x7F:
        size, pos = _integer(block, pos, 0x7F)
    end = pos + size
    if end > len(block):
        raise HpackError("truncated string")
    value = block[pos:end]
    return (_huffman(value) if byte & 0x80 else value), end


def _huffman(value: bytes) -> bytes:
    try:
        return huffman_decode(value)
    except HuffmanError as error:
        raise HpackError(f"Huffman string: {error}") from None


# -- encoding --------------------------------------------------------------------------------------

_NAME_INDEX: dict[bytes, int] = {}
for _index in range(len(STATIC_TABLE) - 1, 0, -1):
    _NAME_INDEX[STATIC_TABLE[_index][0]] = _index
_FIELD_INDEX: dict[Field, int] = {
    field: number for number, field in enumerate(STATIC_TABLE) if number
}


def encode_integer(value: int, prefix: int, first: int) -> bytes:
    """Encode an integer. In the first byte, the mask `prefix` (such as 0x7F) selects the bits for
    the value, and `first` supplies the other bits."""
    if value < prefix:
        return bytes((first | value,))
    out = bytearray((first | prefix,))
    value -= prefix
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def encode_string(value: bytes) -> bytes:
    """Encode a string literal without Huffman coding."""
    return encode_integer(len(value), 0x7F, 0) + value


def encode_literal(name: bytes, value: bytes, first: int = 0) -> bytes:
    """Encode a header field whose value is a literal.

    `first` is the bit pattern of the first byte, which selects the HPACK representation: 0 (without
    indexing), 0x10 (never indexed) or 0x40 (with incremental indexing).
    """
    mask = 0x3F if first == 0x40 else 0x0F
    index = _NAME_INDEX.get(name)
    if index is None:
        return bytes((first,)) + encode_string(name) + encode_string(value)
    return encode_integer(index, mask, first) + encode_string(value)


def encode_field(name: bytes, value: bytes) -> bytes:
    """Encode a field as a static index if the static table has it, otherwise as a literal."""
    index = _FIELD_INDEX.get((name, value))
    if index is not None:
        return bytes((0x80 | index,))
    return encode_literal(name, value)


def encode_block(fields: list[Field]) -> bytes:
    """Encode a header block without using the dynamic table."""
    return b"".join([encode_field(name, value) for name, value in fields])
