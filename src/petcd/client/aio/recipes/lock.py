"""Distributed mutexes, read-write locks and semaphores, built on `lock_queue`.

Go's `concurrency.Mutex`, etcd's lock service and `etcdctl lock` use the same key layout, so a lock
held through any of them also blocks a `Lock` of the same name, and vice versa.

`petcd.client.blocking.recipes.lock` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import Any, Self

from petcd.client.aio.items import call_back, check_callback, guard_block, guarded_exit
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.lock_queue import Holder, LockQueue, Waiter
from petcd.client.aio.recipes.waiting import GRACE_S, Wait, WaitOver
from petcd.client.requests import kv
from petcd.client.transactions import Get


class Lock(Holder):
    """A distributed lock, returned by `client.lock`, `read_lock`, `write_lock` and `semaphore`.

    Used as a context manager, the lock is acquired on entry and released on exit. One object is one
    holder: threads or tasks that share the object also exclude each other. A forked child does not
    hold its parent's lock, and never releases it.

    A process that is paused or partitioned for longer than the TTL loses the lock, possibly without
    noticing in time. Protect writes to etcd with `guard`, and writes to other systems with the
    fencing token `token`.

    Example:
        ```python
        lock = client.lock("reports", ttl=10)
        if await lock.acquire(timeout=5):
            try:
                print(lock.token)
            finally:
                await lock.release()
        ```
    """

    def __init__(
        self,
        context: RecipeContext[Any],
        queue: LockQueue,
        ttl: float,
        *,
        on_lost: Callable[[Lock], object] | None = None,
        reentrant: bool = False,
        timeout: float | None = None,
    ) -> None:
        super().__init__(context, queue, ttl)
        check_callback("on_lost", on_lost)
        self._on_lost = on_lost
        self._is_reentrant = reentrant
        self._timeout = timeout
        self._local_lock = context.io.lock()
        """An in-process mutex. If several threads or tasks share this `Lock` object, the mutex lets
        only one of them hold the lock at a time."""
        self._caller: object = None
        self._entries: list[Waiter] = []
        """One waiter for each acquisition that has not been released, oldest first. The waiter of a
        reentrant acquisition never joins the queue."""

    async def acquire(self, timeout: float | None = None, *, blocking: bool = True) -> bool:
        """Wait until the lock is acquired. Transient errors are retried until `timeout` expires.

        Args:
            timeout: Seconds to wait. 0 tries once, and `None` waits forever.
            blocking: `False` tries once, like `timeout=0`.

        Returns:
            `True` if the lock was acquired, `False` if the timeout expired first.

        Raises:
            ClientError: A request failed permanently, or the call tried only once and the cluster
                was unavailable for the client's timeout.
            ValueError: `blocking=False` was combined with a timeout.
        """
        if not blocking and timeout:
            raise ValueError(f"timeout={timeout}: a call with blocking=False does not wait")
        return await self._acquire(self._waiter(timeout if blocking else 0))

    def _waiter(self, timeout: float | None) -> Waiter:
        wait = Wait(self._context, timeout)
        return Waiter(self._context, self._queue, wait, on_lost=self._notify)

    async def _acquire(self, waiter: Waiter) -> bool:
        try:
            try:
                await self._take(waiter)
            except WaitOver:
                await self._leave(waiter, waiter.wait.cleanup_s)
                return False
            return True
        except BaseException:
            await self._leave(waiter, GRACE_S)
            raise

    async def _take(self, waiter: Waiter) -> None:
        caller = self._context.io.caller()
        is_held = any(not each.owner.is_inherited for each in self._entries[-1:])
        if not (self._is_reentrant and is_held and self._caller == caller):
            if not await self._local_lock.acquire(self._context.finite(waiter.wait.until), waiter):
                raise WaitOver
            self._ownership = await waiter.take(self._ttl)
            self._ownership.watch()
            self._caller = caller
        self._entries.append(waiter)

    async def release(self) -> None:
        """Release the lock. Releasing a lock that was lost is not an error.

        If the cluster is unreachable, the call returns after the client's timeout, and the lock is
        released when its lease expires at the latest.

        Raises:
            RuntimeError: The lock was not acquired, or was already released.
        """
        if not self._entries:
            raise RuntimeError(f"{self!r} is not held")
        waiter = self._entries[-1]
        try:
            await self._leave(waiter)
        except BaseException:
            self._context.io.finish_later(partial(self._leave, waiter))
            raise

    async def _leave(self, waiter: Waiter, wait_s: float | None = None) -> None:
        """Undo as much of one acquisition as has happened. Idempotent."""
        if waiter in self._entries:
            self._entries.remove(waiter)
        if waiter.ownership is not None and self._ownership is waiter.ownership:
            self._ownership = None
        try:
            await waiter.leave(wait_s)
        finally:
            self._local_lock.release(waiter)

    async def locked(self) -> bool:
        """Check whether the lock is taken, by this object or by any other client.

        A semaphore counts as taken if it has no free seat, and a read lock if a writer holds or
        waits for the lock. To check whether this object is the holder, use `lost`.

        Returns:
            `True` if another client's `acquire` would have to wait.

        Raises:
            ClientError: The lock could not be read within the client's timeout.
        """
        call = kv.page(self._context.raw, Get(prefix=self._queue.before + b"/", count_only=True))
        return (await self._context.send(call)).count >= self._queue.seats

    async def _notify(self) -> None:
        if self._on_lost is not None:
            await call_back(self._on_lost, self)

    async def __aenter__(self) -> Self:
        waiter = self._waiter(self._timeout)
        guard_block(self, self._context.io, partial(self._leave, waiter))
        if not await self._acquire(waiter):
            raise TimeoutError(f"{self!r}: not acquired within {self._timeout} s")
        return self

    @guarded_exit
    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.release()
