# Generated from petcd/client/aio/recipes/lock_queue.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""The waiter queue that locks, semaphores and elections are built on.

    NAME/<lease in hex>     one key per waiter

The waiter with the oldest key under `NAME/` holds the lock, and every other waiter watches the key
created just before its own. An unrelated key stored under `NAME/` would be mistaken for a waiter.
Go's `concurrency` package, etcd's lock and election services and `etcdctl lock` use the same key
layout.

Each waiter key has its own lease, and is deleted by revoking that lease. If a delayed request to
create the key arrives after the waiter has left, the request therefore fails for lack of the lease
and cannot recreate the key. A waiter that loses its key rejoins at the end of the queue. The key's
create revision is the fencing token, which increases from holder to holder. The transaction
condition `Holder.guard` is true exactly as long as the holder's key exists.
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
from petcd.wire.lock_queue import waiter_key
from petcd.wire.queue_position import Predecessors

TTL_S = 10
"""Default lease TTL: how long waiters stay blocked after a holder dies."""


class LockQueue(NamedTuple):
    """Describes the queue that a waiter joins, and which keys block the waiter.

    `name` and `before` are key prefixes. The waiter's key is created under the prefix `name`. The
    waiter is blocked as long as at least `seats` keys under the prefix `before` are older than its
    own key. `seats` is thus the number of holders allowed at a time.
    """

    name: bytes
    before: bytes
    seats: int = 1


class Ownership:
    """A held lock or leadership: the key of the waiter that has reached the front of the queue, and
    the lease of that key."""

    def __init__(
        self, context: RecipeContext[Any], lease: Lease, key: bytes, revision: int
    ) -> None:
        self.lease = lease
        self.token = revision
        self.revision = revision
        """The key's last known modification revision."""
        self.key = to_text(context.raw.inner(key))
        self._context = context

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds as long as the waiter key exists."""
        return Key(self.key).create_revision == self.token

    def end(self) -> None:
        """Revoke the lease, which deletes the key and unblocks the next waiter."""
        self._context.revoke(self.lease)


class Waiter:
    """One attempt to acquire a lock or win an election, by waiting to reach the front of its queue.
    `value` is stored as the value of this waiter's key."""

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
        """The last lease of this waiter that was reported lost, or None."""

    def take(self, ttl: int, until: float) -> Ownership | None:
        """Join the queue with a lease of `ttl` seconds, and wait until no older key blocks it.

        Return None if the deadline `until` passes first. Raises ClientError.
        """
        while True:
            ownership = None
            lease = self._context.lease(ttl, self._lost, self._request_deadline(until))
            try:
                ownership = self._wait_with_lease(lease, until)
            except e.NotFound:  # The lease was lost: rejoin with a new one.
                pass
            finally:
                if ownership is None:
                    self._context.revoke(lease)
            if ownership is not None or self._context.io.now() >= until:
                return ownership

    def _request_deadline(self, until: float) -> float:
        """Return the deadline for a request: the later of `until` and one client timeout from now.

        `until` limits only the wait for other holders, not the requests.
        """
        return max(until, self._context.deadline(None))

    def _wait_with_lease(self, lease: Lease, until: float) -> Ownership | None:
        """Join the queue under `lease` and wait. Return None on lease loss or timeout."""
        key = waiter_key(self._context.raw.key(self._queue.name), lease.id)
        before = self._context.raw.key(self._queue.before)
        since = self._context.send(
            lock_queue.join(key, self._value, lease.id), self._request_deadline(until)
        )
        while True:
            call = lock_queue.predecessors(key, since, before=before, seats=self._queue.seats)
            found = self._context.send(call, self._request_deadline(until))
            if found.is_queued and len(found.keys) < self._queue.seats:
                # Set the flag before checking the lease, so that `_lost` calls the holder's
                # `on_lost` callback if the lease is lost right after the check.
                self._is_acquired = True
                if self._lost_lease is not lease and not lease.lost:
                    return Ownership(self._context, lease, key, since)
                self._is_acquired = False
                return None
            if not found.is_queued or lease.lost or self._context.io.now() >= until:
                return None
            self._wait_for(found, lease, until)

    def _wait_for(self, found: Predecessors, lease: Lease, until: float) -> None:
        """Wait until a key that blocks this waiter is deleted.

        Also return if the deadline passes, the lease is lost, or a compaction may have hidden the
        deletion. The caller must therefore read the queue again.
        """
        is_one = self._queue.seats == 1
        self._watch = self._context.client.watch(
            self._context.raw.inner(found.keys[0]) if is_one else None,
            prefix=None if is_one else self._queue.before + b"/",
            revision=found.revision + 1,
            only="delete",
            compacted="relist",
        )
        if not lease.lost:  # If the lease is lost after this check, `_lost` cancels the watch.
            self._context.next_event(self._watch, until)

    def _lost(self, lease: Lease) -> None:
        self._lost_lease = lease
        if self._is_acquired:
            self._on_lost()
        elif self._watch is not None:
            self._watch.cancel()


class Holder:
    """The base class of `Lock` and `Election`: ownership state and fencing."""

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
        """Whether this object can no longer rely on holding the lock or the leadership.

        True before acquisition, after release, and once the lease may have expired. The lease's
        deadline is compared with the clock on each access, so the value is correct even immediately
        after the process was paused. Ownership can still end right after you check it, so use
        `guard` or `token` to protect writes.
        """
        return self._ownership is None or self._ownership.lease.lost

    @property
    def token(self) -> int:
        """A fencing token: a number that increases with each new holder.

        Pass it to other services, so that they can reject requests with a lower token than the
        highest they have seen.

        Raises:
            RuntimeError: The lock or the leadership was not acquired, or was released.
        """
        return self._held().token

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds only while this object is the holder.

        The server evaluates the condition, so it does not depend on any clock.

        Raises:
            RuntimeError: The lock or the leadership was not acquired, or was released.

        Example:
            ```python
            with client.lock("account") as lock:
                client.transaction(when=[lock.guard], then=[petcd.Put("balance", "7")])
            ```
        """
        return self._held().guard

    def __repr__(self) -> str:
        return f"{type(self).__name__}({to_text(to_bytes(self._queue.name))!r})"
