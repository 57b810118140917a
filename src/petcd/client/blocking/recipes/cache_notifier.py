# Generated from petcd/client/aio/recipes/cache_notifier.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Calls a cache's `on_change` function in its own task or thread, so that the function can neither
delay the cache nor deadlock by waiting for it.
"""

from collections import deque
from collections.abc import Callable
from contextlib import suppress

from petcd.client import errors as e
from petcd.client.blocking.items import call_back, is_failure
from petcd.client.blocking.recipes.background import Background
from petcd.client.blocking.recipes.cache_contents import Contents
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.logger import LOGGER
from petcd.client.results import Event
lazy from petcd.client.blocking.lifecycle import Status

CALLS_MAX = 1000
"""The most calls that wait for a slow function. Further changes are merged into the last call,
which has at most one event for each key."""


class Notifier[V](Background):
    """Delivers the events of one revision in each call, in order and one call at a time.

    No lock is needed: each side changes a batch only after an atomic `pop` has given it the batch.
    """

    is_reader = True

    def __init__(
        self,
        context: RecipeContext[V],
        what: str,
        contents: Contents[V],
        on_change: Callable[[list[Event[V]]], object],
    ) -> None:
        super().__init__(context, f"on_change of {what}")
        self.skipped = 0
        self._contents = contents
        self._on_change = on_change
        self._batches: deque[dict[str, Event[V]]] = deque()
        self._added = context.io.event()
        self.running()

    def add(self, events: list[Event[V]]) -> None:
        """Schedule a call. Only one task or thread may call this method."""
        batch: dict[str, Event[V]] = {}
        if len(self._batches) >= CALLS_MAX:
            with suppress(IndexError):
                batch = self._batches.pop()
        count = len(batch) + len(events)
        for event in events:
            previous = batch.pop(event.key, event).previous
            if event.kind == "put" or previous is not None:
                batch[event.key] = Event(event.kind, event.kv, previous)
        self.skipped += count - len(batch)
        self._batches.append(batch)
        self._added.set()

    def status(self) -> Status:
        """Also report a function that is too slow, or does not return."""
        if len(self._batches) >= CALLS_MAX:
            lag = e.ResourceExhausted(f"at least {CALLS_MAX} revisions behind")
            return "recovering", lag.during(self.what)
        return super().status()

    def end(self) -> None:
        """Make no further call."""
        super().end()
        self._added.set()

    def step(self) -> None:
        """Make the next call, or wait for one."""
        self._added.clear()
        self.check()
        try:
            batch = self._batches.popleft()
        except IndexError:
            self._context.wait(self._added)
            return
        try:
            if batch:
                self._contents.unpin()  # The previous call may have iterated over the cache.
                call_back(self._on_change, list(batch.values()))
                self.running()
        except BaseException as error:
            if not is_failure(error):
                raise
            self.error = e.callback_failed(self.what, error)
            LOGGER.exception("%s failed", self.what)
