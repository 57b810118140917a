"""`RecipeContext`, through which recipes send requests with deadlines and retries.

Every `until` argument is an absolute deadline in seconds, on the clock of `Io.now()`. `math.inf`
means no deadline.

etcd before 3.5.7 can crash if a read-only transaction is cancelled or times out while it loads keys
(etcd issues 14110 and 14891). A count loads no key, and a transaction that contains a write cannot
be cancelled. Only a queue's workers and the double barrier load keys in read-only transactions. All
other callers send separate reads, at one revision if necessary.

`petcd.client.blocking.recipes.context` is generated from this file.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from inspect import iscoroutinefunction
from math import inf
from typing import Any, Literal, Protocol
from weakref import WeakKeyDictionary, WeakValueDictionary

from petcd.client import errors as e
from petcd.client.aio.calls import ATTEMPT_MIN_S, Calls
from petcd.client.aio.channel import Channel
from petcd.client.aio.io import Event as Signal
from petcd.client.aio.io import Io
from petcd.client.aio.items import call_back
from petcd.client.aio.leases import AsyncLease, Leases
from petcd.client.aio.recipes.batching import Batcher
from petcd.client.aio.watches import Watch
from petcd.client.backoff import Backoff
from petcd.client.codecs import BYTES, Codec
from petcd.client.durations import Duration, to_seconds
from petcd.client.logger import LOGGER
from petcd.client.requests import kv
from petcd.client.requests.call import Call
from petcd.client.requests.view import View
from petcd.client.results import Event, KeyValue
from petcd.client.transactions import Get

BACKOFF_GROWTH = 4
BACKOFF_MAX_S = 0.5
"""The longest pause after a write lost a race against another client."""


class Shared:
    """What all recipe objects of one client share."""

    def __init__(self) -> None:
        self.batchers: WeakValueDictionary[object, Batcher] = WeakValueDictionary()
        self.key_counts: dict[bytes, tuple[int, int]] = {}
        """The bounds that `KeyCount` remembers, by prefix."""
        self.highest_token = 0
        """The highest fencing token of a lock, a leadership or a job that the client has held."""
        self.take_unimplemented_until = -inf
        """Until when queues assume that the member lacks the Claims service."""


_SHARED: WeakKeyDictionary[Channel, Shared] = WeakKeyDictionary()


class RecipeClient[V](Protocol):
    """The client methods that recipes call, with the arguments that recipes use."""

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


class RecipeContext[V]:
    """Sends requests for recipes.

    The attributes `view` and `raw` both add the client's namespace to keys. `view` encodes and
    decodes values with the recipe's codec, whereas `raw` leaves them as bytes.
    """

    def __init__(
        self,
        client: RecipeClient[V],
        calls: Calls,
        view: View[V],
        leases: Leases,
    ) -> None:
        self.client = client
        self.view = view
        self.raw: View[bytes] = View(BYTES, view.namespace)
        self.io: Io = calls.channel.io
        self.expiry_leases = leases.expiry_leases
        self._leases = leases
        self.shared = _SHARED.setdefault(calls.channel, Shared())
        self._calls = calls

    def using(self, codec: Codec[Any] | None) -> RecipeContext[Any]:
        """Return a context whose `view` has `codec`, or this context if `codec` is None.

        Watches still use the client's codec, so pass their pairs to `with_codec`.
        """
        if codec is None:
            return self
        view = View(codec, self.view.namespace)
        return RecipeContext(self.client, self._calls, view, self._leases)

    def until(self, timeout: Duration | None) -> float:
        """Return the deadline `timeout` seconds from now. `None` means no deadline."""
        return inf if timeout is None else self.io.now() + to_seconds(timeout)

    def deadline(self, timeout: Duration | None) -> float:
        """Return the deadline `timeout` seconds from now. `None` means the client's timeout."""
        return self.until(self._calls.timeout_s if timeout is None else timeout)

    def with_codec(self, pair: KeyValue[Any]) -> KeyValue[V]:
        """Return a copy of `pair` that decodes its value with the recipe's codec."""
        return KeyValue(pair._pair, self.view.codec)

    def finite(self, until: float) -> float | None:
        """Return `until`, or None if it is infinite: `Io` locks and events take None for no
        deadline."""
        return None if until == inf else until

    async def wait(self, signal: Signal, until: float = inf) -> bool:
        """Wait until `signal` is set. Return False if the deadline passes first."""
        return await signal.wait(self.finite(until))

    async def send[T](self, call: Call[T], until: float | None = None) -> T:
        """Send an idempotent request, and retry it on transient errors until the deadline.

        The default deadline is one client timeout from now. Raises ClientError for any other error,
        or the last transient error at the deadline.
        """
        return await self.retry(partial(self.once, call), until)

    async def retry[T](self, attempt: Callable[[float], Awaitable[T]], until: float | None) -> T:
        """Call `attempt` with the deadline until it no longer raises a transient error."""
        return await self._calls.repeat(attempt, self.deadline(None) if until is None else until)

    async def pause(self, backoff: Backoff, until: float = inf) -> None:
        """Pause before the retry of a failed request that has the deadline `until`."""
        await self._calls.pause(backoff, until)

    async def once[T](self, call: Call[T], until: float = inf) -> T:
        """Send a request without the retry loop that `send` adds. The channel still retries the
        request where that is safe. Raises ClientError."""
        held_s = 0 if call.poll is None else call.poll.wait_s
        return await self._calls.send(call, self._left(until - held_s) + held_s, True)

    def is_late(self, until: float) -> bool:
        """Return whether the deadline `until` is too close for another attempt."""
        return self.io.now() + ATTEMPT_MIN_S >= until

    def _left(self, until: float) -> float:
        """Return the time limit for one attempt: the client's timeout, capped at the deadline."""
        return min(self._calls.timeout_s, until - self.io.now())

    async def grant(
        self,
        ttl: float,
        until: float,
        *,
        store: Callable[[AsyncLease], object],
        on_lost: Callable[[AsyncLease], object] | None = None,
    ) -> AsyncLease:
        """Grant a lease within the client's timeout, and keep the lease alive.

        `store` must put the lease where the recipe's cleanup finds it, because an interrupt can
        discard the result. If the response is lost, the lease is never renewed, so it expires.
        """
        await self.revoke_abandoned(until)
        return await self._leases.grant(ttl, on_lost, timeout=self._left(until), store=store)

    async def revoke_abandoned(self, until: float) -> None:
        """Delete the keys that this client gave up during an outage, so that the caller does not
        wait behind them. Raises a transient ClientError."""
        await self._leases.revocations().flush(min(until, self.deadline(None)))

    async def revision(self, key: str, until: float | None = None) -> int:
        """Return the store's current revision. `key` is any key that the user may read."""
        call = kv.page(self.raw, Get(key, count_only=True))
        return (await self.send(call, until)).revision

    def deletions(self, key: str | bytes, *, after: int) -> Watch[Event[V]]:
        """Create a watch for the deletion of `key` after the revision `after`."""
        return self.client.watch(key, revision=after + 1, only="delete", compacted="relist")

    def batcher(self, name: str, *settings: object) -> Batcher:
        """Return the batcher of this client's recipe objects with the same name and settings."""
        return self.shared.batchers.setdefault((self.raw.key(name), settings), Batcher(self.io))

    async def back_off(
        self, conflicts: float, started: float, until: float, *, longest_s: float = 0
    ) -> None:
        """Pause after losing `conflicts` races in a row. The last attempt began at `started`.

        The pause is random, and its limit grows with each conflict. The unit is the duration of
        the attempt, so the pause suits both a local and a distant cluster. The limit can reach
        BACKOFF_MAX_S or `longest_s`, whichever is more.
        """
        now = self.io.now()
        limit_s = min(
            (now - started) * BACKOFF_GROWTH ** min(conflicts, 16),
            max(BACKOFF_MAX_S, longest_s),
            (until - now) / 2,
        )
        await self.io.sleep(self.io.random() * limit_s)

    def start(self, work: Callable[[], object]) -> Signal:
        """Run `work` from a method that is not a coroutine, and return an event for its end.

        The blocking client runs `work` before returning. The asyncio client runs it in a task, or
        not at all if no event loop is running.
        """
        finished = self.io.event()

        async def run() -> None:
            try:
                await call_back(work)
            finally:
                finished.set()

        runner: Callable[[], Any] = run
        if not iscoroutinefunction(run):
            runner()
        elif self.io.can_spawn():
            self.io.spawn(runner)
        else:
            finished.set()
        return finished


def whole_number(name: str, number: float) -> int:
    """Return the argument `name` as an `int`. Raises InvalidArgument or TypeError."""
    if not -inf < number < inf or number != int(number):
        raise e.invalid(f"{name}={number!r}: must be a whole number")
    return int(number)


def check_name(name: object) -> None:
    """Report bytes, whose `repr` becomes the prefix of the recipe's keys. Programs that use such a
    name everywhere work, and may have stored jobs under it, so the name cannot be rejected."""
    if isinstance(name, bytes | bytearray):
        text = "the name %r is not a str, so its keys are under %r; decode it, or pass that string"
        LOGGER.error(text, name, str(name))


def check_limits(**limits: float) -> None:
    """Raise InvalidArgument for any limit below 1. In recipes, 0 does not mean "unlimited"."""
    for name, limit in limits.items():
        if not limit >= 1:
            raise e.invalid(f"{name}={limit}: must be at least 1")
