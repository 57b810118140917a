"""Spreads out lease expiries after a leader change, so that they do not all fall in one second.

A new leader restarts every lease's TTL, so leases that were granted over the course of an hour
would expire together. This module counts the expiries in each second. If a second has reached its
limit, a further expiry in it moves to the next second with spare capacity and keeps its fractional
part.

Invariants: an expiry never moves to an earlier time. No second gets more than `per_second_max`
expiries. Placing an expiry takes amortized O(1), in any order.

Source: the limit (three quarters of the revocation rate per second) is etcd's. The algorithm
differs: etcd sorts all leases, which stalls a member that has a million of them.
"""


class ExpirySpread:
    """Assigns lease expiry times so that only a limited number of leases expire in any one second.

    Call `place` once for each lease.
    """

    __slots__ = ("_counts", "_later", "_per_second_max")

    def __init__(self, per_second_max: int) -> None:
        assert per_second_max > 0, per_second_max
        self._per_second_max = per_second_max
        self._counts: dict[int, int] = {}
        # Maps each second that has reached its limit of expiries to the next second to try.
        self._later: dict[int, int] = {}

    def place(self, expiry_s: float) -> float:
        """Reserve a time for one lease's expiry, and return that time.

        The result is `expiry_s`, delayed by whole seconds until it falls in a second that has fewer
        than `per_second_max` expiries.
        """
        wanted = int(expiry_s)
        second = self._first_not_full(wanted)
        count = self._counts.get(second, 0) + 1
        self._counts[second] = count
        if count == self._per_second_max:
            self._later[second] = second + 1
        return expiry_s + (second - wanted)

    def _first_not_full(self, second: int) -> int:
        later = self._later
        passed = []
        while second in later:
            passed.append(second)
            second = later[second]
        for full in passed:  # path compression, to speed up the next lookup
            later[full] = second
        return second
