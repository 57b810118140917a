# Generated from petcd/client/aio/recipes/ownership.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A key that a client owns through a lease: a lock, a leadership or a service registration."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.items import call_back
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.waiting import Wait, WaitOver
from petcd.client.logger import LOGGER
from petcd.client.requests import kv
from petcd.client.transactions import Comparison, Get, Key

WATCH_DELAY_S = 0.2
"""How long a lock is held before its key is watched. Most locks are released sooner, and never pay
for a watch. The watch starts at the key's revision, so the delay hides no deletion."""


class Ownership:
    """A key and its lease, from the moment the key was written at `revision`.

    `on_lost` is called at most once, if the lease is lost or another client deletes the key.
    """

    def __init__(
        self,
        context: RecipeContext[Any],
        lease: Lease,
        key: str,
        *,
        revision: int,
        on_lost: Callable[[], object],
    ) -> None:
        self.lease = lease
        self.key = key
        self.token = revision
        self.revision = revision
        """The key's last known modification revision."""
        self.over = context.io.event()
        """Set when the ownership is lost or ended, or the client is closed."""
        self._context = context
        self._on_lost = [on_lost]
        """Emptied by the first task or thread that ends the ownership. `pop` is atomic."""
        self._watching = Wait(context)

    @property
    def lost(self) -> bool:
        """Whether the key was deleted or released, or its lease may have expired."""
        return not self._on_lost or self.lease.lost

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds as long as the key exists."""
        return Key(self.key).create_revision == self.token

    def watch(self, delay_s: float = WATCH_DELAY_S) -> None:
        """Watch the key in the background, starting after `delay_s`."""
        self._context.io.spawn(partial(self._watch, delay_s))

    def _watch(self, delay_s: float) -> None:
        try:
            self._watching.pause(delay_s)
            self._wait_for_deletion()
        except WaitOver:
            return
        except e.ClientClosed:
            self.over.set()
        except e.ClientError as error:
            LOGGER.warning("cannot watch %r, so its deletion is not noticed: %s", self.key, error)
        else:
            if not self.lost:
                LOGGER.warning("lost %r: the key was deleted", self.key)
            self.lose()

    def _wait_for_deletion(self) -> None:
        revision = self.token
        while True:
            self._watching.check()
            watch = self._context.deletions(self.key, after=revision)
            event = self._watching.event(watch)
            if event is not None and event.kind == "delete":
                return
            page = self._watching.send(kv.page(self._context.raw, Get(self.key)))
            if not page or page[0].create_revision > self.token:
                return
            revision = page.revision

    def lose(self) -> None:
        """Give up the lease and call `on_lost`, unless the ownership has already ended."""
        try:
            on_lost = self._on_lost.pop()
        except IndexError:
            return
        self._stop()
        if not self.lease.lost:
            self.lease.abandon()
        call_back(on_lost)

    def end(self, wait_s: float | None = None) -> None:
        """Revoke the lease, which deletes the key. Idempotent, and a no-op in a forked child.

        During an outage, return after `wait_s` (None: the client's timeout).
        """
        if self.lease.is_inherited:
            return
        try:
            self._on_lost.clear()
            self._stop()
        finally:
            self.lease.end(wait_s)

    def _stop(self) -> None:
        self._watching.end()
        self.over.set()
