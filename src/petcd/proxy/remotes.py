"""Chooses the endpoint for the gateway's next connection.

Only the active endpoints with the lowest priority number are candidates. They are chosen at random
in proportion to their SRV weights. Endpoints with weight 0 are used round-robin; if there are also
weighted endpoints, those with weight 0 get one connection in a hundred. The caller supplies the
randomness.

Sources: RFC 2782 and the behaviour of etcd's gateway.
"""

from collections.abc import Callable, Sequence

WEIGHTLESS_ONE_IN = 100


class Remote:
    """One endpoint. `active` is False after a failed connection, until a connection succeeds."""

    __slots__ = ("active", "host", "port", "priority", "weight")

    def __init__(self, host: str, port: int, priority: int = 0, weight: int = 0) -> None:
        self.host = host
        self.port = port
        self.priority = priority
        self.weight = weight
        self.active = True

    @property
    def address(self) -> str:
        """The endpoint as `host:port`, for messages."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Remotes:
    """The endpoints of one gateway. `randrange(n)` returns a random integer from 0 to n-1."""

    def __init__(self, remotes: Sequence[Remote], randrange: Callable[[int], int]) -> None:
        self.all = list(remotes)
        self._randrange = randrange
        self._round_robin_count = 0

    def pick(self) -> Remote | None:
        """Return the endpoint for the next connection, or None if no endpoint is active."""
        active = [remote for remote in self.all if remote.active]
        if not active:
            return None
        best = min(remote.priority for remote in active)
        candidates = [remote for remote in active if remote.priority == best]
        weighted = [remote for remote in candidates if remote.weight]
        weightless = [remote for remote in candidates if not remote.weight]
        if weighted and not (weightless and self._randrange(WEIGHTLESS_ONE_IN) == 0):
            return self._by_weight(weighted)
        self._round_robin_count += 1
        return weightless[(self._round_robin_count - 1) % len(weightless)]

    def _by_weight(self, weighted: Sequence[Remote]) -> Remote:
        left = self._randrange(sum(remote.weight for remote in weighted))
        for remote in weighted:
            left -= remote.weight
            if left < 0:
                return remote
        raise AssertionError(f"the random number exceeds the total weight: {left}")
