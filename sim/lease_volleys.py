"""A client of the feature `shared-leases` that sends many requests to one member at once.

Members batch and pipeline such requests, which then finish out of order: the renewal of a live or
an unknown lease needs only a confirmation, but that of an expired, checkpointed or just granted
lease also waits for an entry. The leases have different TTLs, so that a response fits few other
renewals, and some equal TTLs, so that leases expire together. TTL queries and reads among the
renewals make read rounds overlap.

The client checks the order and the TTLs of its stream's responses. `sim.check.lease_rules` and
`sim.check.member` check the requests inside the members.
"""

from collections import deque
from random import Random

from petcd.wire.lease import LeaseKeepAliveResponse
from sim.calls import Connection, ServerCall
from sim.check import history as h
from sim.check.invariants import broken
from sim.requests import encoded
from sim.state import SimulationState
from sim.workload import KEYS

# The TTL of each lease ID. The lease with TTL 0 is never granted.
TTLS_S = {101: 2, 102: 2, 103: 3, 104: 4, 105: 5, 106: 6, 107: 0}
# A member with the longest election timeout raises shorter TTLs to this value.
RAISED_TTL_S = 3
# The ranges of the pause between volleys. After the second, the shortest leases have just expired.
PAUSES_S = ((0.0, 1.0), (2.0, 2.3))
# A volley's requests are sent together, or spread over one or several round trips.
SPREADS_S = (0.0, 0.0, 0.004, 0.02)
# The renewals in a volley. A rare volley exceeds even production's limit on requests in flight.
RENEWALS = (*[8] * 15, 80)


class LeaseVolleys:
    """Sends each volley on a new connection, without waiting for earlier responses."""

    def __init__(self, sim: SimulationState, random: Random) -> None:
        self._sim = sim
        self._random = random
        self._missing = {lease_id for lease_id, ttl_s in TTLS_S.items() if ttl_s}
        self._is_stopped = False
        self._act()

    def stop(self) -> None:
        """Start no more volleys."""
        self._is_stopped = True

    def _act(self) -> None:
        if self._is_stopped:
            return
        random, process = self._random, self._sim.clients_process
        process.call_later(random.uniform(*random.choice(PAUSES_S)), self._act)
        connection = self._sim.connect(random)
        if connection is not None:
            volley, spread_s = _Volley(connection, self._missing), random.choice(SPREADS_S)
            for request in self._draw_requests():
                process.call_later(random.uniform(0, spread_s), volley.send, request)

    def _draw_requests(self) -> list[object]:
        random, ids = self._random, list(TTLS_S)
        requests: list[object] = [h.Grant(each, TTLS_S[each]) for each in sorted(self._missing)]
        self._missing.clear()
        requests += [h.KeepAlive(each) for each in random.choices(ids, k=random.choice(RENEWALS))]
        requests += [h.TimeToLive(each) for each in random.sample(ids, 2)]
        requests.append(h.Range(random.choice(KEYS)))
        if random.random() < 0.3:
            requests.append(h.Revoke(random.choice(ids)))
        random.shuffle(requests)
        return requests


class _Volley:
    """One connection with one keep-alive stream. Adds the leases that are gone to `missing`."""

    def __init__(self, connection: Connection, missing: set[int]) -> None:
        self._connection = connection
        self._missing = missing
        self._stream: ServerCall | None = None
        self._renewing: deque[int] = deque()

    def send(self, request: object) -> None:
        """Send a renewal on the stream, and any other request as a call of its own."""
        path, body = encoded(request)
        if not isinstance(request, h.KeepAlive):
            self._connection.call(path, body, _ignore, _ignore)
            return
        self._renewing.append(request.id)
        if self._stream is None:
            self._stream = self._connection.call(path, body, self._renewed, _ignore)
        else:
            self._connection.send(self._stream, body)

    def _renewed(self, body: bytes) -> None:
        response, lease_id = LeaseKeepAliveResponse.decode(body), self._renewing.popleft()
        ttl_s = TTLS_S[lease_id]
        possible_s = (0, ttl_s, max(ttl_s, RAISED_TTL_S)) if ttl_s else (0,)
        if lease_id != response.ID or response.TTL not in possible_s:
            broken("a response to another lease request", f"lease {lease_id}: {response}")
        if ttl_s and not response.TTL:
            self._missing.add(lease_id)


def _ignore(*response: object) -> None:
    """Discard a response."""
