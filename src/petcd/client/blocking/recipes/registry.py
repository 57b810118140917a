# Generated from petcd/client/aio/recipes/registry.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Service registration and discovery.

    services/web/10.0.0.7:80  ->  {"Op":0,"Addr":"10.0.0.7:80","Metadata":{"weight":2}}

This is the format of etcd's Go package `naming/endpoints`. Go gRPC clients find these services
under the target `services/web`, and this module finds services registered from Go.

A registration is attached to a lease, so it disappears `ttl` seconds after its process dies. The
process registers again if it loses the lease, for example during a partition, or if the key is
deleted. Several clients can therefore register one address: the key belongs to the last of them,
and the others restore the key when that client leaves.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from inspect import isawaitable
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, cast
from warnings import warn

from petcd.client import errors as e
from petcd.client.blocking.items import check_callback, guard_block, guarded_exit
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.background import Background
from petcd.client.blocking.recipes.balancer import Balancer, Policy
from petcd.client.blocking.recipes.cache import Cache
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.ownership import Ownership
from petcd.client.blocking.recipes.service import Service
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait
from petcd.client.durations import Duration, to_seconds
from petcd.client.logger import LOGGER
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Get

if TYPE_CHECKING:
    from petcd.client.blocking.lifecycle import Status

CHECK_S = 5.0
"""Default interval between health checks."""


class Registry:
    """A service registry, returned by `client.registry`.

    Attributes:
        prefix (str): The key prefix under which services are registered.
    """

    def __init__(self, context: RecipeContext[Any], prefix: str) -> None:
        self.prefix = prefix
        self._context = context

    def register(
        self,
        name: str,
        address: str,
        *,
        ttl: Duration = 10,
        metadata: Mapping[str, Any] | None = None,
        check: Callable[[], object] | None = None,
        every: Duration = CHECK_S,
    ) -> Registration:
        """Register an instance of a service for the duration of a block.

        Registering the same name and address again replaces the metadata. The instance stays
        registered until the last of its registrations ends.

        Args:
            name: The service name.
            address: The instance's address, usually `HOST:PORT`.
            ttl: Lease TTL in seconds. A dead instance is removed after this long.
            metadata: JSON-serializable data about the instance. The `"weighted"` balancer policy
                reads its `weight` entry.
            check: A health check, which may be `async` in the asyncio client. The instance is
                registered only while the check returns `True`, and an exception counts as `False`.
                While a check is running, the previous result applies.
            every: Seconds between health checks.

        Returns:
            A context manager that registers the instance on entry and deregisters it on exit.

        Example:
            ```python
            with client.registry().register("web", "10.0.0.7:80", metadata={"weight": 2}):
                print("registered")
            ```
        """
        ttl, every = to_seconds(ttl), to_seconds(every)
        if check is None and every != CHECK_S:
            warn("every has no effect without check; remove it", DeprecationWarning, stacklevel=2)
        service = Service(name, address, metadata or {}, self._key(name, address))
        return Registration(self._context, service, ttl=ttl, check=check, every=every)

    def _key(self, name: str, address: str) -> str:
        return f"{self.prefix}{name}/{address.replace('/', '%2F')}"

    def discover(self, name: str = "") -> list[Service]:
        """List the registered instances of a service.

        Args:
            name: The service name. `""` lists the instances of all services.

        Returns:
            The instances, in key order.

        Raises:
            ClientError: The registry could not be read within the client's timeout.
        """
        call = kv.page(self._context.raw, Get(prefix=self.below(name)))
        return services_of(
            self.prefix, name, self._context.send(call, self._context.deadline(None))
        )

    def watch(self, name: str = "") -> Iterator[list[Service]]:
        """Follow the instances of a service until the client is closed.

        Args:
            name: The service name. `""` follows all services.

        Yields:
            The full list of instances: once immediately, then after each change.
        """
        cache, wait = self.cache(name), Wait(self._context)
        try:
            wait.persist(cache.start)
            with cache:  # Unlike `finally`, this survives a signal during the cleanup.
                seen: list[Service] | None = None
                with suppress(e.ClientClosed):
                    while True:
                        changes = cache.changes
                        services = services_of(self.prefix, name, cache._copy.contents.pairs())
                        if services != seen:
                            seen = services
                            yield services
                        cache.changed(changes)
        finally:
            cache._copy.end()  # for a signal between the start and the `with` statement

    def balancer(self, name: str, policy: Policy = "round robin") -> Balancer:
        """Create a client-side load balancer for a service.

        Args:
            name: The service name.
            policy: `"round robin"` picks the instances in rotation. `"weighted"` picks them in
                proportion to the `weight` in their metadata (default 1). `"least used"` picks the
                instance with the fewest active `Balancer.using()` blocks.

        Returns:
            The balancer. With the asyncio client, enter it as a context manager before use.

        Raises:
            TypeError: `policy` is unknown.
        """
        return Balancer(name, policy, self.cache(name), partial(services_of, self.prefix, name))

    def cache(self, name: str) -> Cache[Any]:
        """Create a local cache of a service's registration keys.

        Args:
            name: The service name. `""` selects all services.

        Returns:
            A cache that has not been entered yet.
        """
        return Cache(self._context, self.below(name))

    def below(self, name: str) -> str:
        """Return the key prefix of a service's registrations.

        Args:
            name: The service name. `""` returns the registry's own prefix.
        """
        return f"{self.prefix}{name}/" if name else self.prefix


