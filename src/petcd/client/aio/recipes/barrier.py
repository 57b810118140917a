"""A gate for programs on any machines: closed while its key is there.

```
barrier = client.barrier("migration")
await barrier.hold()                     # close it
await barrier.wait(timeout=60)           # elsewhere: wait until it is open; False when time is up
await barrier.release()                  # open it
```

The key is that of the `Barrier` of etcd's recipes in Go. Programs in Go can
hold and release it, but not reliably wait for it: they miss its end when anything was written after
it was closed. It stays closed when the program dies that closed it.

`petcd.client.blocking.recipes.barrier` is generated from this file.
"""

from __future__ import annotations

from typing import Any

from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.lock_queue import TTL_S
from petcd.client.aio.recipes.writer import Writer
from petcd.client.requests import kv
from petcd.client.transactions import Delete, Get, Key, Put, Txn


class Barrier:
    """See `Client.barrier`."""

    def __init__(self, context: RecipeContext[Any], name: str) -> None:
        self._context = context
        self._name = name

    async def hold(self) -> bool:
        """Close it; False when it was closed already. Raises OutcomeUnknown when no member could
        say in time whether it happened."""
        return await self._write(Txn([Key(self._name).version == 0], [Put(self._name, b"")]))

    async def release(self) -> None:
        """Open it: all who wait go on. Raises as `hold`."""
        await self._write(Txn([], [Delete(self._name)]))

    async def _write(self, wanted: Txn) -> bool:
        writer = Writer(self._context, self._name, TTL_S)
        try:
            return await writer.write(wanted, self._context.deadline(None)) is not None
        finally:
            await writer.close()

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until it is open; False when it is not for `timeout` seconds. Outages of the cluster
        are waited out."""
        until = self._context.until(timeout)
        while True:
            call = kv.page(self._context.raw, Get(start=self._name, end=self._name + "\0"))
            page = await self._context.send(call)
            if not page:
                return True
            if self._context.io.now() >= until:
                return False
            watch = self._context.client.watch(
                self._name, revision=page.revision + 1, only="delete", compacted="relist"
            )
            await self._context.next_event(watch, until)

    def __repr__(self) -> str:
        return f"Barrier({self._name!r})"
