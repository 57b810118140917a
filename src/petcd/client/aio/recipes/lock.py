"""Distributed mutexes, read-write locks and semaphores, built on `lock_queue`.

Go's `concurrency.Mutex`, etcd's lock service and `etcdctl lock` use the same key layout, so a lock
held through any of them also blocks a `Lock` of the same name, and vice versa.

`petcd.client.blocking.recipes.lock` is generated from this file.
"""

from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from functools import partial
from itertools import takewhile
from types import TracebackType
from typing import Any, Self, overload

from petcd.client.aio.items import call_back, check_callback, guard_block, guarded_exit
from petcd.client.aio.recipes.context import RecipeContext, whole_number
from petcd.client.aio.recipes.lock_queue import Holder, LockQueue, Waiter
from petcd.client.aio.recipes.ownership import Ownership
from petcd.client.aio.recipes.waiting import GRACE_S, Wait, WaitOver
from petcd.client.durations import Duration
from petcd.client.identity import parse_identity
from petcd.client.reports import LockHolder
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Get
lazy from petcd.client.aio.lifecycle import Status

FOREVER = -1
"""The timeout with which `threading.Lock` waits forever."""


class _Acquisition:
    """One `acquire` call or `with` statement, until it is released or gives up."""

    def __init__(self, context: RecipeContext[Any], waiter: Waiter, *, is_block: bool) -> None:
        self.waiter = waiter
        self.is_block = is_block
        self.caller = context.io.caller()
        self.home = context.io.home()
        self.admitted = context.io.event()


