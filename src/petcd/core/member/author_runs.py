"""Derives the author of each revision from the Raft entry that creates it.

The time is in the entry's stamp, and the user is in its request header. The entries of one batch of
proposals share a stamp, so most entries cost one comparison, and a whole run of them is stored at
once. `petcd.core.mvcc.authors` has the format.
"""

from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.auth import Identity
from petcd.core.mvcc.authors import encode_author, record
from petcd.core.mvcc.store import Store
from petcd.wire.stamp import has_own_mark, proposal_ms, stamp_of

_ROOT: Final = "root"


class AuthorRuns:
    """Records the authors of the revisions that a member applies."""

    def __init__(self, store: Store, backend: Buckets) -> None:
        self._store = store
        self._backend = backend
        self._author = b""  # of the revisions after `_recorded`; empty between batches
        self._recorded = 0
        # What an entry must have to continue the run. Empty if no entry can continue it.
        self._stamp = b""
        self._who: Identity | None = None

    def begin_entry(
        self, data: bytes, who: Identity | None, is_revocation: bool, is_v2: bool
    ) -> None:
        """Attribute the next revisions to the entry `data`, which runs as `who`."""
        may_be_expiry = is_revocation or is_v2
        if self._stamp and data.endswith(self._stamp) and who is self._who and not may_be_expiry:
            return
        self._record()
        user: str | None = "" if who is None else who.user
        if may_be_expiry and has_own_mark(data):
            user = ""  # An expiry runs as root, but no user has requested it.
        elif is_revocation and user == _ROOT and not stamp_of(data):
            user = None  # etcd writes an expiry exactly like a revocation by root.
        self._author = encode_author(proposal_ms(data), user)
        self._stamp = b"" if may_be_expiry else stamp_of(data)
        self._who = who

    def end_batch(self, is_entry_unfinished: bool) -> None:
        """Store the authors of all complete revisions. Must precede a commit or a snapshot."""
        self._record()
        if not is_entry_unfinished:
            self._author = self._stamp = b""

    def _record(self) -> None:
        revision = self._store.revision
        if self._author:
            record(self._backend, self._recorded + 1, revision, self._author)
        self._recorded = revision
