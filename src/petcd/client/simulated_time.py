"""Tells the clients in this process that an embedded server has advanced its clock.

A client computes when a lease expires from its own clock. After `server.clock.advance`, the leases
of that server have less time left, as if the whole machine had been suspended. The delayed jobs on
that server are due earlier, also for clients that are created afterwards.
"""

from collections.abc import Sequence
from typing import Protocol
from weakref import WeakKeyDictionary

from petcd.client.endpoint import Endpoint, parse_endpoint


class LeaseKeeper(Protocol):
    """The leases of one client."""

    def skip(self, seconds: float) -> None:
        """Take `seconds` off the remaining time of every lease. May be called from any thread."""


_keepers: WeakKeyDictionary[LeaseKeeper, Sequence[Endpoint]] = WeakKeyDictionary()
_advanced_s: dict[str, float] = {}
"""The total advance of the embedded servers' clocks, by address."""


def follow_server_clock(keeper: LeaseKeeper, endpoints: Sequence[Endpoint]) -> None:
    """Call `keeper.skip` whenever an embedded server at one of `endpoints` advances its clock."""
    _keepers[keeper] = endpoints


def advanced_s(endpoints: Sequence[Endpoint]) -> float:
    """Return how far an embedded server at one of `endpoints` has advanced its clock."""
    return max(_advanced_s.get(each.address, 0.0) for each in endpoints) if _advanced_s else 0.0


def report_advance(urls: Sequence[str], seconds: float) -> None:
    """Report that the embedded server at `urls` has advanced its clock by `seconds`."""
    addresses = {parse_endpoint(url).address for url in urls}
    addresses |= {address.replace("127.0.0.1:", "localhost:") for address in addresses}
    for address in addresses:
        _advanced_s[address] = _advanced_s.get(address, 0.0) + seconds
    for reference in _keepers.keyrefs():
        keeper = reference()
        if keeper is not None and any(each.address in addresses for each in _keepers[keeper]):
            keeper.skip(seconds)
