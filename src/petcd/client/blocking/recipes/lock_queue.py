# Generated from petcd/client/aio/recipes/lock_queue.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A place in a line: what locks and elections are made of.

    NAME/<lease in hex>     the oldest key below NAME/ has the turn; the others watch the one before

So nothing else may have keys there: who waits would take them for places.

Go's `concurrency` package, the services of etcd and `etcdctl lock` queue up by the same keys.

Each place has a lease of its own, which is revoked with it. So a request that was thought lost and
arrives late finds no lease, and cannot take the place again. A place that was lost while its owner
waited is taken anew, at the end. `token` is the revision of the place: it grows from holder to
holder, and `guard` is true in a transaction exactly as long as the place is there.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.watches import Watch
from petcd.client.codecs import to_bytes, to_text
from petcd.client.requests import lock_queue
from petcd.client.transactions import Comparison, Key
from petcd.wire.queue_requests import place_of

TTL_S = 10
"""So long the line stands still when a holder dies, unless it says something else."""


class LockQueue(NamedTuple):
    """Where to queue up: below `name`, behind the keys below `before`, while there are `seats` of
    them."""

    name: bytes
    before: bytes
    seats: int = 1


class Ownership:
    """The turn of one holder."""

    def __init__(
        self, context: RecipeContext[Any], lease: Lease, key: bytes, revision: int
    ) -> None:
        self.lease = lease
        self.token = revision
        self.revision = revision
        """Since when the key has its value, as far as is known here."""
        self.key = to_text(context.raw.inner(key))
        self._context = context

    @property
    def guard(self) -> Comparison:
        """Holds as long as the turn does."""
        return Key(self.key).create_revision == self.token

    def end(self) -> None:
        """Let the next one have it."""
        self._context.revoke(self.lease)


class Waiter:
    """Waits for one turn in a line, with `value` at its key."""

    def __init__(
        self,
        context: RecipeContext[Any],
        queue: LockQueue,
        value: bytes,
        on_lost: Callable[[], object],
    ) -> None:
        self._context = context
        self._queue = queue
        self._value = value
        self._on_lost = on_lost
        self._watch: Watch[Any] | None = None
        self._is_acquired = False
        self._lost_lease: Lease | None = None
        """The lease that was lost last."""

    def take(self, ttl: int, until: float) -> Ownership | None:
        """The turn; None when others have it until then. Raises ClientError."""
        while True:
            ownership = None
            lease = self._context.lease(ttl, self._lost, self._request_deadline(until))
            try:
                ownership = self._wait_with_lease(lease, until)
            except e.NotFound:  # the lease is lost: queue up again
                pass
            finally:
                if ownership is None:
                    self._context.revoke(lease)
            if ownership is not None or self._context.io.now() >= until:
                return ownership

    def _request_deadline(self, until: float) -> float:
        """A timeout is for waiting for others; requests have the client's at least."""
        return max(until, self._context.deadline(None))

    def _wait_with_lease(self, lease: Lease, until: float) -> Ownership | None:
        """None when the lease is lost or time is up."""
        key = place_of(self._context.raw.key(self._queue.name), lease.id)
        before = self._context.raw.key(self._queue.before)
        since = self._context.send(
            lock_queue.join(key, self._value, lease.id), self._request_deadline(until)
        )
        while True:
            call = lock_queue.predecessors(key, since, before=before, seats=self._queue.seats)
            found = self._context.send(call, self._request_deadline(until))
            if found.is_queued and len(found.keys) < self._queue.seats:
                self._is_acquired = True  # first: of a loss from now on the holder hears
                if self._lost_lease is not lease and not lease.lost:
                    return Ownership(self._context, lease, key, since)
                self._is_acquired = False
                return None
            if not found.is_queued or lease.lost or self._context.io.now() >= until:
                return None
            self._wait_for(found, lease, until)

    def _wait_for(self, found: lock_queue.Predecessors, lease: Lease, until: float) -> None:
        """Until one of those before has gone, or may have."""
        is_one = self._queue.seats == 1
        self._watch = self._context.client.watch(
            self._context.raw.inner(found.keys[0]) if is_one else None,
            prefix=None if is_one else self._queue.before + b"/",
            revision=found.revision + 1,
            only="delete",
            compacted="relist",
        )
        if not lease.lost:  # whoever loses it from now on finds the watch
            self._context.next_event(self._watch, until)

    def _lost(self, lease: Lease) -> None:
        self._lost_lease = lease
        if self._is_acquired:
            self._on_lost()
        elif self._watch is not None:
            self._watch.cancel()


class Holder:
    """Something that is held by one program at a time, or by a few."""

    def __init__(self, context: RecipeContext[Any], queue: LockQueue, ttl: int) -> None:
        self._context = context
        self._queue = queue
        self._ttl = ttl
        self._ownership: Ownership | None = None

    def _held(self) -> Ownership:
        if self._ownership is None:
            raise RuntimeError(f"{self!r} is not held")
        return self._ownership

    @property
    def lost(self) -> bool:
        """Whether others may have it: it was not taken, was given back, or its lease is over. Right
        also in a process that was paused, but what it begins then may come too late: see `guard`.
        """
        return self._ownership is None or self._ownership.lease.lost

    @property
    def token(self) -> int:
        """A number that grows from holder to holder. A service that remembers the highest one can
        refuse those who have lost it without noticing. Raises RuntimeError when it is not held."""
        return self._held().token

    @property
    def guard(self) -> Comparison:
        """A condition for transactions that holds as long as this does, whatever clocks say.

        ```
        client.transaction(when=[lock.guard], then=[petcd.Put("balance", "7")])
        ```

        Raises RuntimeError when it is not held.
        """
        return self._held().guard

    def __repr__(self) -> str:
        return f"{type(self).__name__}({to_text(to_bytes(self._queue.name))!r})"
