# Generated from petcd/client/aio/recipes/barrier.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A distributed barrier, which blocks waiters while its key exists.

etcd's Go `recipe.Barrier` uses the same key. Go clients can hold and release the barrier, but
cannot reliably wait for it: they miss the release if any key in the store was written after the
barrier's key was created.
"""

from __future__ import annotations

from typing import Any

from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.lock_queue import TTL_S
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.requests import kv
from petcd.client.transactions import Delete, Get, Key, Put, Txn


class Barrier:
    """A distributed barrier, returned by `client.barrier`.

    The barrier has no lease: it stays held even if the process that held it dies.
    """

    def __init__(self, context: RecipeContext[Any], name: str) -> None:
        self._context = context
        self._name = name

    def hold(self) -> bool:
        """Hold the barrier by creating its key, so that `wait` blocks in all clients.

        Returns:
            `True` if this call created the key, `False` if the barrier was already held.

        Raises:
            OutcomeUnknown: The write could not be confirmed within the client's timeout.
        """
        return self._write(Txn([Key(self._name).version == 0], [Put(self._name, b"")]))

    def release(self) -> None:
        """Release the barrier and unblock all waiters.

        Raises:
            OutcomeUnknown: The write could not be confirmed within the client's timeout.
        """
        self._write(Txn([], [Delete(self._name)]))

    def _write(self, wanted: Txn) -> bool:
        writer = Writer(self._context, self._name, TTL_S)
        try:
            return writer.write(wanted, self._context.deadline(None)) is not None
        finally:
            writer.close()

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the barrier is not held.

        During a cluster outage, the call keeps retrying, even past `timeout`.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the barrier is not held, `False` if the timeout expired first.
        """
        until = self._context.until(timeout)
        while True:
            call = kv.page(self._context.raw, Get(start=self._name, end=self._name + "\0"))
            page = self._context.send(call)
            if not page:
                return True
            if self._context.io.now() >= until:
                return False
            watch = self._context.client.watch(
                self._name, revision=page.revision + 1, only="delete", compacted="relist"
            )
            self._context.next_event(watch, until)

    def __repr__(self) -> str:
        return f"Barrier({self._name!r})"
