"""Which services there are, and where.

```
registry = client.registry()                               # below services/
async with registry.register("web", "10.0.0.7:80", ttl=10, metadata={"weight": 2}): ...
for service in await registry.discover("web"): ...         # service.name .address .metadata
async for services in registry.watch("web"): ...           # all of them, at once and each time
async with registry.balancer("web") as balancer: ...       # see `balancer`
```

    services/web/10.0.0.7:80  ->  {"Op":0,"Addr":"10.0.0.7:80","Metadata":{"weight":2}}

That is what Go's `naming/endpoints` writes and reads, so gRPC clients in Go find these services
under the target `services/web`, and theirs are found here.

A registration goes with a lease: `ttl` seconds after its program died it is gone. It is made anew
when it was lost and the program lives, for example because it was cut off.

`petcd.client.blocking.recipes.registry` is generated from this file.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.aio.io import Job
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.balancer import Balancer, Policy
from petcd.client.aio.recipes.cache import Cache
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.service import Service
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Get

CHECK_S = 5.0
"""Between two health checks."""


class Registry:
    """See `Client.registry`."""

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
        check: Callable[[], Awaitable[bool]] | None = None,
        every: float = CHECK_S,
    ) -> Registration:
        """A service at an address, registered while `with` lasts.

        `metadata` is anything JSON can hold. With a `check` it is registered only while that
        returns True; it is asked `every` so many seconds, and while it takes longer its last answer
        counts. Registering the same address again replaces what is there.
        """
        service = Service(name, address, metadata or {}, self._key(name, address))
        return Registration(self._context, service, ttl=ttl, check=check, every=every)

    def _key(self, name: str, address: str) -> str:
        return f"{self.prefix}{name}/{address.replace('/', '%2F')}"

    async def discover(self, name: str = "") -> list[Service]:
        """Where a service is; without a name all services. Raises ClientError."""
        call = kv.page(self._context.raw, Get(prefix=self.below(name)))
        return services_of(
            self.prefix, name, await self._context.send(call, self._context.deadline(None))
        )

    async def watch(self, name: str = "") -> AsyncIterator[list[Service]]:
        """What `discover` returns, at once and whenever it has changed, until the client is
        closed."""
        async with self.cache(name) as cache:
            seen: list[Service] | None = None
            with suppress(e.ClientClosed):
                while True:
                    changes = cache.changes
                    services = services_of(self.prefix, name, cache.pairs())
                    if services != seen:
                        seen = services
                        yield services
                    await cache.changed(changes)

    def balancer(self, name: str, policy: Policy = "round robin") -> Balancer:
        """Chooses one of a service's addresses for each request.

        "round robin" takes one after the other, "weighted" too, but more often those with a higher
        `weight` in their metadata (1 without it), "least used" the one with the fewest `using()`.
        """
        return Balancer(name, policy, self.cache(name), partial(services_of, self.prefix, name))

    def cache(self, name: str) -> Cache[Any]:
        """A fresh copy of the registrations of a service."""
        return Cache(self._context, self.below(name))

    def below(self, name: str) -> str:
        """With what the keys of a service begin."""
        return f"{self.prefix}{name}/" if name else self.prefix


class Registration:
    """See `Registry.register`."""

    def __init__(
        self,
        context: RecipeContext[Any],
        service: Service,
        *,
        ttl: int,
        check: Callable[[], Awaitable[bool]] | None,
        every: float,
    ) -> None:
        self.service = service
        self._context = context
        self._ttl = ttl
        self._check = check
        self._every = every
        self._lease: AsyncLease | None = None
        self._wake = context.io.event()
        self._is_stopped = False
        self._job: Job | None = None

    @property
    def is_registered(self) -> bool:
        """Whether others find it now, as far as anybody can tell from here."""
        return self._lease is not None and not self._lease.lost

    async def __aenter__(self) -> Self:
        self._is_stopped = False
        self._wake.clear()
        await self._adjust()
        self._job = self._context.io.spawn(self._keep)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._is_stopped = True
        self._wake.set()
        assert self._job is not None
        await self._job.join()
        lease, self._lease = self._lease, None
        if lease is not None:
            await self._context.revoke(lease)

    async def _keep(self) -> None:
        """Check again and again, and register anew what was lost."""
        while not self._is_stopped:
            due = self._context.until(self._every if self._check is not None else None)
            await self._context.wait(self._wake, due)
            self._wake.clear()
            if not self._is_stopped:
                try:
                    await self._adjust()
                except e.ClientClosed:
                    return
                except e.ClientError:  # of whatever kind: it may be right later
                    await self._context.wait(self._wake, self._context.until(1.0))
                    self._wake.set()

    async def _adjust(self) -> None:
        """Register it or take it out, as it should be."""
        is_healthy = self._check is None or await self._run_check(self._check)
        if is_healthy and not self.is_registered:
            until = self._context.deadline(None)
            lease = await self._context.lease(self._ttl, lambda lease: self._wake.set(), until)
            try:
                call = kv.put_value(
                    self._context.raw, self.service.key, _value(self.service), lease
                )
                await self._context.send(call, self._context.until(self._ttl))
            except BaseException:
                await self._context.revoke(lease)
                raise
            self._lease = lease
        elif not is_healthy and self._lease is not None:
            lease, self._lease = self._lease, None
            await self._context.revoke(lease)

    async def _run_check(self, check: Callable[[], Awaitable[bool]]) -> bool:
        try:
            return await check()
        except Exception:  # a check that fails says no
            return False


def _value(service: Service) -> bytes:
    known = {"Op": 0, "Addr": service.address, "Metadata": dict(service.metadata) or None}
    return json.dumps(known, separators=(",", ":")).encode()


def services_of(prefix: str, name: str, pairs: Iterable[KeyValue[Any]]) -> list[Service]:
    """The services that some keys stand for, all or those of a name; other keys are left out."""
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
