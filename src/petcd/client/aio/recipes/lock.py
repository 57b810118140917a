"""A lock for programs on any machines.

```
async with client.lock("reports", ttl=10) as lock:     # waits until nobody else has it
    lock.token, lock.lost, lock.guard
lock = client.lock("reports", on_lost=stop_working)
if await lock.acquire(timeout=5): ...                  # False when others have it for so long
await lock.release()
```

The line is that of Go's `concurrency.Mutex`, of etcd's lock service and of `etcdctl lock`
(`turns`), so they all exclude each other.

A program that is paused or cut off for longer than `ttl` loses the lock. What it still does then is
refused where it is guarded: by `guard` inside of etcd, by `token` elsewhere.

`petcd.client.blocking.recipes.lock` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Any, Self

from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.lock_queue import Holder, LockQueue, Waiter


class Lock(Holder):
    """See `Client.lock`. One object is one holder: threads and tasks that share it exclude each
    other, too."""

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
        """Held by one of those who share the object."""
        self._owner: object = None
        self._depth = 0

    async def acquire(self, timeout: float | None = None) -> bool:
        """Wait for the lock; False when others have it for `timeout` seconds, 0 to try only.

        An outage of the cluster is waited out like others. Raises ClientError for anything else.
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
        """Give it back; it is no error when it was lost. When no member can be reached it is free
        after `ttl`. Raises RuntimeError when it is not held."""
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
            raise TimeoutError(f"{self!r}: others have had it for {self._timeout} s")
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.release()
