# Generated from petcd/client/aio/recipes/balancer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Client-side load balancing over the registered instances of a service.

The balancer reads a local cache of the registry. It stops picking a dead instance when the watch
reports that the instance's lease has expired, one TTL after the instance died.

A pick does not visit every instance. Only the first pick after a change of the registry does.

Each balancer has its own random order. Otherwise, all processes that start together, or that pick
only once, would send their requests to the same instance.
"""

from _thread import LockType, allocate_lock
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from heapq import heapify, heapreplace
from math import inf
from random import Random
from types import TracebackType
from typing import Any, Literal, Self

from petcd.client import errors as e
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.cache import Cache
from petcd.client.blocking.recipes.service import Service
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.results import KeyValue
from petcd.client.unused import Unused
lazy from petcd.client.blocking.lifecycle import Status

Policy = Literal["round robin", "least used", "weighted"]


class _Weighted:
    """Stride scheduling (Waldspurger and Weihl, 1995): picks the instance that is due first.

    Each pick makes the instance due again after its stride, the inverse of its weight. Instances
    without a weight are picked only if no instance has a weight.
    """

    def __init__(self) -> None:
        self._heap: list[tuple[float, str, float, Service]] = []
        self._now = 0.0
        self._random = Random()

    def update(self, services: list[Service]) -> None:
        """Replace the instances. A known instance keeps its progress.

        A new instance starts at a random point of its stride. That alone would give heavy instances
        too many of the first picks, so a draw by weight decides whether it is picked next.
        """
        weights = {each.key: weight for each in services if (weight := weight_of(each))}
        weights = weights or {each.key: 1.0 for each in services}
        waits = {
            key: (due - self._now) / stride / weights[key]
            for due, key, stride, _ in self._heap
            if key in weights
        }
        dues = {key: self._random.random() / weight for key, weight in weights.items()}
        skipped = min(waits.values(), default=0.0)
        if weights:
            [drawn] = self._random.choices(list(weights), list(weights.values()))
            if drawn not in waits:
                dues[drawn], skipped = 0.0, skipped * self._random.random()
        dues |= {key: wait - skipped for key, wait in waits.items()}
        heap = [
            (dues[each.key], each.key, 1 / weights[each.key], each)
            for each in services
            if each.key in weights
        ]
        heapify(heap)
        self._heap, self._now = heap, 0.0

    def next(self) -> Service:
        """Pick an instance."""
        self._now, key, stride, service = self._heap[0]
        heapreplace(self._heap, (self._now + stride, key, stride, service))
        return service


def weight_of(service: Service) -> float | None:
    """Return the weight in an instance's metadata, or None if the weight is invalid."""
    weight = service.metadata.get("weight", 1)
    with suppress(ValueError, TypeError, OverflowError):
        weight = float(weight)  # Some clients can only store strings as metadata.
        if 0 <= weight < inf:
            return float(weight and min(max(weight, 1e-100), 1e100))
    return None


class _Rotation:
    """Picks in rotation among the instances that are least in use."""

    def __init__(self) -> None:
        self._random = Random()
        self._used: Counter[str] = Counter()
        self._levels: dict[int, OrderedDict[str, Service]] = {}
        """The instances by the number of their users, each level in the order of its next picks."""

    def update(self, services: list[Service]) -> None:
        """Replace the instances. Known instances keep their order, and new ones join at random."""
        current = {each.key: each for each in services}
        known = [key for level in self._levels.values() for key in level if key in current]
        new, in_order = current.keys() - known, iter(known)
        levels: dict[int, OrderedDict[str, Service]] = {}
        for drawn in self._random.sample(list(current), len(current)):
            key = drawn if drawn in new else next(in_order)
            levels.setdefault(self._used[key], OrderedDict())[key] = current[key]
        self._levels = levels

    def next(self) -> Service:
        """Pick an instance."""
        level = self._levels[min(self._levels)]
        service = next(iter(level.values()))
        level.move_to_end(service.key)
        return service

    def use(self, key: str, change: int) -> None:
        """Change the number of users of an instance."""
        before = self._used[key]
        self._used[key] = after = max(before + change, 0)
        if not after:
            del self._used[key]
        if after != before and key in (level := self._levels.get(before, OrderedDict())):
            self._levels.setdefault(after, OrderedDict())[key] = level.pop(key)
            if not level:
                del self._levels[before]