class Lock(Holder):
    """A distributed lock, returned by `client.lock`, `read_lock`, `write_lock` and `semaphore`.

    Used as a context manager, the lock is acquired on entry and released on exit. Threads or tasks
    may share the object: they exclude each other as separate clients do, so each takes its own seat
    of a semaphore. `lost`, `token` and `guard` then describe the caller's seat. For a caller
    without a seat among several holders, `lost` is true if any seat was lost, and `token` and
    `guard` raise `RuntimeError`. A forked child does not hold its parent's lock, and never
    releases it.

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
        timeout: Duration | None = None,
    ) -> None:
        check_callback("on_lost", on_lost)
        super().__init__(context, queue, ttl, "use it in a `with` statement, or call acquire()")
        self._on_lost = on_lost
        self._is_reentrant = reentrant
        self._timeout = _timeout_s(timeout)
        self._local_queue: list[_Acquisition] = []
        """This object's holders and waiters, in order of arrival. Only as many as can hold the lock
        together join the cluster's queue, so the others cost no lease and no watch."""
        self._acquired: list[_Acquisition] = []
        """The acquisitions that have not been released, oldest first. A reentrant acquisition joins
        neither queue. Threads share both lists, and use only atomic operations on them."""

    def _status(self) -> Status:
        statuses = [each.status() for each in self._ownerships()] or [
            each.waiter.wait.status()
            for each in self._local_queue[:1]
            if not each.waiter.owner.is_inherited
        ]
        if statuses:
            return max(statuses, key=lambda status: status[1] is not None)
        return "starting" if self._unused.error else "closed", None

    @overload
    async def acquire(self, blocking: bool = ..., timeout: Duration | None = ...) -> bool: ...

    @overload
    async def acquire(self, timeout: Duration | None = ..., *, blocking: bool = ...) -> bool: ...

    async def acquire(
        self, *args: Duration | None, blocking: bool = True, timeout: Duration | None = None
    ) -> bool:
        """Wait until the lock is acquired. Transient errors are retried until `timeout` expires.

        Args:
            *args: `blocking` and then `timeout`, as for `threading.Lock`. A single argument that is
                not `True` or `False` is the timeout.
            blocking: `False` tries once, like `timeout=0`.
            timeout: Seconds to wait. 0 tries once. `None` and -1 wait forever.

        Returns:
            `True` if the lock was acquired, `False` if the timeout expired first.

        Raises:
            ClientError: A request failed permanently, or the call tried only once and the cluster
                was unavailable for the client's timeout.
            ValueError: `blocking=False` was combined with a timeout.
        """
        if len(args) + (timeout is not None) > 2:
            raise TypeError("acquire() takes at most two arguments: blocking and timeout")
        if len(args) == 1 and timeout is None and not isinstance(args[0], bool):
            timeout = args[0]
        elif args:
            blocking, timeout = blocking and bool(args[0]), args[1] if args[1:] else timeout
        timeout = _timeout_s(timeout)
        if not blocking and timeout not in (None, 0, FOREVER):
            raise ValueError(f"timeout={timeout}: a call with blocking=False does not wait")
        return await self._acquire(self._acquisition(timeout if blocking else 0, is_block=False))

    def _acquisition(self, timeout: float | None, *, is_block: bool) -> _Acquisition:
        self._unused.dismiss()
        wait = Wait(self._context, None if timeout == FOREVER else timeout, repr(self))
        identity = self._context.io.identity()
        waiter = Waiter(self._context, self._queue, wait, value=identity, on_lost=self._notify)
        return _Acquisition(self._context, waiter, is_block=is_block)

    async def _acquire(self, acquisition: _Acquisition) -> bool:
        try:
            try:
                await self._take(acquisition)
            except WaitOver:
                await self._leave(acquisition, acquisition.waiter.wait.cleanup_s)
                return False
            return True
        except BaseException:
            await self._leave(acquisition, GRACE_S)
            raise

    async def _take(self, new: _Acquisition) -> None:
        holders = [(each.home, each.caller) for each in self._acquired[-1:]]
        if not (self._is_reentrant and (new.home, new.caller) in holders):
            # The threads and tasks of a parent process or an earlier event loop will never leave.
            while (first := self._local_queue[:1]) and first[0].home != new.home:
                _remove(self._local_queue, first[0])
            self._local_queue.append(new)
            self._admit()
            if not await new.admitted.wait(self._context.finite(new.waiter.wait.until)):
                raise WaitOver
            ownership = await new.waiter.wait.persist(partial(new.waiter.take, self._ttl))
            ownership.watch()
        self._acquired.append(new)

    def _admit(self) -> None:
        for each in self._local_queue[: self._queue.holders_max]:
            each.admitted.set()

    def _of_caller(self) -> list[_Acquisition]:
        """Return the acquisitions of the calling thread or task, oldest first."""
        io = self._context.io
        here = (io.home(), io.caller()) if io.can_spawn() else None
        return [each for each in self._acquired[:] if (each.home, each.caller) == here]

    def _ownerships(self) -> list[Ownership]:
        if self._queue.holders_max == 1:
            return _ownerships_of(self._acquired[:])[-1:]
        return _ownerships_of(self._of_caller() or self._acquired[:])

    def _held(self) -> Ownership:
        if len(self._ownerships()) > 1 and not self._of_caller():
            raise RuntimeError(
                f"{self!r} has several holders; read `token` or `guard` in the thread or task that "
                "acquired it"
            )
        return super()._held()

    async def release(self, n: int = 1) -> None:
        """Release the lock. Releasing a lock that was lost is not an error.

        Any thread or task may release the lock. If the cluster is unreachable, the call returns
        after the client's timeout, and the lock is released when its lease expires at the latest.

        Args:
            n: Number of acquisitions to release, as for `threading.Semaphore`.

        Raises:
            RuntimeError: The lock was not acquired `n` times, or was already released.
            ValueError: `n` is less than 1.
            InvalidArgument: `n` is not a whole number.
        """
        if n < 1:
            raise ValueError(f"n={n}: must be at least 1")
        n = whole_number("n", n)
        while n:
            acquisition = self._next_to_release(n)
            try:
                if _remove(self._acquired, acquisition):  # Otherwise another thread was faster.
                    await self._leave(acquisition)
                    n -= 1
            except BaseException:
                self._context.io.finish_later(partial(self._leave, acquisition))
                raise

    def _next_to_release(self, count: int) -> _Acquisition:
        """Prefer the caller's own seat, and then a seat that no `with` statement will release."""
        acquired = self._acquired[:]
        if len(acquired) < count:
            raise RuntimeError(f"{self!r} is not held" + (f" {count} times" if acquired else ""))
        if self._queue.holders_max == 1:
            return acquired[-1]
        own = self._of_caller()
        return own[-1] if own else min(acquired, key=lambda each: each.is_block)

    async def _leave(self, acquisition: _Acquisition, wait_s: float | None = None) -> None:
        """Undo as much of one acquisition as has happened. Idempotent."""
        _remove(self._acquired, acquisition)
        try:
            await acquisition.waiter.leave(wait_s)
        finally:
            _remove(self._local_queue, acquisition)
            if not acquisition.waiter.owner.is_inherited:
                self._admit()

    async def locked(self) -> bool:
        """Check whether the lock is taken, by this object or by any other client.

        A semaphore counts as taken if it has no free seat, and a read lock if a writer holds or
        waits for the lock. To check whether this object is the holder, use `lost`.

        Returns:
            `True` if another client's `acquire` would have to wait.

        Raises:
            ClientError: The lock could not be read within the client's timeout.
        """
        self._unused.dismiss()
        call = kv.page(self._context.raw, Get(prefix=self._queue.before + b"/", count_only=True))
        return (await self._context.send(call)).count >= self._queue.seats

    async def holders(self) -> list[LockHolder]:
        """Look up the host and process of each client that holds the lock.

        Returns:
            The holders, oldest first. Both sides of a read-write lock return its writer or all its
            readers.

        Raises:
            ClientError: The lock could not be read within the client's timeout.
        """
        self._unused.dismiss()
        name, before, seats = self._queue
        is_read_write = name != before
        root = name.rpartition(b"/")[0] if is_read_write else name
        get = Get(prefix=root + b"/", sort="create_revision", limit=0 if is_read_write else seats)
        pairs = list(await self._context.send(kv.page(self._context.raw, get)))
        if is_read_write:
            readers = takewhile(lambda pair: not pair.raw_key.startswith(root + b"/write/"), pairs)
            pairs = list(readers) or pairs[:1]
        return [_holder(pair) for pair in pairs]

    async def _notify(self) -> None:
        if self._on_lost is not None:
            await call_back(self._on_lost, self)

    async def __aenter__(self) -> Self:
        acquisition = self._acquisition(self._timeout, is_block=True)
        guard_block(self, self._context.io, partial(self._leave, acquisition))
        if not await self._acquire(acquisition):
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


def _holder(pair: KeyValue[bytes]) -> LockHolder:
    host, pid = parse_identity(pair.raw_value)
    return LockHolder(
        host=host, pid=pid, key=pair.key, lease=pair.lease, token=pair.create_revision
    )


def _timeout_s(timeout: Duration | None) -> float | None:
    """Convert a timeout. A negative `timedelta` has expired, and never means `FOREVER`."""
    return max(timeout.total_seconds(), 0) if isinstance(timeout, timedelta) else timeout


def _ownerships_of(acquisitions: list[_Acquisition]) -> list[Ownership]:
    return [each.waiter.ownership for each in acquisitions if each.waiter.ownership is not None]


def _remove(acquisitions: list[_Acquisition], acquisition: _Acquisition) -> bool:
    """Remove `acquisition` atomically. Return whether it was in the list."""
    with suppress(ValueError):
        acquisitions.remove(acquisition)
        return True
    return False
