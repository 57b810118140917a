"""One leader among programs on any machines.

```
election = client.election("scheduler", ttl=10)
async with election:                                   # resigns behind it
    await election.campaign("10.0.0.7")                # waits until this program leads
    election.token, election.lost, election.guard
kv = await election.leader()                           # None when nobody leads
async for kv in election.observe(): ...                # each leader, and what it proclaims
```

Keys are those of Go's `concurrency.Election`, of etcd's election service and of `etcdctl elect`
(`turns`), so all of them stand for the same office.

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
    """See `Client.election`. One object is one candidate."""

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
        """Wait until this program leads, known by `value`; False when others do for `timeout`
        seconds. Raises RuntimeError when it leads already, and ClientError; an outage of the
        cluster is waited out."""
        if not self.lost:
            raise RuntimeError(f"{self!r}: this candidate leads already; `proclaim` a new value")
        await self.resign()  # what was lost
        waiter = Waiter(
            self._context, self._queue, self._context.view.codec.encode(value), self._notify
        )
        self._ownership = await waiter.take(self._ttl, self._context.until(timeout))
        return self._ownership is not None

    async def proclaim(self, value: V | str | bytes) -> bool:
        """Lead with another value; False when others may lead by now. Raises RuntimeError when this
        program did not."""
        ownership = self._held()
        data = self._context.view.codec.encode(value)
        put = Put(ownership.key, data, lease=ownership.lease)
        while True:
            # The revision is for requests that arrive late, behind newer ones.
            change = Txn(
                [Key(ownership.key).revision == ownership.revision], [put], [Get(ownership.key)]
            )
            try:
                done = await self._context.send(txn.transaction(self._context.raw, change))
            except e.NotFound:  # the lease
                return False
            if done.succeeded:
                ownership.revision = done.revision
                return True
            current = done.responses[0]
            if current is None or current.create_revision != ownership.token:
                return False
            ownership.revision = current.revision
            if current.raw_value == data:  # by a try whose answer was lost
                return True

    async def resign(self) -> None:
        """Let the next one lead. It is no error when this one does not (any more)."""
        ownership, self._ownership = self._ownership, None
        if ownership is not None:
            await ownership.end()

    async def leader(self) -> KeyValue[V] | None:
        """Who leads: `.value` is what it campaigned with."""
        return (await self._first())[0]

    async def _first(self) -> tuple[KeyValue[V] | None, int]:
        name = self._context.raw.key(self._queue.name)
        return await self._context.send(lock_queue.leader(self._context.view, name))

    async def observe(self) -> AsyncIterator[KeyValue[V]]:
        """The leader, then each new one or new value, until the client is closed. Of changes that
        follow each other quickly some may be left out, never the last."""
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
        """Wait until somebody stands."""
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