class Registration(Stateful):
    """A context manager that keeps one instance registered. Returned by `Registry.register`.

    If the lease is lost or the key is deleted, the instance is registered again as soon as the
    cluster is reachable. A forked child never deregisters its parent's instance.

    Attributes:
        service (Service): The instance being registered.
    """

    def __init__(
        self,
        context: RecipeContext[Any],
        service: Service,
        *,
        ttl: float,
        check: Callable[[], object] | None,
        every: float,
    ) -> None:
        check_callback("check", check)
        self.service = service
        self._context = context
        self._new_keeper = partial(_Keeper, context, service, ttl=ttl, check=check, every=every)
        self._keeper = self._new_keeper()

    def _status(self) -> Status:
        return self._keeper.status()

    @property
    def is_registered(self) -> bool:
        """Whether the instance's key exists and its lease is not lost. This makes no request."""
        return self._keeper.is_registered

    def __enter__(self) -> Self:
        keeper = self._keeper = self._new_keeper()
        guard_block(self, self._context.io, keeper.leave)
        try:
            keeper.enter()
        except BaseException:
            keeper.leave(GRACE_S)
            raise
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._keeper.leave()


class _Keeper(Background):
    """Keeps an instance registered during one `with` block."""

    def __init__(
        self,
        context: RecipeContext[Any],
        service: Service,
        *,
        ttl: float,
        check: Callable[[], object] | None,
        every: float,
    ) -> None:
        super().__init__(context, f"registering {service.key!r}")
        self._service = service
        self._ttl = ttl
        self._check = check
        self._every = every
        self._lease: Lease | None = None
        self._ownership: Ownership | None = None
        self._wake = context.io.event()

    @property
    def is_registered(self) -> bool:
        """Whether the instance is registered."""
        ownership = self._ownership
        return ownership is not None and not ownership.lost

    def status(self) -> Status:
        """Also report the errors of the lease and of the key's watch."""
        ownership = self._ownership
        return super().status() if ownership is None or ownership.lost else ownership.status()

    def enter(self) -> None:
        """Register the instance if it is healthy, and start the background job."""
        self._adjust()
        self.running()
        self.start()

    def leave(self, wait_s: float | None = None) -> None:
        """Deregister the instance. Idempotent, and a no-op in a forked child."""
        if not self.owner.is_inherited:
            self.end()
            self._wake.set()
            until = self._context.deadline(wait_s)
            self._deregister(wait_s)
            self.stop(until)

    def step(self) -> None:
        """Wait for the next health check or for the loss of the key, and then adjust."""
        try:
            if self.error is None:
                every_s = None if self._check is None else self._every
                self._context.wait(self._wake, self._context.until(every_s))
            self._wake.clear()
            self.check()
            self._adjust()
            self.running()
            self.check()
        except BaseException:
            self._deregister(GRACE_S)
            raise

    def _adjust(self) -> None:
        """Register or deregister the instance according to its health."""
        if not self._is_healthy():
            self._deregister(None)
        elif not self.is_registered and not self.is_ended:
            if self._ownership is not None:
                self.report(e.Unavailable("the registration's lease or key was lost"))
            self._deregister(GRACE_S)
            context, key, until = self._context, self._service.key, self._context.deadline(None)
            grant = partial(context.grant, self._ttl, store=self._store, on_lost=self._lost)
            lease = context.retry(grant, until)
            call = kv.put_value(context.raw, key, _value(self._service), lease)
            put = context.send(call, until)
            ownership = Ownership(
                context, lease, key, revision=put.revision, on_lost=self._wake.set
            )
            self._ownership = ownership
            ownership.watch(0)

    def _store(self, lease: Lease) -> None:
        self._lease = lease

    def _lost(self, lease: Lease) -> None:
        self._wake.set()

    def _deregister(self, wait_s: float | None) -> None:
        ownership, lease = self._ownership, self._lease
        if ownership is not None:
            ownership.end(wait_s)
        elif lease is not None:
            lease.end(wait_s)
        if self._ownership is ownership and self._lease is lease:
            self._ownership = self._lease = None

    def _is_healthy(self) -> bool:
        try:
            result = True if self._check is None else self._check()
            outcome = cast(Any, result) if isawaitable(result) else result
            return bool(outcome) and not isawaitable(outcome)  # The blocking client cannot await.
        except Exception as error:  # A check that raises counts as unhealthy.
            LOGGER.info("the health check of %r failed: %r", self._service.key, error)
            return False


def _value(service: Service) -> bytes:
    known = {"Op": 0, "Addr": service.address, "Metadata": dict(service.metadata) or None}
    return json.dumps(known, separators=(",", ":")).encode()


def services_of(prefix: str, name: str, pairs: Iterable[KeyValue[Any]]) -> list[Service]:
    """Decode the instances of service `name` (`""` for all) from keys under `prefix`.

    Skip any key that has no service name, or whose value is not JSON with a string `Addr`.
    """
    found = [_service(prefix, pair) for pair in pairs]
    return [each for each in found if each is not None and name in ("", each.name)]


def _service(prefix: str, pair: KeyValue[Any]) -> Service | None:
    name, _, _ = pair.key.removeprefix(prefix).rpartition("/")
    try:
        known = json.loads(pair.raw_value)
        address, metadata = known["Addr"], known.get("Metadata")
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return None
    if not name or not isinstance(address, str):
        return None
    return Service(name, address, metadata if isinstance(metadata, dict) else {}, pair.key)
