"""Transaction responses, in which large reads may be deferred.

    TxnResponse      a Piece: bytes, or a Message that contains an Unread
      responses      a Piece
        range        bytes, or an Unread until `steps` has read the range
        delete       bytes, or an Unread until `steps` has read the previous values
        txn          a nested TxnResponse

A transaction is applied without yielding to the event loop, but its response can be as large as the
store. Only short reads therefore happen while it is applied. For longer reads, the revision is
protected from compaction and the data is read later in time slices. Only the member that received
the request performs these deferred reads; the other members discard the response.

The ``txn`` module decides which reads can be deferred.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Final

from petcd.mvcc.range import RangeResult, Steps
from petcd.wire.hot import range_response
from petcd.wire.kv import TxnResponse
from petcd.wire.varint import uvarint

_HEADER: Final = b"\x0a"
_HEADER_REVISION: Final = b"\x18"
_DELETED: Final = b"\x10"


class Unread:
    """A range read that is deferred until after the transaction has been applied.

    The revision to read is protected from compaction until the read finishes or this object is
    garbage-collected. `parts` builds the response from the header and the result of the read.
    """

    __slots__ = ("found", "header", "parts", "steps")

    def __init__(
        self, header: bytes, steps: Steps, parts: Callable[[bytes, RangeResult], list[bytes]]
    ) -> None:
        self.header = header
        self.steps = steps
        self.parts = parts
        self.found: RangeResult | None = None


class Message:
    """An embedded protobuf message that cannot be encoded yet, because it contains a deferred read.

    Once the read is complete, `pieces` are concatenated and prefixed with the field's `tag` and
    their total length. If `tag` is empty, that prefix is omitted.
    """

    __slots__ = ("pieces", "tag")

    def __init__(self, tag: bytes, pieces: list[Piece]) -> None:
        self.tag = tag
        self.pieces = pieces


Piece = bytes | Unread | Message


def field(tag: bytes, body: bytes) -> bytes:
    """Encode a length-delimited protobuf field."""
    return tag + uvarint(len(body)) + body


def joined(tag: bytes, pieces: list[Piece]) -> Piece:
    """Concatenate the pieces, and wrap them in a field if ``tag`` is not empty."""
    try:
        body = b"".join(pieces)  # type: ignore[arg-type]
    except TypeError:  # a piece is a deferred read, which is rare
        return Message(tag, pieces)
    return field(tag, body) if tag else body


def range_parts(header: bytes, found: RangeResult) -> list[bytes]:
    """Return the parts of an encoded RangeResponse.

    Each KeyValue in ``found.kvs`` must already be prefixed with its protobuf tag and length.
    """
    return [range_response(header, [], found.more, found.count), *found.kvs]


def delete_parts(header: bytes, found: RangeResult) -> list[bytes]:
    """Return the parts of an encoded DeleteRangeResponse.

    ``found.kvs`` holds the previous values, each with its protobuf tag and length.
    """
    return [field(_HEADER, header), *deleted_parts(found)]


def deleted_parts(found: RangeResult) -> list[bytes]:
    """Return the parts of an encoded DeleteRangeResponse, without the header."""
    return [_DELETED + uvarint(found.count), *found.kvs]


def _parts(piece: Piece) -> list[bytes]:
    """Encode a piece whose deferred reads have all completed."""
    if isinstance(piece, bytes):
        return [piece]
    if isinstance(piece, Unread):
        assert piece.found is not None, "response encoded before its ranges were read"
        return piece.parts(piece.header, piece.found)
    parts = [part for inner in piece.pieces for part in _parts(inner)]
    return [piece.tag + uvarint(sum(map(len, parts))), *parts] if piece.tag else parts


class TxnReading:
    """A transaction's response after all of its range reads have completed.

    ``parts`` holds the encoded TxnResponse without its header field.
    """

    __slots__ = ("parts", "revision")

    def __init__(self, revision: int, parts: list[bytes]) -> None:
        self.revision = revision
        self.parts = parts

    def with_header(self, header: bytes) -> list[bytes]:
        """Return the byte strings that, when concatenated, form the encoded TxnResponse.

        `header` is the encoded ResponseHeader to put in the response.
        """
        return [field(_HEADER, header), *self.parts]


class TxnResult:
    """The result of a transaction.

    ``revision`` is the store's revision after the transaction. ``unread`` lists the reads that were
    too large to perform while the transaction was applied. `steps` performs them to complete the
    response.
    """

    __slots__ = ("_response", "revision", "succeeded", "unread")

    def __init__(
        self, revision: int, succeeded: bool, response: Piece, unread: list[Unread]
    ) -> None:
        self.revision = revision
        self.succeeded = succeeded
        self.unread = unread
        self._response = response

    def steps(self) -> Generator[None, None, TxnReading]:
        """Complete the deferred reads, in time slices."""
        for each in self.unread:
            # Yield before each read, because applying the transaction, or the previous read, has
            # used up the current time slice.
            yield
            each.found = yield from each.steps
        self.unread = []
        return TxnReading(self.revision, _parts(self._response))

    def encode(self, header: bytes) -> bytes:
        """Encode the TxnResponse with this header, completing deferred reads without yielding."""
        if isinstance(self._response, bytes):
            return field(_HEADER, header) + self._response
        for _ in self.steps():
            pass
        return b"".join([field(_HEADER, header), *_parts(self._response)])

    def response(self) -> TxnResponse:
        """Return the decoded TxnResponse. In its header, only the `revision` field is set."""
        return TxnResponse.decode(self.encode(_HEADER_REVISION + uvarint(self.revision)))
