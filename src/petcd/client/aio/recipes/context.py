"""What a recipe needs of its client, and how it waits and insists.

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
"""Before a call is repeated that failed although it was tried until its deadline."""
TRANSIENT_ERRORS = (e.Unavailable, e.DeadlineExceeded, e.OutcomeUnknown)
"""What may be right at another try."""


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
    """See the module. `view` has the client's codec, `raw` takes bytes as they are."""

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
        """When so many seconds are over; None is for ever."""
        return inf if timeout is None else self.io.now() + timeout

    def deadline(self, timeout: float | None) -> float:
        """The same for a call, which has the client's timeout unless it brings its own."""
        return self.until(self._calls.timeout_s if timeout is None else timeout)

    def with_codec(self, pair: KeyValue[bytes]) -> KeyValue[V]:
        """A pair with its value as the client's codec reads it."""
        return KeyValue(pair._pair, self.view.codec)

    def finite(self, until: float) -> float | None:
        """The same for locks and events, which know None instead of infinity."""
        return None if until == inf else until

    async def wait(self, signal: Signal, until: float = inf) -> bool:
        """Wait until something is set; False when time is up."""
        return await signal.wait(self.finite(until))

    async def send(self, call: Call[T], until: float = inf) -> T:
        """The result of a call that may be repeated, which it is while the cluster has no leader or
        answers are lost. Raises ClientError for anything else, and when time is up."""
        while True:
            try:
                return await self.once(call, until)
            except TRANSIENT_ERRORS:
                if self.is_late(until):
                    raise
            await self.io.sleep(PAUSE_S)

    async def once(self, call: Call[T], until: float = inf) -> T:
        """The result of a call that is tried once. Raises ClientError."""
        return await self._calls.send(call, self._left(until))

    def is_late(self, until: float) -> bool:
        """Whether there is no time for another try."""
        return self.io.now() + PAUSE_S >= until

    def _left(self, until: float) -> float:
        """Seconds that one try may take: the client's timeout, but not beyond `until`."""
        return min(self._calls.timeout_s, until - self.io.now())

    async def lease(
        self, ttl: int, on_lost: Callable[[AsyncLease], object] | None = None, until: float = inf
    ) -> AsyncLease:
        """A lease that is renewed. One whose answer was lost ends by itself. Raises as `send`."""
        while True:
            try:
                return await self.client.lease(ttl, on_lost=on_lost, timeout=self._left(until))
            except TRANSIENT_ERRORS:
                if self.is_late(until):
                    raise
            await self.io.sleep(PAUSE_S)

    async def revoke(self, lease: AsyncLease) -> None:
        """Renew a lease no more and delete its keys; they go by themselves when nobody can be
        told."""
        with suppress(e.ClientError):
            until = max(self.until(lease.remaining()), self.deadline(None))
            await lease.stop()
            with suppress(e.NotFound):
                await self.send(leases.revoke(lease.id), until)

    async def next_event(
        self, watch: Watch[T], until: float = inf, wanted: Callable[[T], bool] = lambda event: True
    ) -> T | None:
        """What a watch brings next that is wanted, and its end; None when time is up, or it was
        cancelled."""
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
    """Raises InvalidArgument for a limit that lets nothing through: 0 is not "no limit"."""
    for name, limit in limits.items():
        if limit < 1:
            raise e.invalid(f"{name}={limit}: it must be at least 1")


async def _cancel_at(watch: Watch[Any], until: float, done: Signal) -> None:
    if not await done.wait(until):
        watch.cancel()
