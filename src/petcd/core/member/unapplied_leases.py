"""Finds the leases that the leader's unapplied entries grant or revoke.

If such an entry is committed, another member may already have reported its result to a client. A
renewal of that lease must therefore wait, but the leader may answer all other renewals immediately.

The leader also proposes no expiry while its log has an unapplied revocation of the lease. An entry
names only an ID, which clients may reuse, so a second revocation could remove a new lease.

Each entry is examined at most once per term, and only if a renewal or an expiry needs it.
"""

from typing import Final

from petcd.core.member.apply import LEASE_GRANT, LEASE_REVOKE
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.state import State
from petcd.core.raft.types import Entry
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest

# Limits on the entries that one call examines.
ENTRIES_MAX = 2_048
BYTES_MAX = 8 << 20
# A longer request is padded with unknown fields, and is not decoded here.
REQUEST_BYTES_MAX: Final = 256
# Stands for all leases. No lease has the ID 0.
_ANY_LEASE: Final = 0


class UnappliedLeases:
    """An index of the grants and revocations after the applied index."""

    def __init__(self, raft: State) -> None:
        self._raft = raft
        self._term = 0
        self._examined_index = 0
        # (kind of entry, lease ID) -> the index of the last such entry, in log order
        self._indexes: dict[tuple[int, int], int] = {}

    def may_be_committed(self, lease_id: int) -> bool:
        """Return False only if no committed, unapplied entry grants or revokes this lease."""
        if not self._examine_through(self._raft.log.committed):
            return True
        return self._has(LEASE_GRANT, lease_id) or self._has(LEASE_REVOKE, lease_id)

    def may_be_revoked(self, lease_id: int) -> bool:
        """Return False only if no unapplied entry, committed or not, revokes this lease."""
        return not self.examine_log() or self._has(LEASE_REVOKE, lease_id)

    def examine_log(self) -> bool:
        """Examine a bounded number of entries, and return whether the whole log is examined."""
        return self._examine_through(self._raft.log.last)

    def _has(self, kind: int, lease_id: int) -> bool:
        indexes = self._indexes
        return bool(indexes) and ((kind, lease_id) in indexes or (kind, _ANY_LEASE) in indexes)

    def _examine_through(self, last_index: int) -> bool:
        log, indexes = self._raft.log, self._indexes
        if self._term != self._raft.term:  # another leader may have replaced uncommitted entries
            self._term, self._examined_index = self._raft.term, 0
            indexes.clear()
        while indexes:
            oldest = next(iter(indexes))
            if indexes[oldest] > log.applied:
                break
            del indexes[oldest]
        after = max(self._examined_index, log.applied, log.compacted)
        if after >= last_index:
            return True
        for entry in log.batch(after, min(last_index, after + ENTRIES_MAX), BYTES_MAX):
            self._examine(entry)
        return self._examined_index == last_index

    def _examine(self, entry: Entry) -> None:
        self._examined_index = entry.index
        if entry.type != EntryType.NORMAL:
            return
        try:
            _, field_number, body = parse_internal(entry.data)
            if field_number not in (LEASE_GRANT, LEASE_REVOKE):
                return
            kind = LeaseGrantRequest if field_number == LEASE_GRANT else LeaseRevokeRequest
            lease_id = kind.decode(body).ID if len(body) <= REQUEST_BYTES_MAX else _ANY_LEASE
        except DecodeError:  # a bare v2 request, or an entry that stops the member when applied
            return
        self._indexes.pop((field_number, lease_id), None)
        self._indexes[field_number, lease_id] = entry.index
