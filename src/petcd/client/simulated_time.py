"""Tells the clients in this process that an embedded server has advanced its clock.

A client computes when a lease expires from its own clock. After `server.clock.advance`, the leases
of that server have less time left, as if the whole machine had been suspended.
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


def follow_server_clock(keeper: LeaseKeeper, endpoints: Sequence[Endpoint]) -> None:
    """Call `keeper.skip` whenever an embedded server at one of `endpoints` advances its clock."""
    _keepers[keeper] = endpoints


def report_advance(urls: Sequence[str], seconds: float) -> None:
    """Report that the embedded server at `urls` has advanced its clock by `seconds`."""
    addresses = {parse_endpoint(url).address for url in urls}
    addresses |= {address.replace("127.0.0.1:", "localhost:") for address in addresses}
    for reference in _keepers.keyrefs():
        keeper = reference()
        if keeper is not None and any(each.address in addresses for each in _keepers[keeper]):
            keeper.skip(seconds)
