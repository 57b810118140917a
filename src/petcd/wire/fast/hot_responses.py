"""Encoders for the two most common responses: to a put without options, and to a get of one key.

These responses consist mostly of the header, which usually differs from the previous header only in
the first byte of the revision. The encoders therefore cache the rest of the header. The output is
identical to the general codec's.
"""

from petcd.wire.fast.hot import header_bytes
from petcd.wire.varint import MORE, uvarint


class HeaderFields:
    """Encodes the ``header`` field that starts every response. It reuses the bytes of the previous
    header, so it is fastest when successive calls have equal or nearby revisions."""

    def __init__(self, prefix: bytes) -> None:
        """``prefix`` is the encoded cluster ID and member ID, from ``hot.header_prefix``."""
        self._prefix = prefix
        # `_before` and `_after` cache the encoded header bytes that come before and after the first
        # byte of the revision. They can be reused for any header in which `revision >> 7` equals
        # `_high` and the Raft term equals `_term`.
        self._high = self._term = -1
        self._before = self._after = b""

    def at(self, revision: int, raft_term: int) -> bytes:
        """Encode the ``header`` field, with its tag and length.

        The result is also a complete PutResponse without ``prev_kv``.
        """
        if revision >> 7 == self._high and raft_term == self._term:
            return self._before + MORE[revision & 127] + self._after
        header = header_bytes(self._prefix, revision, raft_term)
        start = b"\x0a" + uvarint(len(header))
        if revision > 127:
            self._high, self._term = revision >> 7, raft_term
            offset = len(self._prefix) + 1
            self._before, self._after = start + header[:offset], header[offset + 1 :]
        return start + header


def key_response(header_field: bytes, kv: bytes) -> bytes:
    """Encode a RangeResponse with one KeyValue. ``header_field`` comes from ``HeaderFields``."""
    return b"".join((header_field, b"\x12", uvarint(len(kv)), kv, b"\x20\x01"))
