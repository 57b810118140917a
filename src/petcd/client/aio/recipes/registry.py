"""Service registration and discovery.

    services/web/10.0.0.7:80  ->  {"Op":0,"Addr":"10.0.0.7:80","Metadata":{"weight":2}}

This is the format of etcd's Go package `naming/endpoints`. Go gRPC clients find these services
under the target `services/web`, and this module finds services registered from Go.

A registration is attached to a lease, so it disappears `ttl` seconds after its process dies. The
process registers again if it loses the lease, for example during a partition, or if the key is
deleted. Several clients can therefore register one address: the key belongs to the last of them,
and the others restore the key when that client leaves. If a put by hand removes the lease or makes
the value invalid, any of those clients may take the key.

`petcd.client.blocking.recipes.registry` is generated from this file.
"""

import json
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from inspect import isawaitable
from logging import ERROR
from math import inf
from types import TracebackType
from typing import Any, Self, cast
from warnings import warn

from petcd.client import errors as e
from petcd.client.aio.items import check_callback, guard_block, guarded_exit, is_failure
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.lifecycle import Stateful
from petcd.client.aio.recipes.background import Background
from petcd.client.aio.recipes.balancer import Balancer, Policy
from petcd.client.aio.recipes.cache import Cache
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.ownership import Ownership
from petcd.client.aio.recipes.service import Service
from petcd.client.aio.recipes.waiting import GRACE_S, Wait
from petcd.client.codecs import BYTES
from petcd.client.durations import Duration, to_seconds
from petcd.client.logger import LOGGER
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Get
from petcd.client.unused import Unused
lazy from petcd.client.aio.lifecycle import Status

CHECK_S = 5.0
"""Default interval between health checks."""


class Registry:
    """A service registry, returned by `client.registry`.

    Attributes:
        prefix (str): The key prefix under which services are registered.
    """

    def __init__(self, context: RecipeContext[Any], prefix: str) -> None:
        _check_text(prefix=prefix)
        self.prefix = prefix
        self._context = context
        self._skipped: dict[str, list[str]] = {}

    @property
    def skipped(self) -> list[str]:
        """The keys that `discover`, `watch` and balancers have ignored in their latest results,
        because they are not valid registrations. This makes no request."""
        return sorted({key for keys in self._skipped.copy().values() for key in keys})

    def _services(self, name: str, pairs: Iterable[KeyValue[Any]]) -> list[Service]:
        """Decode the instances of service `name`, and record the invalid keys."""
        found = {pair.key: decode_service(self.prefix, pair) for pair in pairs}
        skipped = [key for key, each in found.items() if each is None]
        if not skipped:
            self._skipped.pop(name, None)
        elif skipped != self._skipped.get(name):
            self._skipped[name] = skipped
            LOGGER.warning(
                "ignoring %d invalid registration(s), such as %r", len(skipped), skipped[0]
            )
        return _named(name, found.values())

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

        Raises:
            InvalidArgument: `name` or `address` is empty, `every` is negative, or `metadata` has
                NaN, infinity or a key that is not a string.
            TypeError: `name` or `address` is not a string, or JSON has no type for a value.

        Example:
            ```python
            async with client.registry().register("web", "10.0.0.7:80", metadata={"weight": 2}):
                print("registered")
            ```
        """
        ttl, every = to_seconds(ttl), to_seconds(every)
        _check_text(name=name, address=address)
        if not name or not address:
            raise e.invalid("the name and the address of a service cannot be empty")
        if check is not None and not every >= 0:
            raise e.invalid(f"every={every}: must be 0 or more seconds")
        try:
            check_metadata(dict(metadata or {}))
        except ValueError as error:
            raise e.invalid(f"metadata cannot be stored as JSON: {error}") from None
        if check is None and every != CHECK_S:
            warn("every has no effect without check; remove it", DeprecationWarning, stacklevel=2)
        service = Service(name, address, metadata or {}, self._key(name, address))
        return Registration(self._context, service, ttl=ttl, check=check, every=every)

    def _key(self, name: str, address: str) -> str:
        return f"{self.prefix}{name}/{address.replace('/', '%2F')}"

    async def discover(self, name: str = "") -> list[Service]:
        """List the registered instances of a service.

        Args:
            name: The service name. `""` lists the instances of all services.

        Returns:
            The instances, in key order.

        Raises:
            ClientError: The registry could not be read within the client's timeout.
        """
        call = kv.page(self._context.raw, Get(prefix=self.below(name)))
        return self._services(name, await self._context.send(call))

    async def watch(self, name: str = "") -> AsyncIterator[list[Service]]:
        """Follow the instances of a service until the client is closed.

        Args:
            name: The service name. `""` follows all services.

        Yields:
            The full list of instances: once immediately, then after each change.
        """
        cache, wait = self._raw_cache(name), Wait(self._context)
        try:
            await wait.persist(cache.start)
            async with cache:  # Unlike `finally`, this survives a signal during the cleanup.
                seen: list[Service] | None = None
                with suppress(e.ClientClosed):
                    while True:
                        changes = cache.changes
                        services = self._services(name, cache._copy.contents.pairs())
                        if services != seen:
                            seen = services
                            yield services
                        await cache.changed(changes)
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
        return Balancer(name, policy, self._raw_cache(name), partial(self._services, name))

    def _raw_cache(self, name: str) -> Cache[bytes]:
        """Registrations are JSON, so the client's codec must not judge them."""
        return Cache(self._context.using(BYTES), self.below(name))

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
        _check_text(name=name)
        return f"{self.prefix}{name}/" if name else self.prefix


