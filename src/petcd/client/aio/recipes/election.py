"""Leader election, built on `lock_queue`.

Go's `concurrency.Election`, etcd's election service and `etcdctl elect` use the same key layout, so
their candidates can compete with this module's candidates in one election.

`petcd.client.blocking.recipes.election` is generated from this file.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from types import TracebackType
from typing import Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.lock_queue import Holder, LockQueue, Waiter
from petcd.client.requests import lock_queue, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Key, Put, Txn

V = TypeVar("V")


class Election(Holder, Generic[V]):
    """One candidate in, or observer of, a leader election. Returned by `client.election`.

    Used as a context manager, it resigns on exit. While this candidate is the leader, use `guard`
    or the fencing token `token` to protect its writes, and `lost` to detect lost leadership.
    """

    def __init__(
        self,
        context: RecipeContext[V],
        queue: LockQueue,
        ttl: int,
        *,
        on_lost: Callable[[Election[V]], object] | None = None,
    ) -> None:
        super().__init__(context, queue, ttl)
        self._on_lost = on_lost

    async def campaign(self, value: V | str | bytes, timeout: float | None = None) -> bool:
        """Wait until this candidate is elected leader. Transient errors are retried.

        Args:
            value: The value that observers see while this candidate leads, such as its address.
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if this candidate is the leader. `False` if the timeout expired; the candidate
            has then withdrawn.

        Raises:
            RuntimeError: This candidate is already the leader.
        """
        if not self.lost:
            raise RuntimeError(f"{self!r}: already the leader; use proclaim() to change the value")
        await self.resign()  # If an earlier leadership was lost, revoke its lease.
        waiter = Waiter(
            self._context, self._queue, self._context.view.codec.encode(value), self._notify
        )
        self._ownership = await waiter.take(self._ttl, self._context.until(timeout))
        return self._ownership is not None

    async def proclaim(self, value: V | str | bytes) -> bool:
        """Change the leader's value without a new election.

        Args:
            value: The new value for observers to see.

        Returns:
            `True` if the value was changed, `False` if this candidate has lost leadership.

        Raises:
            RuntimeError: This candidate was not elected, or has resigned.
        """
        ownership = self._held()
        data = self._context.view.codec.encode(value)
        put = Put(ownership.key, data, lease=ownership.lease)
        while True:
            # Write only if the key's revision is unchanged, so that a delayed request cannot
            # overwrite a newer value.
            change = Txn(
                [Key(ownership.key).revision == ownership.revision], [put], [Get(ownership.key)]
            )
            try:
                done = await self._context.send(txn.transaction(self._context.raw, change))
            except e.NotFound:  # The lease has expired.
                return False
            if done.succeeded:
                ownership.revision = done.revision
                return True
            current = done.responses[0]
            if current is None or current.create_revision != ownership.token:
                return False
            ownership.revision = current.revision
            # The key already has the new value: an earlier attempt succeeded, but its response was
            # lost.
            if current.raw_value == data:
                return True

    async def resign(self) -> None:
        """Give up leadership, if held, so that the next candidate is elected."""
        ownership, self._ownership = self._ownership, None
        if ownership is not None:
            await ownership.end()

    async def leader(self) -> KeyValue[V] | None:
        """Look up the current leader. During a cluster outage, the call retries indefinitely.

        Returns:
            The leader's key, whose `value` is what it campaigned with or last proclaimed, or `None`
            if there is no leader.
        """
        return (await self._first())[0]

    async def _first(self) -> tuple[KeyValue[V] | None, int]:
        name = self._context.raw.key(self._queue.name)
        return await self._context.send(lock_queue.leader(self._context.view, name))

    async def observe(self) -> AsyncIterator[KeyValue[V]]:
        """Yield the current leader and each change of leader, until the client is closed.

        If changes happen in quick succession, some may be skipped, but never the latest.

        Yields:
            The current leader's key, then the leader's key after each election or proclaimed value.

        Example:
            ```python
            async for leader in client.election("scheduler").observe():
                print(leader.value)
            ```
        """
        try:
            while True:
                leader, revision = await self._first()
                if leader is None:
                    await self._wait_for_candidate(revision)
                    continue
                yield leader
                async with self._context.client.watch(
                    leader.raw_key, revision=revision + 1, compacted="relist"
                ) as events:
                    async for event in events:
                        if event.kind != "put":
                            break
                        yield event.kv
        except e.ClientClosed:
            return

    async def _wait_for_candidate(self, revision: int) -> None:
        """Wait until a candidate joins after `revision`."""
        watch = self._context.client.watch(
            prefix=self._queue.name + b"/",
            revision=revision + 1,
            only="put",
            compacted="relist",
        )
        await self._context.next_event(watch)

    def _notify(self) -> None:
        if self._on_lost is not None:
            self._on_lost(self)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.resign()
