# Generated from petcd/client/aio/recipes/registry.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Service registration and discovery.

    services/web/10.0.0.7:80  ->  {"Op":0,"Addr":"10.0.0.7:80","Metadata":{"weight":2}}

This is the format of etcd's Go package `naming/endpoints`. Go gRPC clients find these services
under the target `services/web`, and this module finds services registered from Go.

A registration is attached to a lease, so it disappears `ttl` seconds after its process dies. If the
lease is lost while the process is alive, for example during a partition, the process registers
again.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.blocking.io import Job
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.balancer import Balancer, Policy
from petcd.client.blocking.recipes.cache import Cache
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.service import Service
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Get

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
        ttl: int = 10,
        metadata: Mapping[str, Any] | None = None,
        check: Callable[[], bool] | None = None,
        every: float = CHECK_S,
    ) -> Registration:
        """Register an instance of a service for the duration of a block.

        Registering the same name and address again replaces the existing registration.

        Args:
            name: The service name.
            address: The instance's address, usually `HOST:PORT`.
            ttl: Lease TTL in seconds. A dead instance is removed after this long.
            metadata: JSON-serializable data about the instance. The `"weighted"` balancer policy
                reads its `weight` entry.
            check: A health check; in the asyncio client, a coroutine function. The instance is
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
        with self.cache(name) as cache:
            seen: list[Service] | None = None
            with suppress(e.ClientClosed):
                while True:
                    changes = cache.changes
                    services = services_of(self.prefix, name, cache.pairs())
                    if services != seen:
                        seen = services
                        yield services
                    cache.changed(changes)

    def balancer(self, name: str, policy: Policy = "round robin") -> Balancer:
        """Create a client-side load balancer for a service.

        Args:
            name: The service name.
            policy: `"round robin"` picks the instances in rotation. `"weighted"` picks them in
                proportion to the `weight` in their metadata (default 1). `"least used"` picks the
                instance with the fewest active `Balancer.using()` blocks.

        Returns:
            The balancer. Enter it as a context manager before use.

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


class Registration:
    """A context manager that keeps one instance registered. Returned by `Registry.register`.

    If the lease is lost, the instance is registered again as soon as the cluster is reachable.

    Attributes:
        service (Service): The instance being registered.
    """

    def __init__(
        self,
        context: RecipeContext[Any],
        service: Service,
        *,
        ttl: int,
        check: Callable[[], bool] | None,
        every: float,
    ) -> None:
        self.service = service
        self._context = context
        self._ttl = ttl
        self._check = check
        self._every = every
        self._lease: Lease | None = None
        self._wake = context.io.event()
        self._is_stopped = False
        self._job: Job | None = None

    @property
    def is_registered(self) -> bool:
        """Whether the instance is registered and its lease is not lost. This makes no request."""
        return self._lease is not None and not self._lease.lost

    def __enter__(self) -> Self:
        self._is_stopped = False
        self._wake.clear()
        self._adjust()
        self._job = self._context.io.spawn(self._keep)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._is_stopped = True
        self._wake.set()
        assert self._job is not None
        self._job.join()
        lease, self._lease = self._lease, None
        if lease is not None:
            self._context.revoke(lease)

    def _keep(self) -> None:
        """Run the health checks, and register again after the lease is lost."""
        while not self._is_stopped:
            due = self._context.until(self._every if self._check is not None else None)
            self._context.wait(self._wake, due)
            self._wake.clear()
            if not self._is_stopped:
                try:
                    self._adjust()
                except e.ClientClosed:
                    return
                # Retry in a second even if the error is not transient, because its cause (such as a
                # missing permission) may be fixed later.
                except e.ClientError:
                    self._context.wait(self._wake, self._context.until(1.0))
                    self._wake.set()

    def _adjust(self) -> None:
        """Register or deregister the instance according to its health."""
        is_healthy = self._check is None or self._run_check(self._check)
        if is_healthy and not self.is_registered:
            until = self._context.deadline(None)
            lease = self._context.lease(self._ttl, lambda lease: self._wake.set(), until)
            try:
                call = kv.put_value(
                    self._context.raw, self.service.key, _value(self.service), lease
                )
                self._context.send(call, self._context.until(self._ttl))
            except BaseException:
                self._context.revoke(lease)
                raise
            self._lease = lease
        elif not is_healthy and self._lease is not None:
            lease, self._lease = self._lease, None
            self._context.revoke(lease)

    def _run_check(self, check: Callable[[], bool]) -> bool:
        try:
            return check()
        except Exception:  # A check that raises counts as unhealthy.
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
