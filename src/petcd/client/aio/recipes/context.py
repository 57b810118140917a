"""`RecipeContext`, through which recipes send requests with deadlines and retries.

Every `until` argument is an absolute deadline in seconds, on the clock of `Io.now()`. `math.inf`
means no deadline.

`petcd.client.blocking.recipes.context` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf
from typing import Any, Generic, Literal, Protocol, TypeVar

from petcd.client import errors as e
from petcd.client.aio.calls import Calls
from petcd.client.aio.io import Event as Signal
from petcd.client.aio.io import Io
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.watches import Watch
from petcd.client.codecs import BYTES
from petcd.client.requests import leases
from petcd.client.requests.call import Call
from petcd.client.requests.view import View
from petcd.client.results import DeleteResult, Event, KeyValue

T = TypeVar("T")
V = TypeVar("V")
PAUSE_S = 0.1
"""Delay before retrying a request that failed after the channel's own retries."""
TRANSIENT_ERRORS = (e.Unavailable, e.DeadlineExceeded, e.OutcomeUnknown)
"""Errors after which a retry may succeed."""


class RecipeClient(Protocol[V]):
    """The client methods that recipes call, with the arguments that recipes use."""

    def lease(
        self, ttl: int, *, on_lost: Callable[[AsyncLease], object] | None, timeout: float
    ) -> Awaitable[AsyncLease]:
        """Grant a lease and keep it alive."""

    async def delete(self, *, start: str, end: str, timeout: float) -> DeleteResult[V]:
        """Delete a range of keys."""

    def watch(
        self,
        key: str | bytes | None = ...,
        *,
        prefix: str | bytes | None = ...,
        start: str | None = ...,
        end: str | None = ...,
        revision: int,
        only: Literal["put", "delete"] | None = ...,
        compacted: Literal["raise", "relist"] = ...,
    ) -> Watch[Event[V]]:
        """Watch a key or a range of keys."""


class RecipeContext(Generic[V]):
    """Sends requests for recipes.

    The attributes `view` and `raw` both add the client's namespace to keys. `view` encodes and
    decodes values with the client's codec, whereas `raw` leaves them as bytes.
    """

    def __init__(
        self,
        client: RecipeClient[V],
        calls: Calls,
        view: View[V],
        expiry_leases: dict[int, tuple[int, float]],
    ) -> None:
        self.client = client
        self.view = view
        self.raw: View[bytes] = View(BYTES, view.namespace)
        self.io: Io = calls.channel.io
        self.expiry_leases = expiry_leases
        self._calls = calls

    def until(self, timeout: float | None) -> float:
        """Return the deadline `timeout` seconds from now. `None` means no deadline."""
        return inf if timeout is None else self.io.now() + timeout

    def deadline(self, timeout: float | None) -> float:
        """Return the deadline `timeout` seconds from now. `None` means the client's timeout."""
        return self.until(self._calls.timeout_s if timeout is None else timeout)

    def with_codec(self, pair: KeyValue[bytes]) -> KeyValue[V]:
        """Return a copy of `pair` that decodes its value with the client's codec."""
        return KeyValue(pair._pair, self.view.codec)

    def finite(self, until: float) -> float | None:
        """Return `until`, or None if it is infinite: `Io` locks and events take None for no
        deadline."""
        return None if until == inf else until

    async def wait(self, signal: Signal, until: float = inf) -> bool:
        """Wait until `signal` is set. Return False if the deadline passes first."""
        return await signal.wait(self.finite(until))

    async def send(self, call: Call[T], until: float = inf) -> T:
        """Send an idempotent request, and retry it on transient errors until the deadline.

        Raises ClientError for any other error, or the last transient error at the deadline.
        """
        while True:
            try:
                return await self.once(call, until)
            except TRANSIENT_ERRORS:
                if self.is_late(until):
                    raise
            await self.io.sleep(PAUSE_S)

    async def once(self, call: Call[T], until: float = inf) -> T:
        """Send a request without the retry loop that `send` adds. The channel still retries the
        request where that is safe. Raises ClientError."""
        return await self._calls.send(call, self._left(until))

    def is_late(self, until: float) -> bool:
        """Return whether the deadline `until` would pass during the pause before the next retry."""
        return self.io.now() + PAUSE_S >= until

    def _left(self, until: float) -> float:
        """Return the time limit for one attempt: the client's timeout, capped at the deadline."""
        return min(self._calls.timeout_s, until - self.io.now())

    async def lease(
        self, ttl: int, on_lost: Callable[[AsyncLease], object] | None = None, until: float = inf
    ) -> AsyncLease:
        """Grant a lease and keep it alive. Transient errors are retried until the deadline.

        If the response to a grant is lost, the retry grants a second lease. The first lease is
        never renewed, so it expires.
        """
        while True:
            try:
                return await self.client.lease(ttl, on_lost=on_lost, timeout=self._left(until))
            except TRANSIENT_ERRORS:
                if self.is_late(until):
                    raise
            await self.io.sleep(PAUSE_S)

    async def revoke(self, lease: AsyncLease) -> None:
        """Stop renewing a lease and revoke it. If that fails, the lease is left to expire."""
        with suppress(e.ClientError):
            until = max(self.until(lease.remaining()), self.deadline(None))
            await lease.stop()
            with suppress(e.NotFound):
                await self.send(leases.revoke(lease.id), until)

    async def next_event(
        self, watch: Watch[T], until: float = inf, wanted: Callable[[T], bool] = lambda event: True
    ) -> T | None:
        """Return the next event that `wanted` accepts, and cancel the watch.

        Return None if the deadline passes or the watch is cancelled first.
        """
        done = self.io.event()
        if until < inf:
            self.io.spawn(lambda: _cancel_at(watch, until, done))
        try:
            async for event in watch:
                if wanted(event):
                    return event
            return None
        finally:
            done.set()
            watch.cancel()


def check_limits(**limits: int) -> None:
    """Raise InvalidArgument for any limit below 1. In recipes, 0 does not mean "unlimited"."""
    for name, limit in limits.items():
        if limit < 1:
            raise e.invalid(f"{name}={limit}: must be at least 1")


async def _cancel_at(watch: Watch[Any], until: float, done: Signal) -> None:
    if not await done.wait(until):
        watch.cancel()
