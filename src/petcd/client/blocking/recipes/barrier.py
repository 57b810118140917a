# Generated from petcd/client/aio/recipes/barrier.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A distributed barrier, which blocks waiters while its key exists.

etcd's Go `recipe.Barrier` uses the same key. Go clients can hold and release the barrier, but
cannot reliably wait for it: they miss the release if any key in the store was written after the
barrier's key was created.
"""

from typing import Any

from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.lock_queue import TTL_S
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait, WaitOver
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.durations import Duration
from petcd.client.requests import kv
from petcd.client.transactions import Delete, Get, Key, Put, Txn
from petcd.client.unused import Unused


class Barrier:
    """A distributed barrier, returned by `client.barrier`.

    The barrier has no lease: it stays held even if the process that held it dies.
    """

    def __init__(self, context: RecipeContext[Any], name: str) -> None:
        self._context = context
        self._name = name
        self._unused = Unused(repr(self), "call hold(), release() or wait()")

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
        self._unused.dismiss()
        writer = Writer(self._context, self._name, TTL_S)
        try:
            written = writer.write(wanted, self._context.deadline(None))
            writer.close()
        except BaseException:
            writer.close(GRACE_S)
            raise
        return written is not None

    def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until the barrier is not held.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the barrier is not held, `False` if the timeout expired first.

        Raises:
            ClientError: A request failed permanently.
        """
        self._unused.dismiss()
        wait, call = Wait(self._context, timeout), kv.page(self._context.raw, Get(self._name))
        try:
            first = page = wait.send(call)
            while page and page[0].create_revision == first[0].create_revision:
                event = wait.event(self._context.deletions(self._name, after=page.revision))
                if event is not None and event.kind == "delete":
                    break
                wait.check()
                page = wait.send(call)
        except WaitOver:
            return False
        return True

    def __repr__(self) -> str:
        return f"Barrier({self._name!r})"
