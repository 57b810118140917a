# Generated from petcd/client/aio/recipes/balancer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Chooses one of the addresses of a service for each request.

```
with registry.balancer("web") as balancer:
    service = balancer.pick()                        # costs no call
    with balancer.using() as service: ...            # counted, for "least used"
```

Services whose lease has ended are chosen no more as soon as the event arrives: that is their time
to live after they died.
"""

from __future__ import annotations

from _thread import allocate_lock
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import inf
from types import TracebackType
from typing import Any, Literal, Self

from petcd.client import errors as e
from petcd.client.blocking.recipes.cache import Cache
from petcd.client.blocking.recipes.service import Service
from petcd.client.results import KeyValue

Policy = Literal["round robin", "least used", "weighted"]


class Balancer:
    """See `Registry.balancer`. Threads may share it."""

    def __init__(
        self,
        name: str,
        policy: Policy,
        cache: Cache[Any],
        decode: Callable[[list[KeyValue[Any]]], list[Service]],
    ) -> None:
        if policy not in ("round robin", "least used", "weighted"):
            raise TypeError(f"policy={policy!r}: it is 'round robin', 'least used' or 'weighted'")
        self._decode = decode
        self._name = name
        self._policy = policy
        self._cache = cache
        self._choosing = allocate_lock()
        self._seen = -1
        self._services: list[Service] = []
        self._credit: dict[str, float] = {}
        """How much longer than the others each has waited for its share."""
        self._used: Counter[str] = Counter()

    @property
    def services(self) -> list[Service]:
        """Those that it chooses from."""
        with self._choosing:
            return list(self._known())

    def pick(self) -> Service:
        """The next one. Raises NotFound when there is none."""
        with self._choosing:
            return self._next()

    @contextmanager
    def using(self) -> Iterator[Service]:
        """The next one, which counts as used while this `with` lasts. Raises as `pick`."""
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
        is_usable = isinstance(weight, int | float) and 0 < weight < inf
        return float(weight) if is_usable else 0.0

    def __enter__(self) -> Self:
        self._cache.__enter__()
        self._seen = -1
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._cache.__exit__(kind, error, traceback)
