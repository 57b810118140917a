"""A copy of the keys with a prefix in the program's memory, kept fresh by a watch.

```
async with client.cache(prefix="config/") as config:      # entered when it holds all keys
    config["config/colour"], config.get("config/size", "1"), len(config), list(config)
    config.revision                                       # it is as the store was then
    await config.reached(put.revision)                    # wait until it has seen one
    await config.changed(config.changes, timeout=60)      # wait for the next change
```

Reading costs no call. Changes arrive in order, some milliseconds after they were made; while the
cluster cannot be reached the copy stays as it was, and behind the `with`. When the watch ends for
good, because the user may not read the keys any more or the client was closed, reading raises why.

`petcd.client.blocking.recipes.cache` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from types import TracebackType
from typing import Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.aio.io import Job
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.watches import Watch
from petcd.client.requests.scan import Scan
from petcd.client.results import Event, KeyValue
from petcd.client.transactions import Get

V = TypeVar("V")


class Cache(Mapping[str, V], Generic[V]):
    """See `Client.cache`."""

    def __init__(self, context: RecipeContext[V], prefix: str | bytes) -> None:
        self.revision = 0
        """All changes up to this one have been seen."""
        self.changes = 0
        """The number of changes that have been seen."""
        self._context = context
        self._prefix = prefix
        self._pairs: dict[str, KeyValue[V]] = {}
        self._relisted: dict[str, KeyValue[V]] | None = None
        """Keys that come again behind a compaction, until all are there."""
        self._relisted_at = 0
        self._error: e.ClientError | None = None
        self._changed = context.io.event()
        self._watch: Watch[Event[V]] | None = None
        self._job: Job | None = None

    # -- reading -----------------------------------------------------------------------------------

    def pairs(self) -> list[KeyValue[V]]:
        """All of it in order of the keys, with revisions and leases."""
        pairs = self._known().copy()
        return [pairs[key] for key in sorted(pairs)]

    def __getitem__(self, key: str) -> V:
        return self._known()[key].value

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(self._known().copy()))

    def __len__(self) -> int:
        return len(self._known())

    def __repr__(self) -> str:
        return f"Cache(prefix={self._prefix!r}, revision={self.revision})"

    def _known(self) -> dict[str, KeyValue[V]]:
        if self._error is not None:
            raise self._error
        return self._pairs

    async def reached(self, revision: int, timeout: float | None = None) -> bool:
        """Wait until changes up to a revision have been seen; False when time is up. One that
        touched none of these keys may take long to show."""
        return await self._wait(lambda: self.revision >= revision, timeout)

    async def changed(self, since: int, timeout: float | None = None) -> bool:
        """Wait until there are more `changes` than that; False when time is up."""
        return await self._wait(lambda: self.changes > since, timeout)

    async def _wait(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        until = self._context.until(timeout)
        while True:
            changed = self._changed  # first: nothing is missed that comes behind the question
            self._known()
            if condition():
                return True
            if self._watch is None:
                raise e.ClientClosed("this cache is followed inside of its `with` only")
            if not await self._context.wait(changed, until):
                return False

    # -- following ---------------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        while True:
            try:
                await self._read()
                break
            except e.Compacted:  # between two pages
                continue
        self._error = self._relisted = None
        watch = self._watch = self._context.client.watch(
            prefix=self._prefix, revision=self.revision + 1, compacted="relist"
        )
        self._job = self._context.io.spawn(lambda: self._follow(watch))
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        watch, self._watch = self._watch, None
        if watch is not None and self._job is not None:
            watch.cancel()
            await self._job.join()
            self._notify()

    async def _read(self) -> None:
        pairs: dict[str, KeyValue[V]] = {}
        scan = Scan(self._context.view, Get(prefix=self._prefix))
        revision = 0
        while scan.call is not None:
            page = await self._context.send(scan.call)
            revision = revision or page.revision
            pairs.update((kv.key, kv) for kv in page)
            scan.received(page)
        self._pairs, self.revision = pairs, revision

    async def _follow(self, watch: Watch[Event[V]]) -> None:
        failure: e.ClientError = e.ClientClosed()
        try:
            async for event in watch:
                self._take(event, watch.revision)
                self.revision = max(self.revision, watch.revision)
                self._notify()
        except e.ClientError as error:
            failure = error
        if self._watch is watch:  # nobody has left the `with`
            self._error = failure
            self.changes += 1
            self._notify()

    def _notify(self) -> None:
        changed, self._changed = self._changed, self._context.io.event()
        changed.set()

    def _take(self, event: Event[V], revision: int) -> None:
        if event.kind == "reset":
            self._relisted, self._relisted_at = {}, event.revision
        elif self._relisted is not None:
            self._relisted[event.key] = event.kv
        elif event.kind == "put":
            self._pairs[event.key] = event.kv
        else:
            self._pairs.pop(event.key, None)
        if self._relisted is not None and revision >= self._relisted_at:
            self._pairs, self._relisted = self._relisted, None
        self.changes += 1