class Registration(Stateful):
    """A context manager that keeps one instance registered. Returned by `Registry.register`.

    If the lease is lost, or the key is deleted or made invalid, the instance is registered again as
    soon as the cluster is reachable. A forked child never deregisters its parent's instance.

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
        advice = "use the result of register() in a `with` statement"
        self._unused = Unused(
            f"the registration of {service.key!r}", advice, is_background=True, level=ERROR
        )

    def _status(self) -> Status:
        state, error = self._keeper.status()
        return state, error or self._unused.error

    @property
    def is_registered(self) -> bool:
        """Whether the instance's key exists and its lease is not lost. This makes no request."""
        return self._keeper.is_registered

    async def __aenter__(self) -> Self:
        self._unused.dismiss()
        keeper = self._keeper = self._new_keeper()
        guard_block(self, self._context.io, keeper.leave)
        try:
            await keeper.enter()
        except BaseException:
            await keeper.leave(GRACE_S)
            raise
        return self

    @guarded_exit
    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._keeper.leave()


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
        self._lease: AsyncLease | None = None
        self._ownership: Ownership | None = None
        self._wake = context.io.event()
        self._check_name = f"the health check of {service.key!r}"
        self._check_failure: e.ClientError | None = None
        self._check_due = inf
        """When the running health check counts as hung."""

    @property
    def is_registered(self) -> bool:
        """Whether the instance is registered."""
        ownership = self._ownership
        return ownership is not None and not ownership.lost

    def status(self) -> Status:
        """Also report the errors of the health check, the lease and the key's watch."""
        (state, error), ownership = super().status(), self._ownership
        if state != "running":
            return state, error
        if ownership is not None:
            state, error = ownership.status()
            if isinstance(error, e.ClientClosed) or self.owner.is_inherited:
                return state, error
        error = self._check_failure or error
        if self.io.now() >= self._check_due:
            error = e.Aborted("has not returned").during(self._check_name)
        return "running" if error is None else "recovering", error

    async def enter(self) -> None:
        """Register the instance if it is healthy, and start the background job."""
        await self._adjust()
        self.running()
        self.start()

    async def leave(self, wait_s: float | None = None) -> None:
        """Deregister the instance. Idempotent, and a no-op in a forked child."""
        if not self.owner.is_inherited:
            self.end()
            self._wake.set()
            until = self._context.deadline(wait_s)
            await self._deregister(wait_s)
            await self.stop(until)

    async def step(self) -> None:
        """Wait for the next health check or for the loss of the key, and then adjust."""
        try:
            if self.error is None:
                every_s = None if self._check is None else self._every
                await self._context.wait(self._wake, self._context.until(every_s))
            self._wake.clear()
            self.check()
            await self._adjust()
            self.running()
            self.check()
        except BaseException:
            await self._deregister(GRACE_S)
            raise

    async def _adjust(self) -> None:
        """Register or deregister the instance according to its health."""
        if failure := await self._run_check():
            self._check_failure = failure
            await self._deregister(None)
        elif not self.is_registered and not self.is_ended:
            if self._ownership is not None:
                self.report(e.Unavailable("the lease or the key was lost").during(self.what))
            await self._deregister(GRACE_S)
            context, key, until = self._context, self._service.key, self._context.deadline(None)
            grant = partial(context.grant, self._ttl, store=self._store, on_lost=self._lost)
            lease = await context.retry(grant, until)
            call = kv.put_value(context.raw, key, _value(self._service), lease)
            put = await context.send(call, until)
            correct = partial(_valid_value, self._service)
            ownership = Ownership(
                context, lease, key, revision=put.revision, on_lost=self._wake.set, correct=correct
            )
            self._ownership = ownership
            ownership.watch(0)
        self._check_failure = failure

    def _store(self, lease: AsyncLease) -> None:
        self._lease = lease

    def _lost(self, lease: AsyncLease) -> None:
        self._wake.set()

    async def _deregister(self, wait_s: float | None) -> None:
        ownership, lease = self._ownership, self._lease
        if ownership is not None:
            await ownership.end(wait_s)
        elif lease is not None:
            await lease.end(wait_s)
        if self._ownership is ownership and self._lease is lease:
            self._ownership = self._lease = None

    async def _run_check(self) -> e.ClientError | None:
        """Return why the instance is unhealthy, or None."""
        self._check_due = self._context.until(max(self._ttl, self._every))
        try:
            result = True if self._check is None else self._check()
            outcome = await cast(Any, result) if isawaitable(result) else result
            if outcome and not isawaitable(outcome):  # The blocking client cannot await.
                return None
            return e.Aborted(f"returned {outcome!r:.60}").during(self._check_name)
        except BaseException as error:  # A check that raises counts as unhealthy.
            if not is_failure(error):
                raise
            LOGGER.info("%s failed: %r", self._check_name, error)
            return e.callback_failed(self._check_name, error)
        finally:
            self._check_due = inf


