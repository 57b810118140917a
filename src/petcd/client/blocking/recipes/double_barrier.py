# Generated from petcd/client/aio/recipes/double_barrier.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A double barrier: participants enter together and leave together.

    NAME/waiters/<lease in hex>   one key per participant, ordered by create revision
    NAME/ready                    written by the last participant to enter

The first participant to enter keeps its waiter key until all other waiter keys are gone, and the
other participants wait for that key to be deleted before they leave. The first participant also
deletes the `ready` key when it leaves, so that the barrier can be reused.

etcd's Go `recipe.DoubleBarrier` uses the same key layout, so Go clients can take part. Each waiter
key has a lease, so the others stop waiting for a participant that dies.
"""

from contextlib import suppress
from functools import partial
from math import inf
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.context import (
    RecipeContext,
    check_limits,
    check_name,
    whole_number,
)
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait, WaitOver, Waits
from petcd.client.durations import Duration
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, lock_queue, txn
from petcd.client.results import TransactionResult
from petcd.client.transactions import Delete, Get, Key, Put, Txn
from petcd.client.unused import Unused
lazy from petcd.client.blocking.lifecycle import Status


class DoubleBarrier(Stateful):
    """One participant in a double barrier, returned by `client.double_barrier`.

    Used as a context manager, it calls `enter` on entry and `leave` on exit. A forked child is not
    a participant, and never leaves for its parent.
    """

    def __init__(self, context: RecipeContext[Any], name: str, *, count: int, ttl: float) -> None:
        check_name(name)
        check_limits(count=count)
        self._context = context
        self._name = name
        self._count = whole_number("count", count)
        self._ttl = ttl
        self._lease: Lease | None = None
        self._ready_at = 0
        """The revision at which the key `NAME/ready` was written to let the participants enter. 0
        while this participant has not entered the barrier."""
        self._owner = Owner()
        self._waits = Waits(context)
        self._waiters, self._ready = f"{name}/waiters/", f"{name}/ready"
        self._unused = Unused(repr(self), "use it in a `with` statement, or call enter()")

    def _status(self) -> Status:
        waits, lease = self._waits.own(), self._lease
        if self._ready_at and lease is not None and (not waits or lease.error):
            return lease._status()
        if waits:
            return waits[0].status()
        return "starting" if self._unused.error else "closed", None

    def enter(self, timeout: Duration | None = None) -> bool:
        """Join the barrier and wait until all participants have joined.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if all have joined. `False` if the timeout expired or `give_up` was called; this
            participant has then withdrawn.

        Raises:
            ResourceExhausted: The barrier is already full.
            RuntimeError: This participant has already entered.
        """
        self._unused.dismiss()
        self._forget_parent()
        if self._ready_at:
            raise RuntimeError(f"{self!r} has already been entered")
        wait = Wait(self._context, timeout)
        try:
            try:
                self._waits.add(wait)
                self._join(wait)
            except WaitOver:
                self._withdraw(wait.cleanup_s)
            self._waits.remove(wait)
            return bool(self._ready_at)
        except BaseException:
            self._waits.remove(wait)
            self._withdraw(GRACE_S)
            raise

    def _forget_parent(self) -> None:
        if self._owner.is_inherited:
            self._ready_at, self._lease, self._owner = 0, None, Owner()

    def _store(self, lease: Lease) -> None:
        self._lease = lease

    def _join(self, wait: Wait) -> None:
        grant = partial(
            self._context.grant, self._ttl, store=self._store, on_lost=lambda lease: wait.wake()
        )
        while True:
            lease = wait.retry(grant)
            with suppress(e.NotFound):
                self._ready_at = self._wait_with(lease, wait)
            if wait.is_ended:
                raise WaitOver
            if self._ready_at:
                return
            self._withdraw(wait.cleanup_s)  # The key or the lease was lost: join again.
            wait.check()

    def _wait_with(self, lease: Lease, wait: Wait) -> int:
        """Create the waiter key under `lease`, and wait until all participants have entered.

        Return the revision at which `NAME/ready` was written, or 0 if the key or the lease is lost.
        """
        key = self._waiter_key(lease)
        since = wait.send(lock_queue.join(self._context.raw.key(key), b"", lease.id))
        before = self._count_before(since, wait)
        if before >= self._count:
            raise e.ResourceExhausted(f"{self!r} is full: {self._count} others have entered")
        after = 0
        while True:
            state = self._send(Txn([Key(key).version > 0], [Get(self._ready)]), wait)
            if not state.succeeded:
                return 0
            if (ready := state.responses[0]) is not None and ready.revision > since:
                return int(ready.revision)
            if before == self._count - 1:
                written = self._write(key, Put(self._ready, b""), wait)
                return written.revision if written.succeeded else 0
            if lease.lost:
                return 0
            after = min(after, state.revision) or state.revision  # Resume after a broken stream.
            watch = self._context.client.watch(
                self._ready, revision=after + 1, only="put", compacted="relist"
            )
            event = wait.event(watch, self._context.deletions(key, after=state.revision))
            if event is not None and event.kind == "put":
                return event.revision  # Do not reread `ready`: it may be deleted by now.
            if event is not None:
                after = 0

    def _count_before(self, since: int, wait: Wait) -> int:
        """Return the number of participants that joined before the revision `since`."""
        with suppress(e.Compacted):
            then = Get(prefix=self._waiters, count_only=True, revision=since)
            before = (wait.send(kv.page(self._context.raw, then))).count - 1
            if before < self._count - 1:  # Only the last participant needs to list the others.
                return before
        older = Get(prefix=self._waiters, max_create_revision=since - 1)
        waiters = wait.send(kv.page(self._context.raw, older))
        if key := next((pair.key for pair in waiters if not pair.lease), None):
            LOGGER.error("the key %r has no lease, and counts as a participant until deleted", key)
        return len(waiters)

    def leave(self, timeout: Duration | None = None) -> bool:
        """Mark this participant as finished and wait until all participants have finished.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if all have finished, `False` if the timeout expired or `give_up` was called.
            After a timeout, call `leave` again to keep waiting. The others do not wait for this
            participant meanwhile, unless it was the first to enter: they then stay blocked until it
            calls `leave` again or `give_up`.
        """
        self._forget_parent()
        wait = Wait(self._context, timeout)
        try:
            self._waits.add(wait)
            while self._ready_at:
                self._step_out(wait)
            return not wait.is_ended
        except WaitOver:
            return False
        except BaseException as error:
            if not isinstance(error, e.ClientError):  # The others must not wait for this caller.
                self._withdraw(GRACE_S)
            raise
        finally:
            self._waits.remove(wait)

    def _step_out(self, wait: Wait) -> None:
        """Leave if no other participant is inside. Otherwise wait for one of them to leave."""
        inside = partial(
            Get,
            prefix=self._waiters,
            max_create_revision=self._ready_at - 1,
            sort="create_revision",
            limit=1,
        )
        all_have_leases, newest = Key(prefix=self._waiters).lease != 0, inside(descending=True)
        reading = Txn([all_have_leases], [inside(), newest], [inside(limit=0), newest])
        state = self._send(reading, wait)
        wait.blocked_by(next((pair.key for pair in state.responses[0] if not pair.lease), None))
        ends = [page[0].key for page in state.responses if page]
        lease = self._lease
        mine = self._waiter_key(lease) if lease is not None else ""
        if ends == [mine, mine]:
            self._write(mine, Delete(self._ready), wait)
        if ends in ([], [mine, mine]):
            self._withdraw(self._revoke_s(wait))
            return
        first, last = ends
        if first != mine:
            self._end(self._revoke_s(wait))
        other = last if first == mine else first
        wait.event(self._context.deletions(other, after=state.revision))

    def _revoke_s(self, wait: Wait) -> float | None:
        return None if wait.until == inf else max(wait.until - self._context.io.now(), GRACE_S)

    def give_up(self) -> None:
        """Leave the barrier immediately. The other participants stop waiting for this one.

        An `enter` or `leave` call that is waiting on this object returns `False`.
        """
        try:
            self._waits.end()
        finally:
            self._withdraw(None)

    def _withdraw(self, wait_s: float | None) -> None:
        self._ready_at = 0
        self._end(wait_s)

    def _end(self, wait_s: float | None) -> None:
        if lease := self._lease:
            lease.end(wait_s)
            if self._lease is lease:
                self._lease = None

    def _write(self, waiter_key: str, wanted: Put | Delete, wait: Wait) -> TransactionResult[bytes]:
        """Run the put or delete `wanted`, but only if this participant's key `waiter_key` still
        exists.

        If the request is delayed and arrives after this participant has left, it therefore cannot
        affect the next group that uses the barrier.
        """
        return self._send(Txn([Key(waiter_key).version > 0], [wanted]), wait)

    def _send(self, wanted: Txn, wait: Wait) -> TransactionResult[bytes]:
        return wait.send(txn.transaction(self._context.raw, wanted))

    def _waiter_key(self, lease: Lease) -> str:
        return f"{self._waiters}{lease.id:x}"

    def __enter__(self) -> Self:
        if not self._ready_at:  # A rejected second entry must not end the first.
            guard_block(self, self._context.io, self.give_up)
        if not self.enter():
            raise e.Cancelled("give_up() was called").during(f"enter {self!r}")
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            if error is None:
                self.leave()
        # Withdraw even after an exception or cancellation. Otherwise the other participants would
        # wait for this one forever.
        finally:
            self.give_up()

    def __repr__(self) -> str:
        return f"DoubleBarrier({self._name!r}, {self._count})"
