"""The two answers that are given most, to a plain put and to a get of one key.

They are their header for the most part, and that differs in one byte from the one before. Each
equals what the general codec writes, like those of ``hot``.
"""

from petcd.wire.hot import header_bytes
from petcd.wire.varint import MORE, uvarint


class HeaderFields:
    """The field ``header``, with which every response begins, for revisions that count up."""

    def __init__(self, prefix: bytes) -> None:
        """``prefix`` is of ``header_prefix``."""
        self._prefix = prefix
        # What stands around the first byte of revisions with these upper bits, in this term.
        self._high = self._term = -1
        self._before = self._behind = b""

    def at(self, revision: int, raft_term: int) -> bytes:
        """Tag, length and ResponseHeader; all that a PutResponse without a pair has."""
        if revision >> 7 == self._high and raft_term == self._term:
            return self._before + MORE[revision & 127] + self._behind
        header = header_bytes(self._prefix, revision, raft_term)
        start = b"\x0a" + uvarint(len(header))
        if revision > 127:
            self._high, self._term = revision >> 7, raft_term
            place = len(self._prefix) + 1
            self._before, self._behind = start + header[:place], header[place + 1 :]
        return start + header

    def counting(self, first: int, count: int, raft_term: int) -> list[bytes]:
        """``at`` so many revisions from ``first`` on."""
        fields: list[bytes] = []
        while len(fields) < count:
            revision = first + len(fields)
            fields.append(self.at(revision, raft_term))
            if revision > 127:
                low, before, behind = (revision & 127) + 1, self._before, self._behind
                groups = MORE[low : low + count - len(fields)]
                fields += [before + group + behind for group in groups]
        return fields


def key_response(header_field: bytes, kv: bytes) -> bytes:
    """An encoded RangeResponse with one pair; ``header_field`` is of ``HeaderFields``."""
    return b"".join((header_field, b"\x12", uvarint(len(kv)), kv, b"\x20\x01"))
