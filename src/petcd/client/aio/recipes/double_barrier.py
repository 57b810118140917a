"""A double barrier: participants enter together and leave together.

    NAME/waiters/<lease in hex>   one key per participant, ordered by create revision
    NAME/ready                    written by the last participant to enter

The first participant to enter keeps its waiter key until all other waiter keys are gone, and the
other participants wait for that key to be deleted before they leave. The first participant also
deletes the `ready` key when it leaves, so that the barrier can be reused.

etcd's Go `recipe.DoubleBarrier` uses the same key layout, so Go clients can take part. Each waiter
key has a lease, so the others stop waiting for a participant that dies.

`petcd.client.blocking.recipes.double_barrier` is generated from this file.
"""

from __future__ import annotations

from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.context import RecipeContext, check_limits
from petcd.client.aio.watches import Watch
from petcd.client.requests import kv, lock_queue, txn
from petcd.client.results import TransactionResult
from petcd.client.transactions import Delete, Get, Key, Put, Txn


class DoubleBarrier:
    """One participant in a double barrier, returned by `client.double_barrier`.

    Used as a context manager, it calls `enter` on entry and `leave` on exit.
    """

    def __init__(self, context: RecipeContext[Any], name: str, *, count: int, ttl: int) -> None:
        check_limits(count=count)
        self._context = context
        self._name = name
        self._count = count
        self._ttl = ttl
        self._lease: AsyncLease | None = None
        self._ready_at = 0
        """The revision at which the key `NAME/ready` was written to let the participants enter. 0
        while this participant has not entered the barrier."""
        self._watch: Watch[Any] | None = None

    async def enter(self, timeout: float | None = None) -> bool:
        """Join the barrier and wait until all participants have joined.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if all have joined. `False` if the timeout expired; this participant has then
            withdrawn.

        Raises:
            ResourceExhausted: The barrier is already full.
            RuntimeError: This participant has already entered.
        """
        if self._ready_at:
            raise RuntimeError(f"{self!r} has already been entered")
        until = self._context.until(timeout)
        while True:
            lease = await self._context.lease(self._ttl, self._lost, self._request_deadline(until))
            try:
                self._ready_at = await self._wait_with(lease, until)
            except e.NotFound:  # The lease was lost: join again with a new one.
                pass
            finally:
                if not self._ready_at:
                    await self._context.revoke(lease)
            if self._ready_at:
                self._lease = lease
                return True
            if self._context.io.now() >= until:
                return False

    async def _wait_with(self, lease: AsyncLease, until: float) -> int:
        """Create the waiter key under `lease`, and wait until all participants have entered.

        Return the revision at which `NAME/ready` was written, or 0 if the lease is lost or the
        deadline passes first.
        """
        key, ready = self._waiter_key(lease), f"{self._name}/ready"
        since = await self._context.send(
            lock_queue.join(self._context.raw.key(key), b"", lease.id),
            self._request_deadline(until),
        )
        while True:
            call = kv.page(self._context.raw, Get(prefix=f"{self._name}/"))
            page = await self._context.send(call, self._request_deadline(until))
            known = {pair.key: pair for pair in page}
            if key not in known:
                return 0
            waiters = [pair for pair in page if pair.key.startswith(f"{self._name}/waiters/")]
            before = sum(pair.create_revision < since for pair in waiters)
            if before >= self._count:
                raise e.ResourceExhausted(f"{self!r} is full: {self._count} others have entered")
            if ready in known and known[ready].revision > since:
                return known[ready].revision
            if before == self._count - 1:
                written = await self._write(key, Put(ready, b""), until)
                if written.succeeded:
                    return written.revision
                continue
            if lease.lost or self._context.io.now() >= until:
                return 0
            self._watch = self._context.client.watch(
                ready, revision=page.revision + 1, only="put", compacted="relist"
            )
            if not lease.lost:  # If the lease is lost after this check, `_lost` cancels the watch.
                event = await self._context.next_event(self._watch, until)
                if event is not None and event.kind == "put" and event.revision > since:
                    return event.revision  # Do not reread `ready`: it may be deleted by now.

    async def leave(self, timeout: float | None = None) -> bool:
        """Mark this participant as finished and wait until all participants have finished.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if all have finished, `False` if the timeout expired; call `leave` again to keep
            waiting. After a timeout, the others do not wait for this participant, unless it was
            the first to enter: they then stay blocked until it calls `leave` again or `give_up`.
        """
        until = self._context.until(timeout)
        while self._ready_at:
            call = kv.page(self._context.raw, Get(prefix=f"{self._name}/waiters/"))
            page = await self._context.send(call, self._request_deadline(until))
            inside = [pair for pair in page if pair.create_revision < self._ready_at]
            inside.sort(key=lambda pair: pair.create_revision)
            mine = self._waiter_key(self._lease) if self._lease is not None else ""
            if [pair.key for pair in inside] == [mine]:
                await self._write(mine, Delete(f"{self._name}/ready"), until)
            if not inside or inside[-1].key == mine == inside[0].key:
                await self.give_up()
                return True
            is_first = inside[0].key == mine
            if not is_first:
                await self._end()
            if self._context.io.now() >= until:
                return False
            other = inside[-1 if is_first else 0]
            watch = self._context.client.watch(
                other.key, revision=page.revision + 1, only="delete", compacted="relist"
            )
            await self._context.next_event(watch, until)
        return True

    async def give_up(self) -> None:
        """Leave the barrier immediately. The other participants stop waiting for this one."""
        self._ready_at = 0
        await self._end()

    async def _end(self) -> None:
        lease, self._lease = self._lease, None
        if lease is not None:
            await self._context.revoke(lease)

    async def _write(
        self, waiter_key: str, wanted: Put | Delete, until: float
    ) -> TransactionResult[bytes]:
        """Run the put or delete `wanted`, but only if this participant's key `waiter_key` still
        exists.

        If the request is delayed and arrives after this participant has left, it therefore cannot
        affect the next group that uses the barrier.
        """
        once = Txn([Key(waiter_key).version > 0], [wanted])
        return await self._context.send(
            txn.transaction(self._context.raw, once), self._request_deadline(until)
        )

    def _waiter_key(self, lease: AsyncLease) -> str:
        return f"{self._name}/waiters/{lease.id:x}"

    def _request_deadline(self, until: float) -> float:
        """Return the deadline for a request: the later of `until` and one client timeout from now.

        `until` limits only the wait for other participants, not the requests.
        """
        return max(until, self._context.deadline(None))

    def _lost(self, lease: AsyncLease) -> None:
        if self._watch is not None:
            self._watch.cancel()

    async def __aenter__(self) -> Self:
        await self.enter()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            if error is None:
                await self.leave()
        # Withdraw even after an exception or cancellation. Otherwise the other participants would
        # wait for this one forever.
        finally:
            await self.give_up()

    def __repr__(self) -> str:
        return f"DoubleBarrier({self._name!r}, {self._count})"
