"""Reads from the Raft log when each lease was revoked, which clients cannot observe.

    a member's log      ... | revoke 7 | ...     the entry first appears after some member's step
    committed           ... | revoke 7 |         lease 7 is revoked, as proposed in that step

Every lease ends through a log entry, whether a client revoked it or the leader expired it. The log
therefore shows when the revocation was proposed, even for a lease without keys. Clients see only
that keys were deleted, and have to infer why.
"""

from collections.abc import Callable
from typing import NamedTuple

from petcd.core.member.apply import LEASE_REVOKE
from petcd.core.raft.types import Entry, EntryType
from petcd.wire.fast.hot import parse_internal
from petcd.wire.lease import LeaseRevokeRequest


class Step(NamedTuple):
    """The start and end times of one step of a member. They differ if its disk is slow."""

    begun_s: float
    done_s: float


class LeaseEnds:
    """Records lease revocations. `Invariants` reports each entry once.

    `step` returns the latest step of the member being checked, on the history's clock.
    """

    def __init__(self, step: Callable[[], Step]) -> None:
        self.wanted: dict[int, Step] = {}
        """Lease ID -> the step that proposed its first committed revocation."""
        self._step = step
        self._appended: dict[tuple[int, int], tuple[int, Step]] = {}

    def appended(self, entry: Entry) -> None:
        """An entry was seen for the first time."""
        if entry.type != EntryType.NORMAL:
            return
        _, field_number, body = parse_internal(entry.data)
        if field_number == LEASE_REVOKE:
            lease = LeaseRevokeRequest.decode(body).ID
            self._appended[entry.index, entry.term] = lease, self._step()

    def committed(self, index: int, term: int) -> None:
        """An entry is committed; called in the order of the log."""
        known = self._appended.pop((index, term), None)
        if known is not None:
            self.wanted.setdefault(*known)
