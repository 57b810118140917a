"""An in-memory copy of the keys with a prefix, kept up to date by a watch.

`petcd.client.blocking.recipes.cache` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView
from functools import partial
from types import TracebackType
from typing import Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.aio.background import Reader
from petcd.client.aio.items import guard_block, guarded_exit
from petcd.client.aio.recipes.cache_contents import Contents
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.waiting import Wait
from petcd.client.aio.watches import Watch
from petcd.client.requests.scan import Scan
from petcd.client.results import Event, KeyValue
from petcd.client.transactions import Get

V = TypeVar("V")


class _Items(ItemsView[str, V]):
    _mapping: Cache[V]

    def __iter__(self) -> Iterator[tuple[str, V]]:
        return ((pair.key, pair.value) for pair in self._mapping.pairs())


class _Values(ValuesView[V]):
    _mapping: Cache[V]

    def __iter__(self) -> Iterator[V]:
        return (pair.value for pair in self._mapping.pairs())

    def __contains__(self, value: object) -> bool:
        return value in list(self)


class Cache(Mapping[str, V], Generic[V]):
    """A read-only mapping of the keys with a prefix, returned by `client.cache`.

    Entering the cache as a context manager loads all keys and starts a watch. Reads make no
    request. Changes arrive in order, typically a few milliseconds after they are made. While the
    cluster is unreachable, and after the block exits, the cache keeps its last contents.

    Every read sees one revision, never a part of a transaction. This includes iterating,
    `items()`, `values()` and `dict(cache)`. Two separate lookups can see different revisions; to
    read several keys consistently, read them from `dict(cache)`. The cache is also kept up to date
    in a forked child.

    If the watch fails permanently, reading the cache raises the cause: for example,
    `PermissionDenied` if the user can no longer read the keys, or `ClientClosed`.

    Example:
        ```python
        async with client.cache(prefix="config/") as config:
            put = await client.put("config/color", "red")
            await config.reached(put.revision)
            print(config["config/color"], len(config))
        ```
    """

    def __init__(self, context: RecipeContext[V], prefix: str | bytes) -> None:
        self.revision = 0
        """The revision up to which all changes have been applied to the cache."""
        self.changes = 0
        """The number of events applied so far. Pass it to `changed` to wait for the next one."""
        self._context = context
        self._prefix = prefix
        self._contents: Contents[V] = Contents(context.io)
        self._error: e.ClientError | None = None
        self._changed = context.io.event()
        self._following: tuple[Wait, Reader] | None = None

    # -- reading -----------------------------------------------------------------------------------

    def pairs(self) -> list[KeyValue[V]]:
        """Return all cached keys in key order, with their revisions and leases."""
        return self._known().pairs()

    def items(self) -> ItemsView[str, V]:
        """Return a view of the keys and values. Each iteration over the view sees one revision."""
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """Return a view of the values. Each iteration over the view sees one revision."""
        return _Values(self)

    def __getitem__(self, key: str) -> V:
        pair = self._known().find(key)
        if pair is None:
            raise KeyError(key)
        return pair.value

    def __iter__(self) -> Iterator[str]:
        return self._known().keys()

    def __len__(self) -> int:
        return self._known().size

    def __repr__(self) -> str:
        return f"Cache(prefix={self._prefix!r}, revision={self.revision})"

    def _known(self) -> Contents[V]:
        if following := self._following:
            following[1].resume()
        if self._error is not None:
            raise self._error
        return self._contents

    async def reached(self, revision: int, timeout: float | None = None) -> bool:
        """Wait until the cache reflects a revision, for example to read your own write.

        If the revision changed no key under the cache's prefix, the watch receives no event for it.
        The call may then wait a long time, until the watch reports a later revision.

        Args:
            revision: The revision to wait for.
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the cache has reached the revision, `False` if the timeout expired first.

        Raises:
            ClientClosed: The client is closed, or the revision has not been reached and the cache
                is outside its `with` block, where it receives no updates.
        """
        return await self._wait(lambda: self.revision >= revision, timeout)

    async def changed(self, since: int, timeout: float | None = None) -> bool:
        """Wait for the cache to change.

        Args:
            since: An earlier value of `changes`. The call returns once `changes` exceeds it.
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the cache has changed, `False` if the timeout expired first.

        Raises:
            ClientClosed: The client is closed, or nothing has changed and the cache is outside its
                `with` block, where it receives no updates.
        """
        return await self._wait(lambda: self.changes > since, timeout)

    async def _wait(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        until = self._context.until(timeout)
        while True:
            # `_notify` replaces `_changed` on every change. Read the attribute before testing the
            # condition, so that a change between the test and the wait still ends the wait.
            changed = self._changed
            self._known().unpin()
            if condition():
                return True
            if self._following is None:
                raise e.ClientClosed("the cache is updated only inside its `with` block")
            if not await self._context.wait(changed, until):
                return False

    # -- watching ----------------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        guard_block(self, self._context.io, self._stop)
        while True:
            try:
                await self._read()
                break
            except e.Compacted:  # A compaction removed the revision being listed: start over.
                continue
        self._error, wait = None, Wait(self._context)
        try:
            self._following = wait, Reader(self._context.io, partial(self._follow, wait))
        except BaseException:
            wait.end()
            raise
        return self

    @guarded_exit
    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._stop()

    async def _stop(self) -> None:
        if following := self._following:
            wait, reader = following
            reader.stop()
            wait.end()
            self._following = None
            self._notify()
            await reader.join()

    async def _read(self) -> None:
        pairs: dict[str, KeyValue[V] | None] = {}
        scan = Scan(self._context.view, Get(prefix=self._prefix))
        revision = 0
        while scan.call is not None:
            page = await self._context.send(scan.call)
            revision = revision or page.revision
            pairs.update((kv.key, kv) for kv in page)
            scan.received(page)
        self._contents.replace(pairs)
        self._contents.unpin()
        self.revision = revision

    async def _follow(self, wait: Wait) -> None:
        """Keep the cache up to date. A forked child runs this method again from the start."""
        failure: e.ClientError = e.ClientClosed()
        watch = self._context.client.watch(
            prefix=self._prefix, revision=self.revision + 1, compacted="relist"
        )
        try:
            with wait.watching(watch):
                await self._apply(watch)
        except e.ClientError as error:
            failure = error
        if not wait.is_ended:  # The watch ended before the cache's `with` block exited.
            self._error = failure
            self.changes += 1
            self._notify()

    async def _apply(self, watch: Watch[Event[V]]) -> None:
        """Collect the events of each revision, and apply them together."""
        changes: dict[str, KeyValue[V] | None] = {}
        events = relisted_at = 0
        async for event in watch:
            events += 1
            if event.kind == "reset":  # After a compaction, the watch lists all keys again.
                changes, relisted_at = {}, event.revision
            else:
                changes[event.key] = event.kv if event.kind == "put" else None
            if watch.revision >= (relisted_at or event.revision):
                (self._contents.replace if relisted_at else self._contents.apply)(changes)
                self.changes += events
                self.revision = max(self.revision, watch.revision)
                changes, events, relisted_at = {}, 0, 0
                self._notify()

    def _notify(self) -> None:
        changed, self._changed = self._changed, self._context.io.event()
        changed.set()
