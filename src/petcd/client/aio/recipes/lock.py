"""Distributed mutexes, read-write locks and semaphores, built on `lock_queue`.

Go's `concurrency.Mutex`, etcd's lock service and `etcdctl lock` use the same key layout, so a lock
held through any of them also blocks a `Lock` of the same name, and vice versa.

`petcd.client.blocking.recipes.lock` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Any, Self

from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.lock_queue import Holder, LockQueue, Waiter


class Lock(Holder):
    """A distributed lock, returned by `client.lock`, `read_lock`, `write_lock` and `semaphore`.

    Used as a context manager, the lock is acquired on entry and released on exit. One object is one
    holder: threads or tasks that share the object also exclude each other.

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
        ttl: int,
        *,
        on_lost: Callable[[Lock], object] | None = None,
        reentrant: bool = False,
        timeout: float | None = None,
    ) -> None:
        super().__init__(context, queue, ttl)
        self._on_lost = on_lost
        self._is_reentrant = reentrant
        self._timeout = timeout
        self._local_lock = context.io.lock()
        """An in-process mutex. If several threads or tasks share this `Lock` object, the mutex lets
        only one of them hold the lock at a time."""
        self._owner: object = None
        self._depth = 0

    async def acquire(self, timeout: float | None = None) -> bool:
        """Wait until the lock is acquired.

        Transient errors are retried until `timeout` expires. However, each request is always
        retried for at least the client's request timeout, so the call can outlast a short
        `timeout`.

        Args:
            timeout: Seconds to wait for other holders. 0 tries once, and `None` waits forever.

        Returns:
            `True` if the lock was acquired, `False` if it was still held by others at the timeout.

        Raises:
            ClientError: A request failed permanently, or the cluster was unavailable for too long.
        """
        owner = self._context.io.caller()
        if self._is_reentrant and self._depth and self._owner == owner:
            self._depth += 1
            return True
        until = self._context.until(timeout)
        if not await self._local_lock.acquire(self._context.finite(until)):
            return False
        try:
            waiter = Waiter(self._context, self._queue, b"", self._notify)
            self._ownership = await waiter.take(self._ttl, until)
        finally:
            if self._ownership is None:
                self._local_lock.release()
        if self._ownership is not None:
            self._owner, self._depth = owner, 1
        return self._ownership is not None

    async def release(self) -> None:
        """Release the lock. Releasing a lock whose lease was lost is not an error.

        If the cluster is unreachable, the lock is released when its lease expires.

        Raises:
            RuntimeError: The lock was not acquired, or was already released.
        """
        ownership = self._held()
        self._depth -= 1
        if self._depth:
            return
        self._ownership = self._owner = None
        try:
            await ownership.end()
        finally:
            self._local_lock.release()

    def _notify(self) -> None:
        if self._on_lost is not None:
            self._on_lost(self)

    async def __aenter__(self) -> Self:
        if not await self.acquire(self._timeout):
            raise TimeoutError(f"{self!r}: not acquired within {self._timeout} s")
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.release()