def _check_text(**arguments: object) -> None:
    for name, value in arguments.items():
        if not isinstance(value, str):
            raise TypeError(f"{name} must be a str, not {type(value).__name__}")


def check_metadata(metadata: dict[str, Any]) -> None:
    """Raise ValueError or TypeError unless JSON stores `metadata` exactly."""
    json.dumps(metadata, allow_nan=False)  # This also rejects cycles.
    rest: list[object] = [metadata]
    while rest:
        value = rest.pop()
        if isinstance(value, dict):
            if keys := [key for key in value if not isinstance(key, str)]:
                raise ValueError(f"the key {keys[0]!r} is not a string; put it in quotes")
            rest += value.values()
        elif isinstance(value, list | tuple):
            rest += value


def _value(service: Service) -> bytes:
    known = {"Op": 0, "Addr": service.address, "Metadata": dict(service.metadata) or None}
    return json.dumps(known, separators=(",", ":")).encode()


def _valid_value(service: Service, stored: KeyValue[Any]) -> bytes:
    """Keep what another client has written for `service`, unless discovery would skip it."""
    return stored.raw_value if decode_service("", stored) else _value(service)


def services_of(prefix: str, name: str, pairs: Iterable[KeyValue[Any]]) -> list[Service]:
    """Decode the instances of service `name` (`""` for all) from keys under `prefix`.

    Skip any key that has no service name, or whose value is not JSON with an address in `Addr`.
    """
    return _named(name, [decode_service(prefix, pair) for pair in pairs])


def _named(name: str, found: Iterable[Service | None]) -> list[Service]:
    return [each for each in found if each is not None and name in ("", each.name)]


def decode_service(prefix: str, pair: KeyValue[Any]) -> Service | None:
    """Return the instance that a key under `prefix` registers, or None if the key is invalid."""
    try:
        known = json.loads(pair.raw_value)
        address, metadata = known["Addr"], known.get("Metadata")
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None
    if not address or not isinstance(address, str):
        return None
    # Go programs append the address to the key unchanged, even if it has a slash.
    path, end = pair.key.removeprefix(prefix), f"/{address}"
    name = path.removesuffix(end) if path.endswith(end) else path.rpartition("/")[0]
    if not name:
        return None
    return Service(name, address, metadata if isinstance(metadata, dict) else {}, pair.key)
