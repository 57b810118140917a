"""Tracks the absolute expiration times of v2 nodes, indexed by the ID of each node's lease.

Each node with a TTL is attached to its own lease, so that v3 clients see a lease and snapshots
include that lease. The lease is granted for longer than the node's TTL, so it is not what makes the
node expire. As in etcd, the leader proposes a SYNC entry that carries its current time, and
applying that entry deletes every node that has expired by that time. All members thus remove the
same nodes in the same order, and a leader change does not extend any TTL.

Invariant: the expiration times are replicated state, identical on all members. Nodes with equal
expiration times expire in the order of their lease IDs.

The leader confirms its leadership with a quorum before it proposes a SYNC, and the deletion never
overtakes a refresh that reached the leader in time.
"""

from collections.abc import Iterator
from typing import Final

from sortedcontainers import SortedList

# The high bits of v2 lease IDs ("v2" in ASCII). The low bits are the revision at which the node was
# written, and a revision writes at most one node with a TTL, so IDs never repeat in one history.
# The grant skips an ID that a client has chosen for a lease of its own.
LEASE_BASE: Final = 0x7632 << 48
# A v2 node's lease is granted for this many seconds longer than the node's TTL.
LEASE_GRACE_S: Final = 60
_NS_PER_S: Final = 1_000_000_000
LEASE_TTL_S_MAX: Final = 9_000_000_000
# etcd treats an expiration time before the year 2000 as no expiration.
EXPIRATION_NS_MIN: Final = 946_684_800 * _NS_PER_S


def lease_ttl_s(expiration_ns: int, requested_ns: int) -> int:
    """Return the lease TTL for a v2 node: the node's remaining lifetime plus `LEASE_GRACE_S`.

    `requested_ns` is the Unix time at which the request was made. If it is 0 (unknown), the lease
    gets the maximum TTL.
    """
    if requested_ns <= 0:
        return LEASE_TTL_S_MAX
    left_s = -((requested_ns - expiration_ns) // _NS_PER_S)
    return min(max(left_s, 0) + LEASE_GRACE_S, LEASE_TTL_S_MAX)


class Expiries:
    """Maps lease IDs to expiration times in Unix nanoseconds, with fast access to the earliest."""

    __slots__ = ("_of", "_ordered")

    def __init__(self) -> None:
        self._of: dict[int, tuple[int, bytes]] = {}  # lease ID -> (expiration, the node's key)
        self._ordered = SortedList()  # (expiration, lease ID)

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._of

    def __len__(self) -> int:
        return len(self._of)

    def add(self, lease_id: int, expiration_ns: int, key: bytes) -> None:
        """Start tracking the lease of the node with the store key `key`."""
        self.discard(lease_id)
        self._of[lease_id] = expiration_ns, key
        self._ordered.add((expiration_ns, lease_id))

    def key_of(self, lease_id: int) -> bytes:
        """Return the store key of the node for which a tracked lease was granted."""
        return self._of[lease_id][1]

    def discard(self, lease_id: int) -> None:
        """Stop tracking a lease."""
        known = self._of.pop(lease_id, None)
        if known is not None:
            self._ordered.remove((known[0], lease_id))

    def clear(self) -> None:
        """Stop tracking all leases."""
        self._of.clear()
        self._ordered.clear()

    def next_ns(self) -> int | None:
        """Return the earliest expiration time, or None."""
        return int(self._ordered[0][0]) if self._of else None

    def due(self, cutoff_ns: int) -> Iterator[int]:
        """Yield the leases that have expired by `cutoff_ns`, earliest first.

        The tracked leases must not change during the iteration.
        """
        for time_ns, lease_id in self._ordered:
            if time_ns > cutoff_ns:
                return
            yield lease_id

    def first_due(self, cutoff_ns: int) -> int | None:
        """Return the earliest lease that has expired by `cutoff_ns`, or None."""
        return next(self.due(cutoff_ns), None)
