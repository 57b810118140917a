"""Finds the leases that committed but unapplied entries grant or revoke.

Another member may already have applied such an entry and reported the result to a client. A
renewal of that lease must therefore wait, but the leader may answer all other renewals immediately.

Each entry is examined at most once, and only if a renewal arrives while the entry is unapplied.
"""

from typing import Final

from petcd.core.member.apply import LEASE_GRANT, LEASE_REVOKE
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.log import RaftLog
from petcd.core.raft.types import Entry
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest

# Limits on the entries that one call examines.
ENTRIES_MAX: Final = 2_048
BYTES_MAX: Final = 8 << 20
# A longer request is padded with unknown fields, and is not decoded here.
REQUEST_BYTES_MAX: Final = 256
# Stands for all leases. No lease has the ID 0.
_ANY_LEASE: Final = 0


class UnappliedLeases:
    """An index of the grants and revocations between the applied index and the commit index."""

    def __init__(self, log: RaftLog) -> None:
        self._log = log
        self._examined_index = 0
        self._indexes: dict[int, int] = {}  # lease ID -> its last entry, in log order

    def may_include(self, lease_id: int) -> bool:
        """Return False only if no committed, unapplied entry grants or revokes this lease."""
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
            if field_number not in (LEASE_GRANT, LEASE_REVOKE):
                return
            kind = LeaseGrantRequest if field_number == LEASE_GRANT else LeaseRevokeRequest
            lease_id = kind.decode(body).ID if len(body) <= REQUEST_BYTES_MAX else _ANY_LEASE
        except DecodeError:  # a bare v2 request, or an entry that stops the member when applied
            return
        self._indexes.pop(lease_id, None)
        self._indexes[lease_id] = entry.index
