"""Generates the identifiers of one member process: request IDs, stamps, read contexts, lease IDs.

A request ID has only 64 bits, and other members choose theirs by other rules, so nothing relies on
a request ID alone. Each entry and each read also carries the *origin*: the whole member ID, which
is unique in the cluster, and a process ID. The process ID is 64 random bits, because a restart can
set back everything else, including the clock and the data directory. An origin must differ only
from those of the member's earlier processes whose messages are still in flight.

    identifier      unique among                  because
    request ID      the requests of a process     its low 48 bits increase
    stamped entry   all entries                   it has a request ID and the origin
    read context    all ReadIndex requests        it has a request ID and the origin
    lease ID        the leases that exist         applying a grant rejects a duplicate

`PendingRequests.deliver` compares the whole entry with the proposal, so a result reaches only the
call that proposed the entry.
"""

from collections.abc import Callable
from typing import Final

from petcd.wire.stamp import encode_stamp

_PREFIX_MASK: Final = 0xFFFF
_SUFFIX_MASK: Final = (1 << 48) - 1
# How often the time in the request IDs is updated.
_RESOLUTION_S: Final = 0.05
# The range of the first lease ID. All its IDs have 16 hexadecimal digits, and the range ends over
# 10**17 grants before the IDs of the v2 API's leases (`petcd.core.member.v2.expiry.LEASE_BASE`).
_LEASE_ID_MIN: Final = 0x1000 << 48
_LEASE_ID_MAX: Final = 0x7000 << 48


class RequestIds:
    """The identifiers of one member process."""

    def __init__(
        self,
        *,
        member_id: int,
        member_ids: Callable[[], list[int]],
        wall_ns: Callable[[], int],
        now_s: Callable[[], float],
        randrange: Callable[[int], int],
    ) -> None:
        """`member_ids` lists the cluster. `now_s` is a monotonic clock that is cheap to read."""
        self.origin = member_id.to_bytes(8, "big") + randrange(1 << 64).to_bytes(8, "big")
        self._member_ids = member_ids
        self._wall_ns = wall_ns
        self._now_s = now_s
        self._prefix = randrange(_PREFIX_MASK + 1)
        self._first_count = randrange(256)
        self._suffix = 0
        self._current_until_s = float("-inf")
        self._lease_id = _LEASE_ID_MIN + randrange(_LEASE_ID_MAX - _LEASE_ID_MIN)

    def take(self) -> int:
        """Return the next request ID: two bytes of prefix, five bytes of time, and a counter.

        The layout serves the members that run etcd or petcd before 0.4.0. They trust a request ID
        alone, and their prefix is the end of their member ID, so this process avoids those
        prefixes. The backups of petcd 0.2.0 and 0.3.0 read the time. Their leaders drop a proposal
        whose ID they have seen, so each process starts with a random prefix and counter.
        """
        now_s = self._now_s()
        if now_s >= self._current_until_s:
            self._current_until_s = now_s + _RESOLUTION_S
            self._suffix = max(self._suffix, self._wall_ns() // 1_000_000 << 8 | self._first_count)
            used = [member_id & _PREFIX_MASK for member_id in self._member_ids()]
            while self._prefix in used:
                self._prefix = (self._prefix + 1) & _PREFIX_MASK
        self._suffix += 1
        return self._prefix << 48 | self._suffix & _SUFFIX_MASK

    def stamp(self) -> bytes:
        """Return the stamp for the entries that are being passed to Raft now."""
        return encode_stamp(self.origin, self._wall_ns() // 1_000_000)

    def read_context(self, request_id: int) -> bytes:
        """Return the context of a ReadIndex request, which the leader returns unchanged."""
        return request_id.to_bytes(8, "big") + self.origin

    def take_lease_id(self) -> int:
        """Return the next lease ID, counting from a random start.

        A client can still hold the ID of a lease that has ended, even from before a restore, which
        no stored counter and no clock can rule out. Such an ID repeats only if the ranges of two
        processes overlap: for a billion grants, in one of seven billion starts.
        """
        self._lease_id += 1
        return self._lease_id