class Balancer(Stateful):
    """A client-side load balancer, returned by `Registry.balancer`.

    It starts and stops like a `Cache`. Picking an instance makes no request and is thread-safe.
    While there is no instance to pick, `error` is `NotFound`.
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
        self._reset()

    def _reset(self) -> None:
        self._choosing = allocate_lock()
        self._seen = -1
        self._services: list[Service] = []
        self._skipped: list[str] = []
        self._picker = _Weighted() if self._policy == "weighted" else _Rotation()
        self._owner = Owner()

    def _locked(self) -> LockType:
        len(self._cache)  # This starts or resumes the cache, and raises if it is unreadable.
        return self._lock()

    def _lock(self) -> LockType:
        if self._owner.is_inherited:  # A thread of the parent may have been picking at the fork.
            self._reset()
        return self._choosing

    @property
    def services(self) -> list[Service]:
        """The instances that the balancer currently chooses from."""
        with self._locked():
            return list(self._known())

    @property
    def skipped(self) -> list[str]:
        """The keys of the instances whose invalid weight the `"weighted"` policy counts as 0."""
        with self._locked():
            self._known()
            return list(self._skipped)

    def pick(self) -> Service:
        """Pick the next instance according to the policy.

        Returns:
            The chosen instance.

        Raises:
            NotFound: No instance of the service is registered.
        """
        with self._locked():
            return self._next()

    def using(self) -> AbstractContextManager[Service]:
        """Pick an instance and count it as in use until the `with` block exits.

        The `"least used"` policy picks the instance with the fewest active `using()` blocks on this
        balancer.

        Returns:
            A context manager that yields the chosen instance.

        Raises:
            NotFound: No instance of the service is registered.

        Example:
            ```python
            with client.registry().balancer("web", "least used") as balancer:
                with balancer.using() as service:
                    print(service.address)
            ```
        """
        return self._using(Unused("using()", "use it in a `with` statement, or call pick()"))

    @contextmanager
    def _using(self, unused: Unused) -> Iterator[Service]:
        unused.dismiss()
        with self._locked():
            service = self._next()
            picker = self._picker
            counted = (
                picker if isinstance(picker, _Rotation) and self._policy == "least used" else None
            )
            if counted is not None:
                counted.use(service.key, 1)
        try:
            yield service
        finally:
            if counted is not None:
                with self._lock():
                    counted.use(service.key, -1)

    def _known(self) -> list[Service]:
        changes = self._cache.changes
        if changes != self._seen:
            self._services = self._decode(self._cache.pairs())
            self._picker.update(self._services)
            if self._policy == "weighted":
                self._check_weights()
            self._seen = changes
        return self._services

    def _check_weights(self) -> None:
        before = self._skipped
        self._skipped = [each.key for each in self._services if weight_of(each) is None]
        for key in set(self._skipped).difference(before):
            LOGGER.warning("%r counts as weight 0: its weight is not a non-negative number", key)

    def _not_found(self) -> e.ClientError:
        return e.NotFound("no such service is registered").during(f"pick {self._name!r}")

    def _next(self) -> Service:
        if not self._known():
            raise self._not_found()
        try:
            return self._picker.next()
        except StopIteration:  # A signal handler interrupted `use` and left a level empty.
            self._picker.update(self._services)
            return self._picker.next()

    def _status(self) -> Status:
        copy = self._cache._copy
        state, error = copy.status()
        if state == "running":
            is_current = copy.changes == self._seen
            if not (self._services if is_current else self._decode(copy.contents.pairs())):
                return state, self._not_found()
        return state, error

    def start(self) -> None:
        """Load the instances and keep them up to date, as entering the `with` block does."""
        self._cache.start()
        self._seen = -1

    def close(self) -> None:
        """Stop updating the instances, as leaving the `with` block does."""
        self._cache.close()

    def __enter__(self) -> Self:
        guard_block(self, self._cache._context.io, self.close)
        self.start()
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()
