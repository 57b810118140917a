"""An in-memory copy of the keys with a prefix, kept up to date by a watch.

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
    """A read-only mapping of the keys with a prefix, returned by `client.cache`.

    Entering the cache as a context manager loads all keys and starts a watch. Reads make no
    request. Changes arrive in order, typically a few milliseconds after they are made. While the
    cluster is unreachable, and after the block exits, the cache keeps its last contents.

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
        self._pairs: dict[str, KeyValue[V]] = {}
        self._relisted: dict[str, KeyValue[V]] | None = None
        """The new contents of the cache while the watch lists all keys again after a compaction.

        They replace `_pairs` once the list is complete. None when no such listing is in progress.
        """
        self._relisted_at = 0
        self._error: e.ClientError | None = None
        self._changed = context.io.event()
        self._watch: Watch[Event[V]] | None = None
        self._job: Job | None = None

    # -- reading -----------------------------------------------------------------------------------

    def pairs(self) -> list[KeyValue[V]]:
        """Return all cached keys in key order, with their revisions and leases."""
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
            self._known()
            if condition():
                return True
            if self._watch is None:
                raise e.ClientClosed("the cache is updated only inside its `with` block")
            if not await self._context.wait(changed, until):
                return False

    # -- watching ----------------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        while True:
            try:
                await self._read()
                break
            except e.Compacted:  # A compaction removed the revision being listed: start over.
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
        if self._watch is watch:  # The watch ended before the cache's `with` block exited.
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
