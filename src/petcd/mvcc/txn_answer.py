"""The answer to a transaction, of which long reads may come later.

    TxnResponse      piece: all bytes, or a Message with an Unread somewhere in it
      responses      piece
        range        piece: bytes, or Unread until `steps` has read it
        delete       the same, for the pairs that were there
        txn          piece, as at the top

A transaction is one step of the state machine, and an answer may be as large as the store. So only
what is short is read in that step. What else it saw is pinned, and read in slices when somebody
wants the answer: the member that was asked does, the others drop it.

Does not do: deciding what may be read later (``txn`` does).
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
    """A range whose pairs are still to be read; dropped, it lets go of what it pins.

    `parts` makes the answer out of the header and what was found.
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
    """A field with pieces of which not all are read; without a tag just the pieces."""

    __slots__ = ("pieces", "tag")

    def __init__(self, tag: bytes, pieces: list[Piece]) -> None:
        self.tag = tag
        self.pieces = pieces


Piece = bytes | Unread | Message


def field(tag: bytes, body: bytes) -> bytes:
    """A length-delimited field."""
    return tag + uvarint(len(body)) + body


def joined(tag: bytes, pieces: list[Piece]) -> Piece:
    """The pieces as one, in a field if there is a tag."""
    try:
        body = b"".join(pieces)  # type: ignore[arg-type]
    except TypeError:  # there is something unread, which is rare
        return Message(tag, pieces)
    return field(tag, body) if tag else body


def range_parts(header: bytes, found: RangeResult) -> list[bytes]:
    """A RangeResponse of a framed result in parts."""
    return [range_response(header, [], found.more, found.count), *found.kvs]


def delete_parts(header: bytes, found: RangeResult) -> list[bytes]:
    """A DeleteRangeResponse with all the pairs that were there, framed for it."""
    return [field(_HEADER, header), *deleted_parts(found)]


def deleted_parts(found: RangeResult) -> list[bytes]:
    """The same without its header."""
    return [_DELETED + uvarint(found.count), *found.kvs]


def _parts(piece: Piece) -> list[bytes]:
    """The encoded piece; everything in it has been read."""
    if isinstance(piece, bytes):
        return [piece]
    if isinstance(piece, Unread):
        assert piece.found is not None, "an answer before its ranges were read"
        return piece.parts(piece.header, piece.found)
    parts = [part for inner in piece.pieces for part in _parts(inner)]
    return [piece.tag + uvarint(sum(map(len, parts))), *parts] if piece.tag else parts


class TxnReading:
    """An answer that was read: ``parts`` joined are the TxnResponse without its header."""

    __slots__ = ("parts", "revision")

    def __init__(self, revision: int, parts: list[bytes]) -> None:
        self.revision = revision
        self.parts = parts

    def with_header(self, header: bytes) -> list[bytes]:
        """The parts of the TxnResponse with this encoded ResponseHeader."""
        return [field(_HEADER, header), *self.parts]


class TxnResult:
    """``revision``: the store's after it; ``unread``: what `steps` has to read for the answer."""

    __slots__ = ("_answer", "revision", "succeeded", "unread")

    def __init__(self, revision: int, succeeded: bool, answer: Piece, unread: list[Unread]) -> None:
        self.revision = revision
        self.succeeded = succeeded
        self.unread = unread
        self._answer = answer

    def steps(self) -> Generator[None, None, TxnReading]:
        """Read what is left, in slices."""
        for each in self.unread:
            yield  # the step that made it has read a slice, too
            each.found = yield from each.steps
        self.unread = []
        return TxnReading(self.revision, _parts(self._answer))

    def encode(self, header: bytes) -> bytes:
        """The TxnResponse with this encoded ResponseHeader; what is left is read at once."""
        if isinstance(self._answer, bytes):
            return field(_HEADER, header) + self._answer
        for _ in self.steps():
            pass
        return b"".join([field(_HEADER, header), *_parts(self._answer)])

    def response(self) -> TxnResponse:
        """The TxnResponse as a message; its header has the revision only, as the inner ones."""
        return TxnResponse.decode(self.encode(_HEADER_REVISION + uvarint(self.revision)))
