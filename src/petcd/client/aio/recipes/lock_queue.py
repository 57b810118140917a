"""The waiter queue that locks, semaphores and elections are built on.

    NAME/<lease in hex>     one key per waiter, with a candidate's value or a lock's `HOST:PID`

The waiter with the oldest key under `NAME/` holds the lock, and every other waiter watches the key
created just before its own. A semaphore's waiter watches the `seats` keys before its own, because
it cannot get a seat while all of them exist. One deletion therefore wakes at most `seats` waiters.

Go's `concurrency` package, etcd's lock and election services and `etcdctl lock` use the same key
layout, and count every key under `NAME/` as a waiter. A key without a lease is never skipped: it
may belong to a Go holder that has rewritten its key. A waiter reports such keys once they occupy
all seats, and not earlier, because a holder may delete its data before it releases.

Each waiter key has its own lease, and is deleted by revoking that lease. If a delayed request to
create the key arrives after the waiter has left, the request therefore fails for lack of the lease
and cannot recreate the key. A waiter that loses its key rejoins at the end of the queue. The key's
create revision is the fencing token, which increases from holder to holder. The transaction
condition `Holder.guard` is true exactly as long as the holder's key exists.

`petcd.client.blocking.recipes.lock_queue` is generated from this file.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.lifecycle import Stateful
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.ownership import Ownership
from petcd.client.aio.recipes.waiting import Wait
from petcd.client.codecs import to_bytes, to_text
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.requests import lock_queue
from petcd.client.transactions import Comparison
from petcd.client.unused import Unused
from petcd.wire.lock_queue import waiter_key

TTL_S = 10
"""Default lease TTL: how long waiters stay blocked after a holder dies."""
READERS, WRITERS = "/read", "/write"
"""The suffixes of the two queues of a read-write lock."""
SEQUENCE_DIGITS = 12
"""The last hex digits of a lease ID increase with each grant. The other digits identify the member
that granted the lease."""
FEW_KEYS_MAX = 4
"""A waiter that is blocked by at most this many keys watches only ranges of close lease IDs."""
CLOSE_IDS = 16
"""The most lease IDs, and so the most waiters, in such a range."""
RANGES_MAX = 7
"""The most watches that one waiter opens: one per member of a large cluster."""


class LockQueue(NamedTuple):
    """Describes the queue that a waiter joins, and which keys block the waiter.

    `name` and `before` are key prefixes. The waiter's key is created under the prefix `name`. The
    waiter is blocked as long as at least `seats` keys under the prefix `before` are older than its
    own key. `seats` is thus the number of holders allowed at a time.
    """

    name: bytes
    before: bytes
    seats: int = 1

    @property
    def holders_max(self) -> int | None:
        """How many waiters can hold the lock together. None for readers, which have no limit."""
        return self.seats if self.name.startswith(self.before) else None


class Waiter:
    """One attempt to acquire a lock or win an election, by waiting to reach the front of its queue.

    `value` is stored as the value of this waiter's key. The caller must call `leave` however `take`
    ends. `on_lost` is called if the ownership is lost before that. With `is_optional`, `take`
    raises FailedPrecondition instead of waiting for keys without a lease.
    """

    def __init__(
        self,
        context: RecipeContext[Any],
        queue: LockQueue,
        wait: Wait,
        *,
        value: bytes = b"",
        on_lost: Callable[[], object] = lambda: None,
        is_optional: bool = False,
    ) -> None:
        self.wait = wait
        self.ownership: Ownership | None = None
        self.owner = Owner()
        self.was_blocked = False
        self._context = context
        self._queue = queue
        self._value = value
        self._on_lost = on_lost
        self._is_optional = is_optional
        self._lease: AsyncLease | None = None
        self._token_floor = 0

    async def take(self, ttl: float) -> Ownership:
        """Join the queue with a lease of `ttl` seconds, and wait until no older key blocks it.

        Raises WaitOver or ClientError.
        """
        grant = partial(self._context.grant, ttl, store=self._store, on_lost=self._lost)
        while True:
            if self._lease is not None and self._lease.lost:  # Its key can outlast an outage.
                await self.leave(self.wait.cleanup_s)
                self._lease = None
            # A retry keeps its lease, and so its position in the queue.
            lease = self._lease or await self.wait.retry(grant)
            with suppress(e.NotFound):
                if ownership := await self._wait_with(lease):
                    return ownership
            await self.leave(self.wait.cleanup_s)  # The key or the lease was lost: rejoin.
            self._lease = None
            self.wait.check()

    async def leave(self, wait_s: float | None = None) -> None:
        """Leave the queue, or release the lock. Idempotent, and a no-op in a forked child.

        During an outage, return after `wait_s` (None: the client's timeout).
        """
        if self.ownership is not None:
            await self.ownership.end(wait_s)
        elif self._lease is not None:
            await self._lease.end(wait_s)

    async def _wait_with(self, lease: AsyncLease) -> Ownership | None:
        """Join the queue under `lease` and wait. Return None if the key or the lease is lost."""
        raw = self._context.raw
        key, before = waiter_key(raw.key(self._queue.name), lease.id), raw.key(self._queue.before)
        since = await self.wait.send(lock_queue.join(key, self._value, lease.id))
        call = lock_queue.position(key, since, before=before, seats=self._queue.seats)
        while (found := await self.wait.send(call)).is_queued and not lease.lost:
            self._check_seats(found)
            self.wait.running()
            if len(found.ahead) < self._queue.seats:
                name = to_text(raw.inner(key))
                self.ownership = Ownership(
                    self._context,
                    lease,
                    name,
                    revision=since,
                    on_lost=self._on_lost,
                    token_floor=self._token_floor,
                )
                shared = self._context.shared
                shared.highest_token = max(shared.highest_token, since)
                if lease.lost:  # `_lost` may have run before there was an ownership to notify.
                    self.ownership = None
                return self.ownership
            self.was_blocked = True
            await self._wait_for(found)
            self.wait.check()
        return None

    def _check_seats(self, found: lock_queue.Position) -> None:
        """Report the keys without a lease that occupy seats."""
        inner = self._context.raw.inner
        keys = [to_text(inner(key)) for key, lease in found.oldest.items() if not lease]
        is_full = len(keys) >= self._queue.seats
        if is_full and self._is_optional:
            raise e.FailedPrecondition("keys without a lease occupy every seat")
        self.wait.blocked_by(keys[0] if is_full else None)
        if keys and not is_full and not self.was_blocked:
            LOGGER.warning("the key %r has no lease, and occupies a seat until deleted", keys[0])

    async def _wait_for(self, found: lock_queue.Position) -> None:
        """Wait until a key that blocks this waiter may have been deleted."""
        keys = {self._context.raw.inner(key) for key in (*found.ahead, *found.oldest)}
        watches = [
            self._context.client.watch(
                start=to_text(first),
                end=to_text(last + b"\0"),
                revision=found.revision + 1,
                only="delete",
                compacted="relist",
            )
            for first, last in _ranges(sorted(keys))
        ]
        await self.wait.event(*watches, wanted=lambda event: event.kv.raw_key in keys)

    def _store(self, lease: AsyncLease) -> None:
        self._lease, self._token_floor = lease, self._context.shared.highest_token

    async def _lost(self, lease: AsyncLease) -> None:
        if self.ownership is None:
            self.wait.wake()
        elif self.ownership.lease is lease:
            await self.ownership.lose()


def _ranges(keys: list[bytes]) -> list[tuple[bytes, bytes]]:
    """Return the first and last key of a few ranges that cover the sorted waiter keys `keys`.

    Waiters that are adjacent in the queue have adjacent keys if the same member granted their
    leases and they did not join at the same moment. One range per member therefore usually contains
    few other waiters.
    """
    if len(keys) <= FEW_KEYS_MAX:
        ranges: dict[bytes, bytes] = {}
        for key in keys:
            ranges[next((first for first in ranges if _is_close(first, key)), key)] = key
        return list(ranges.items())
    groups = [list(group) for _, group in groupby(keys, lambda key: key[:-SEQUENCE_DIGITS])]
    return [(each[0], each[-1]) for each in (groups if len(groups) <= RANGES_MAX else [keys])]


def _is_close(first: bytes, last: bytes) -> bool:
    if first[:-SEQUENCE_DIGITS] != last[:-SEQUENCE_DIGITS]:
        return False
    try:
        return int(last[-SEQUENCE_DIGITS:], 16) - int(first[-SEQUENCE_DIGITS:], 16) < CLOSE_IDS
    except ValueError:  # Any key under the lock's name counts as a waiter.
        return False


class Holder(Stateful):
    """The base class of `Lock` and `Election`: ownership state and fencing."""

    def __init__(
        self, context: RecipeContext[Any], queue: LockQueue, ttl: float, advice: str
    ) -> None:
        self._context = context
        self._queue = queue
        self._ttl = ttl
        self._ownership: Ownership | None = None
        self._unused = Unused(repr(self), advice)

    def _ownerships(self) -> list[Ownership]:
        """Return what the caller holds through this object, oldest first."""
        ownership = self._ownership
        return [] if ownership is None else [ownership]

    def _held(self) -> Ownership:
        if not (ownerships := self._ownerships()):
            raise RuntimeError(f"{self!r} is not held")
        return ownerships[-1]

    @property
    def lost(self) -> bool:
        """Whether this object can no longer rely on holding the lock or the leadership.

        True before acquisition, after release, once the lease may have expired, shortly after
        another client deletes the key, and in a forked child. The lease's deadline is compared with
        the clock on each access, so the value is correct even immediately after the process was
        paused. Ownership can still end right after you check it, so use `guard` or `token` to
        protect writes.
        """
        ownerships = self._ownerships()
        return not ownerships or any(each.lost for each in ownerships)

    @property
    def token(self) -> int:
        """A fencing token: a number that increases with each new holder.

        Pass it to other services, so that they can reject requests with a lower token than the
        highest they have seen.

        Raises:
            RuntimeError: The lock or the leadership was not acquired, or was released.
            FailedPrecondition: The token is not above one that this client had earlier, as after a
                restore without a revision bump.
        """
        return self._held().fencing_token()

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds only while this object is the holder.

        The server evaluates the condition, so it does not depend on any clock.

        Raises:
            RuntimeError: The lock or the leadership was not acquired, or was released.

        Example:
            ```python
            async with client.lock("account") as lock:
                await client.transaction(when=[lock.guard], then=[petcd.Put("balance", "7")])
            ```
        """
        return self._held().guard

    def __repr__(self) -> str:
        return f"{type(self).__name__}({to_text(to_bytes(self._queue.name))!r})"
