"""Transaction responses, in which large reads may be deferred.

    TxnResponse      a Piece: bytes, or a Message that contains an Unread
      responses      a Piece
        range        bytes, or an Unread until `steps` has read the range
        delete       bytes, or an Unread until `steps` has read the previous values
        put          bytes, or an Unread until `steps` has read the previous value
        txn          a nested TxnResponse

No other write can run while a transaction is applied, but its response can be as large as the
store. Only short reads therefore happen while it is applied. For longer reads, the revision is
protected from compaction and the data is read later in steps. Only the member that received
the request performs these deferred reads; the other members discard the response.

The ``txn`` module decides which reads can be deferred.
"""

from collections.abc import Generator
from typing import Final

from petcd.base.steps import finish
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.range import RANGE_KVS, RangeResult, Steps, steps_within_revision
from petcd.wire.fast.hot import range_response
from petcd.wire.kv import RangeRequest, TxnResponse
from petcd.wire.varint import uvarint

_HEADER: Final = b"\x0a"
_HEADER_REVISION: Final = b"\x18"
_DELETED: Final = b"\x10"
_PUT_PREV_KV: Final = b"\x12"
_DELETE_PREV_KVS: Final = b"\x1a"
# The protobuf tag of TxnResponse.responses, and the tags of ResponseOp's fields 1 to 3.
RESPONSES: Final = b"\x1a"
RANGE_RESPONSE: Final = b"\x0a"
PUT_RESPONSE: Final = b"\x12"
DELETE_RESPONSE: Final = b"\x1a"
# The parts of an embedded message of up to this size are concatenated, so that a response to many
# operations does not consist of very many tiny parts.
JOINED_BYTES_MAX = 32 << 10


class Unread:
    """The response to one operation, whose read is deferred until the write has been applied.

    `kind` is RANGE_RESPONSE, PUT_RESPONSE or DELETE_RESPONSE, and `main` is the revision in the
    response's header. The read sees the state before the change (revision, sub_end). The reader
    must protect that state from compaction: see `Store.pin`.
    """

    __slots__ = ("_kind", "_main", "_request", "_revision", "_space", "_sub_end")

    def __init__(
        self,
        kind: bytes,
        *,
        main: int,
        space: KeySpace,
        request: RangeRequest,
        revision: int,
        sub_end: int,
    ) -> None:
        self._kind = kind
        self._main = main
        self._space = space
        self._request = request
        self._revision = revision
        self._sub_end = sub_end

    def read_steps(self) -> Steps:
        """Read the key-value pairs, each with its protobuf tag and length."""
        tag = RANGE_KVS if self._kind == RANGE_RESPONSE else _PUT_PREV_KV
        if self._kind == DELETE_RESPONSE:
            tag = _DELETE_PREV_KVS
        yield  # the write, or the previous read, has used up the current step
        space, request = self._space, self._request
        return (
            yield from steps_within_revision(space, request, self._revision, self._sub_end, tag)
        )

    def response_steps(self) -> Generator[None, None, list[bytes]]:
        """Read the key-value pairs, and return the parts of an element of TxnResponse.responses."""
        found = yield from self.read_steps()
        header = _HEADER_REVISION + uvarint(self._main)
        if self._kind == RANGE_RESPONSE:
            parts = range_parts(header, found)
        elif self._kind == DELETE_RESPONSE:
            parts = [field(_HEADER, header), *deleted_parts(found)]
        else:
            parts = [field(_HEADER, header), *found.kvs]
        return _embedded(RESPONSES, _embedded(self._kind, parts))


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


def deleted_parts(found: RangeResult) -> list[bytes]:
    """Return the parts of an encoded DeleteRangeResponse, without the header."""
    return [_DELETED + uvarint(found.count), *found.kvs]


def _embedded(tag: bytes, parts: list[bytes]) -> list[bytes]:
    """Return the parts of a length-delimited field that contains `parts`."""
    size = sum(map(len, parts))
    parts = [tag + uvarint(size), *parts]
    return [b"".join(parts)] if size <= JOINED_BYTES_MAX else parts


def _parts_steps(piece: Piece) -> Generator[None, None, list[bytes]]:
    """Complete the deferred reads of a piece, and return its encoded parts."""
    if isinstance(piece, bytes):
        return [piece]
    if isinstance(piece, Unread):
        return (yield from piece.response_steps())
    parts: list[bytes] = []
    for each in piece.pieces:
        inner = yield from _parts_steps(each)
        parts += inner
    return _embedded(piece.tag, parts) if piece.tag else parts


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

    ``revision`` is the store's revision after the transaction. ``unread`` is true if some reads
    were too large to perform while the transaction was applied. `steps` performs these reads to
    complete the response. They need the history from the revision ``oldest_read`` on.
    """

    __slots__ = ("_response", "oldest_read", "revision", "succeeded", "unread")

    def __init__(
        self, revision: int, succeeded: bool, response: Piece, oldest_read: int = 0
    ) -> None:
        self.oldest_read = oldest_read
        self.revision = revision
        self.succeeded = succeeded
        self.unread = not isinstance(response, bytes)
        self._response = response

    def steps(self) -> Generator[None, None, TxnReading]:
        """Complete the deferred reads, in steps."""
        parts = yield from _parts_steps(self._response)
        return TxnReading(self.revision, parts)

    def encode(self, header: bytes) -> bytes:
        """Encode the TxnResponse with this header, completing deferred reads without yielding."""
        if isinstance(self._response, bytes):
            return field(_HEADER, header) + self._response
        return b"".join(finish(self.steps()).with_header(header))

    def response(self) -> TxnResponse:
        """Return the decoded TxnResponse. In its header, only the `revision` field is set."""
        return TxnResponse.decode(self.encode(_HEADER_REVISION + uvarint(self.revision)))
