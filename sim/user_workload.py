"""Authenticated clients that send ordinary requests and requests known to have bypassed RBAC.

These are `workload` clients with a different request mix: nested transactions, open-ended ranges,
leases with other users' keys attached, and admin-only requests. They do not use the v2 API.
"""

from __future__ import annotations

from itertools import accumulate
from random import Random
from typing import Any

from sim.check import history as h
from sim.users import RANGES
from sim.workload import KEYS, MIX, Client, Maker, v2_put, with_lease


class UserClient(Client):
    """See the module."""

    def _next_request(self) -> Any:
        make: Maker = self.random.choices(MAKERS, cum_weights=WEIGHTS)[0]
        return make(self)

    def _learn(self, request: Any, response: Any, revision: int) -> None:
        """All hang their keys on the same leases."""
        super()._learn(request, response, revision)
        if type(request) is h.Grant:
            for client in self._world.clients:
                client.leases = self.leases


def _nested(client: Client) -> Any:
    """One of the few keys at the top, any other below."""
    random = client.random
    top, below = random.sample(KEYS, 2)
    wants_prev = random.random() < 0.5
    inner: Any = h.Put(below, client.value(), prev_kv=wants_prev)
    if random.random() < 0.4:
        inner = h.Range(below)
    return h.Txn((), (h.Put(top, client.value()), h.Txn((), (inner,))))


def _swap_with_prev(client: Client) -> Any:
    """Like others that compare first, but the former pair is to be shown, or a lease is used."""
    key = client.key()
    guess = h.Compare(key, "mod", "less", client.known_revision)
    if client.leases and client.random.random() < 0.5:
        put = h.Put(key, client.value(), client.random.choice(client.leases))
    else:
        put = h.Put(key, client.value(), prev_kv=True)
    return h.Txn((guess,), (put,))


def _range(client: Client) -> Any:
    return h.Range(*client.random.choice(RANGES))


def any_watch(random: Random) -> h.Watch:
    """A range that somebody may have a right to, or one that begins like it and has no end."""
    key, end = random.choice(RANGES)
    if random.random() < 0.2:
        end = b"\0"
    return h.Watch(key, end, random.choice((0, 0, 1)), random.random() < 0.5)


USER_MIX: tuple[tuple[float, Maker], ...] = (
    *((weight, make) for weight, make in MIX if make is not v2_put),
    (6, _nested),
    (5, _swap_with_prev),
    (6, _range),
    (3, with_lease(lambda client, lease: h.TimeToLive(lease, keys=True))),
    (0.5, lambda client: h.Alarms()),
    (0.5, lambda client: h.Disarm(1)),
)
MAKERS = [make for _, make in USER_MIX]
WEIGHTS = list(accumulate(weight for weight, _ in USER_MIX))
