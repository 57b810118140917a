"""The feature `shared-leases`: clients that keep the same few leases alive, as sessions do.

A holder sends its requests on a timer, without waiting for responses. It grants a lease again as
soon as a renewal reports that the lease is gone, so IDs are reused. The leases have no keys and are
not in the history: `sim.check.lease_rules` checks them inside the members.
"""

from random import Random

from petcd.wire.lease import LeaseKeepAliveResponse
from sim.calls import Connection, ServerCall
from sim.check import history as h
from sim.cluster import Slot
from sim.requests import encoded
from sim.state import SimulationState

# The TTL of each lease ID. Clients revoke only `REVOKED`, so that the other leases can expire.
REVOKED = 1 << 32
TTLS_S = {1: 1, -1: 2, (1 << 63) - 1: 3, -(1 << 63): 5, REVOKED: 3}
HOLDERS = 2
PAUSE_S_MAX = 0.5
RECONNECT_CHANCE = 0.05


class LeaseHolder:
    """One client with one keep-alive stream."""

    def __init__(self, sim: SimulationState, random: Random) -> None:
        self._sim = sim
        self._random = random
        self._connection: Connection | None = None
        self._stream: ServerCall | None = None
        self._is_stopped = False
        # The v2 model assumes that no client has the lease ID that a TTL derives from its revision.
        # Only the revision 2^62 - 1 gives the largest ID. A unit test covers that collision.
        may_collide = sim.origin.revision.bit_length() == 62
        self._ids = [each for each in TTLS_S if not (may_collide and each == (1 << 63) - 1)]
        sim.triggers.append(self._race)
        self._act()

    def stop(self) -> None:
        """Send no more requests."""
        self._is_stopped = True

    def _act(self) -> None:
        random, connection = self._random, self._connection
        if self._is_stopped:
            return
        self._sim.clients_process.call_later(random.uniform(0, PAUSE_S_MAX), self._act)
        if connection is None or connection.broken or random.random() < RECONNECT_CHANCE:
            if connection is not None:
                connection.close()
            self._connection, self._stream = self._sim.connect(random), None
            return
        lease_id, share = random.choice(self._ids), random.random()
        if share < 0.08:
            self._call(h.Revoke(REVOKED))
        elif share < 0.16:
            self._call(h.TimeToLive(lease_id))
        elif self._stream is None or self._stream.has_ended:
            self._stream = connection.call(*encoded(h.KeepAlive(lease_id)), self._renewed, _ignore)
        else:
            connection.send(self._stream, encoded(h.KeepAlive(lease_id))[1])

    def _race(self, leader: Slot) -> bool:
        """Query or renew a lease whose grant, revocation or checkpoint has just been appended."""
        sim, random = self._sim, self._random
        while sim.leases.recent:
            request = random.choice((h.KeepAlive, h.TimeToLive))(sim.leases.recent.pop())
            if request.id in TTLS_S and (connection := sim.connect_to(leader, random)):
                connection.call(*encoded(request), _ignore, _ignore)
        return self._is_stopped

    def _renewed(self, body: bytes) -> None:
        response = LeaseKeepAliveResponse.decode(body)
        if not response.TTL:
            self._call(h.Grant(response.ID, TTLS_S[response.ID]))

    def _call(self, request: object) -> None:
        if self._connection is not None:
            self._connection.call(*encoded(request), _ignore, _ignore)


def _ignore(*response: object) -> None:
    """Discard a response."""
