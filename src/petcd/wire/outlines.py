"""Strips the key-value pairs from large write responses, which can be as large as the store.

The stripped response still shows the revision, which branch of a transaction ran, and how many keys
were deleted. The audit log and the tenant limits read it.
"""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from petcd.wire.fast.hot import kv_key
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    DeleteRangeResponse,
    KeyValue,
    PutResponse,
    RangeResponse,
    ResponseOp,
    TxnResponse,
)
from petcd.wire.take import TakeResponse
from petcd.wire.varint import read_varint

VARINT_BYTES_MAX = 10


class _Parts:
    """Reads protobuf fields from a message split into chunks. `at` is the current position."""

    def __init__(self, parts: Sequence[bytes]) -> None:
        self._parts = deque(filter(None, parts))
        self._offset = 0  # within the first chunk
        self.size = sum(map(len, parts))
        self.at = 0

    def number(self) -> int:
        """Read a varint."""
        first = self._parts[0] if self._parts else b""
        if self._offset + 1 < len(first) and first[self._offset] < 128:
            self._offset += 1
            self.at += 1
            return first[self._offset - 1]
        start = self._peek(VARINT_BYTES_MAX)
        value, size = read_varint(start, 0)
        self.skip(size)
        return value

    def take(self) -> bytes:
        """Read a length-delimited value."""
        size = self.number()
        found = self._peek(size)
        self.skip(size)
        return found

    def take_parts(self) -> list[bytes]:
        """Read a length-delimited value without joining its chunks."""
        found, left = [], self.number()
        while left:
            found.append(self._parts[0][self._offset : self._offset + left])
            left -= len(found[-1])
            self.skip(len(found[-1]))
        return found

    def end(self) -> int:
        """Read a length prefix and return the position at which the value ends."""
        size = self.number()
        return self.at + size

    def _peek(self, size: int) -> bytes:
        found, offset = b"", self._offset
        for part in self._parts:
            found += part[offset : offset + size - len(found)]
            offset = 0
            if len(found) == size:
                break
        return found

    def skip(self, size: int) -> None:
        """Skip `size` bytes."""
        self.at += size
        self._offset += size
        while self._parts and self._offset >= len(self._parts[0]):
            self._offset -= len(self._parts.popleft())


def outline(name: str, parts: Sequence[bytes]) -> bytes:
    """Return the encoded response without its key-value pairs. `parts` holds the chunks of the full
    encoded response.

    `name` is the RPC method. The result is b"" for every method except Txn, Take and DeleteRange.
    """
    read = _Parts(parts)
    if name == "Txn":
        return _txn(read, read.size).encode()
    if name == "Take":
        return _take(read).encode()
    return _delete(read, read.size).encode() if name == "DeleteRange" else b""


def deleted_keys(parts: Sequence[bytes]) -> int:
    """Return how many keys a transaction deleted. `parts` are the chunks of its response."""
    read = _Parts(parts)
    pending, count = [_txn(read, read.size)], 0
    while pending:
        for op in pending.pop().responses:
            if op.response_txn is not None:
                pending.append(op.response_txn)
            elif op.response_delete_range is not None:
                count += op.response_delete_range.deleted
    return count


class TxnParts(NamedTuple):
    """A TxnResponse with its encoded header, and the chunks of each encoded ResponseOp."""

    header: bytes
    succeeded: bool
    responses: list[list[bytes]]

    @property
    def revision(self) -> int:
        """The revision in the header."""
        return ResponseHeader.decode(self.header).revision


def split_txn(parts: Sequence[bytes]) -> TxnParts:
    """Split the chunks of an encoded TxnResponse into its fields."""
    read, header, succeeded, responses = _Parts(parts), b"", False, []
    while read.at < read.size:
        field = read.number() >> 3
        if field == 1:
            header = read.take()
        elif field == 2:
            succeeded = bool(read.number())
        else:
            responses.append(read.take_parts())
    return TxnParts(header, succeeded, responses)


def _take(read: _Parts) -> TakeResponse:
    found = TakeResponse()
    while read.at < read.size:
        field = read.number() >> 3
        if field == 1:
            found.header = ResponseHeader.decode(read.take())
        elif field == 2:
            found.kv = KeyValue(key=kv_key(read.take()))
        elif field == 3:
            found.rejected = bool(read.number())
        else:
            found.responses.append(_operation(read, read.end()))
    return found


def _txn(read: _Parts, end: int) -> TxnResponse:
    found = TxnResponse()
    while read.at < end:
        field = read.number() >> 3
        if field == 1:
            found.header = ResponseHeader.decode(read.take())
        elif field == 2:
            found.succeeded = bool(read.number())
        else:
            found.responses.append(_operation(read, read.end()))
    return found


def _operation(read: _Parts, end: int) -> ResponseOp:
    if read.at == end:
        return ResponseOp()
    field, inner_end = read.number() >> 3, read.end()
    if field == 3:
        return ResponseOp(response_delete_range=_delete(read, inner_end))
    if field == 4:
        return ResponseOp(response_txn=_txn(read, inner_end))
    read.skip(inner_end - read.at)
    if field == 2:
        return ResponseOp(response_put=PutResponse())
    return ResponseOp(response_range=RangeResponse())


def _delete(read: _Parts, end: int) -> DeleteRangeResponse:
    found = DeleteRangeResponse()
    while read.at < end:
        field = read.number() >> 3
        if field == 1:
            found.header = ResponseHeader.decode(read.take())
        elif field == 2:
            found.deleted = read.number()
        else:  # members encode the previous key-value pairs last
            read.skip(end - read.at)
    return found
