"""The latest logouts, for a member that receives a snapshot instead of their entries.

    bucket `meta`, key `petcdLogouts`: 4 bytes per logout, oldest first; etcd ignores the row

Each logout is the CRC-32 of its token's random letters, so the row reveals no token, and matches
both forms of one. A token with the same CRC is also dropped, and its client logs in again.

Members can disagree about the row while etcd or petcd 0.7.0 runs, so it decides only which tokens a
member keeps in memory.
"""

from typing import Final
from zlib import crc32

from petcd.base.buckets import Buckets
from petcd.core.auth.simple_tokens import SimpleTokens

META: Final = b"meta"
LOGOUTS_KEY: Final = b"petcdLogouts"
LOGOUTS_MAX = 1000
_MARK_BYTES: Final = 4


def _mark_of(token: str) -> bytes:
    return crc32(token.rpartition(".")[0].encode(errors="replace")).to_bytes(_MARK_BYTES)


class Logouts:
    """Applies logouts to a member's tokens, from an entry or from a snapshot."""

    def __init__(self, backend: Buckets, tokens: SimpleTokens) -> None:
        self._backend = backend
        self._tokens = tokens
        self._marks: list[bytes] = []

    def apply(self, token: str) -> bool:
        """Apply a logout entry. Return whether the token has an open stream."""
        self._marks = [*self._marks, _mark_of(token)][-LOGOUTS_MAX:]
        self._backend.put(META, LOGOUTS_KEY, b"".join(self._marks))
        return self._tokens.revoke(token)

    def load(self) -> None:
        """Apply the stored logouts that this member has missed.

        If the row is full of such logouts, it may lack others, so all tokens are revoked.
        """
        row = self._backend.get(META, LOGOUTS_KEY) or b""
        marks = [row[at : at + _MARK_BYTES] for at in range(0, len(row), _MARK_BYTES)]
        missed = set(marks).difference(self._marks)
        may_lack_some = len(marks) >= LOGOUTS_MAX and missed.issuperset(marks)
        self._marks = marks
        for token in self._tokens.known() if missed else ():
            if may_lack_some or _mark_of(token) in missed:
                self._tokens.revoke(token)
