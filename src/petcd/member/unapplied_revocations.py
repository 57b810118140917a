"""Finds the leases that committed but unapplied entries revoke.

Another member may already have applied such an entry and reported the revocation to a client. The
leader must therefore not renew that lease, but may renew all other leases without waiting.

Each entry is examined at most once, and only if a renewal arrives while the entry is unapplied.
"""

from typing import Final

from petcd.member.apply import LEASE_REVOKE
from petcd.raft.kinds import EntryType
from petcd.raft.log import RaftLog
from petcd.raft.types import Entry
from petcd.wire.codec import DecodeError
from petcd.wire.hot import parse_internal
from petcd.wire.lease import LeaseRevokeRequest

# Limits on the entries that one call examines.
ENTRIES_MAX: Final = 2_048
BYTES_MAX: Final = 8 << 20
# A longer revocation request is padded with unknown fields, and is not decoded here.
REQUEST_BYTES_MAX: Final = 256
# Stands for all leases. No lease has the ID 0.
_ANY_LEASE: Final = 0


class UnappliedRevocations:
    """An index of the lease revocations between the applied index and the commit index."""

    def __init__(self, log: RaftLog) -> None:
        self._log = log
        self._examined_index = 0
        self._indexes: dict[int, int] = {}  # lease ID -> its last revocation, in log order

    def may_include(self, lease_id: int) -> bool:
        """Return False only if no committed, unapplied entry is a revocation of this lease."""
        log, indexes = self._log, self._indexes
        while indexes:
            oldest = next(iter(indexes))
            if indexes[oldest] > log.applied:
                break
            del indexes[oldest]
        start = max(self._examined_index, log.applied) + 1
        if start <= log.committed:
            end = min(log.committed + 1, start + ENTRIES_MAX)
            for entry in log.slice(start, end, BYTES_MAX):
                self._examine(entry)
            if self._examined_index < log.committed:
                return True
        return lease_id in indexes or _ANY_LEASE in indexes

    def _examine(self, entry: Entry) -> None:
        self._examined_index = entry.index
        if entry.type != EntryType.NORMAL:
            return
        try:
            _, field_number, body = parse_internal(entry.data)
            if field_number != LEASE_REVOKE:
                return
            is_short = len(body) <= REQUEST_BYTES_MAX
            lease_id = LeaseRevokeRequest.decode(body).ID if is_short else _ANY_LEASE
        except DecodeError:  # a bare v2 request, or an entry that stops the member when applied
            return
        self._indexes.pop(lease_id, None)
        self._indexes[lease_id] = entry.index
