"""Client-side load balancing over the registered instances of a service.

The balancer reads a local cache of the registry. It stops picking a dead instance when the watch
reports that the instance's lease has expired, one TTL after the instance died.

`petcd.client.blocking.recipes.balancer` is generated from this file.
"""

from __future__ import annotations

from _thread import allocate_lock
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from math import inf
from types import TracebackType
from typing import Any, Literal, Self

from petcd.client import errors as e
from petcd.client.aio.recipes.cache import Cache
from petcd.client.aio.recipes.service import Service
from petcd.client.results import KeyValue

Policy = Literal["round robin", "least used", "weighted"]


class Balancer:
    """A client-side load balancer, returned by `Registry.balancer`.

    Enter it as a context manager before use. Picking an instance makes no request and is
    thread-safe.
    """

    def __init__(
        self,
        name: str,
        policy: Policy,
        cache: Cache[Any],
        decode: Callable[[list[KeyValue[Any]]], list[Service]],
    ) -> None:
        if policy not in ("round robin", "least used", "weighted"):
            raise TypeError(f"policy={policy!r}: must be 'round robin', 'least used' or 'weighted'")
        self._decode = decode
        self._name = name
        self._policy = policy
        self._cache = cache
        self._choosing = allocate_lock()
        self._seen = -1
        self._services: list[Service] = []
        self._credit: dict[str, float] = {}
        """Each instance's credit in the smooth weighted round-robin algorithm, by registration key.

        Every pick adds each candidate's weight to its credit, chooses the candidate with the
        highest credit, and subtracts the sum of the weights from that candidate's credit.
        """
        self._used: Counter[str] = Counter()

    @property
    def services(self) -> list[Service]:
        """The instances that the balancer currently chooses from."""
        with self._choosing:
            return list(self._known())

    def pick(self) -> Service:
        """Pick the next instance according to the policy.

        Returns:
            The chosen instance.

        Raises:
            NotFound: No instance of the service is registered.
        """
        with self._choosing:
            return self._next()

    @contextmanager
    def using(self) -> Iterator[Service]:
        """Pick an instance and count it as in use until the `with` block exits.

        The `"least used"` policy picks the instance with the fewest active `using()` blocks on this
        balancer.

        Yields:
            The chosen instance.

        Raises:
            NotFound: No instance of the service is registered.

        Example:
            ```python
            async with client.registry().balancer("web", "least used") as balancer:
                with balancer.using() as service:
                    print(service.address)
            ```
        """
        with self._choosing:
            service = self._next()
            self._used[service.key] += 1
        try:
            yield service
        finally:
            with self._choosing:
                self._used[service.key] -= 1
                if not self._used[service.key]:
                    del self._used[service.key]

    def _known(self) -> list[Service]:
        changes = self._cache.changes
        if changes != self._seen:
            self._services = self._decode(self._cache.pairs())
            self._credit = {each.key: self._credit.get(each.key, 0.0) for each in self._services}
            self._seen = changes
        return self._services

    def _next(self) -> Service:
        services = self._known()
        if self._policy == "least used" and services:
            fewest = min(self._used[each.key] for each in services)
            services = [each for each in services if self._used[each.key] == fewest]
        if not services:
            raise e.NotFound("no such service is registered").during(f"pick {self._name!r}")
        total = 0.0
        for each in services:
            weight = self._weight(each)
            total += weight
            self._credit[each.key] += weight
        chosen = max(services, key=lambda each: self._credit[each.key])
        self._credit[chosen.key] -= total
        return chosen

    def _weight(self, service: Service) -> float:
        if self._policy != "weighted":
            return 1.0
        weight = service.metadata.get("weight", 1)
        if isinstance(weight, str):  # some clients can only store strings as metadata
            with suppress(ValueError):
                weight = float(weight)
        is_usable = isinstance(weight, int | float) and 0 < weight < inf
        return float(weight) if is_usable else 0.0

    async def __aenter__(self) -> Self:
        await self._cache.__aenter__()
        self._seen = -1
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._cache.__aexit__(kind, error, traceback)
