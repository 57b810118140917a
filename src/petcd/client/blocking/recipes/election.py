# Generated from petcd/client/aio/recipes/election.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Leader election, built on `lock_queue`.

Go's `concurrency.Election`, etcd's election service and `etcdctl elect` use the same key layout, so
their candidates can compete with this module's candidates in one election.
"""

from collections.abc import Callable, Iterator
from functools import partial
from types import TracebackType
from typing import Self

from petcd.client import errors as e
from petcd.client.backoff import Backoff
from petcd.client.blocking.items import call_back, check_callback, guard_block, guarded_exit
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.continuity import record
from petcd.client.blocking.recipes.lock_queue import Holder, LockQueue, Waiter
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait, WaitOver, Waits
from petcd.client.durations import Duration
from petcd.client.requests import lock_queue, txn
from petcd.client.requests.call import Call
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Key, Put, Txn
lazy from petcd.client.blocking.lifecycle import Status


class Election[V](Holder, Stateful):
    """One candidate in, or observer of, a leader election. Returned by `client.election`.

    Used as a context manager, it resigns on exit. While this candidate is the leader, use `guard`
    or the fencing token `token` to protect its writes, and `lost` to detect lost leadership.
    A forked child does not inherit the leadership, and never resigns for its parent.
    """

    def __init__(
        self,
        context: RecipeContext[V],
        queue: LockQueue,
        ttl: float,
        *,
        on_lost: Callable[[Election[V]], object] | None = None,
    ) -> None:
        check_callback("on_lost", on_lost)
        super().__init__(context, queue, ttl, "call campaign(), which `with` does not do")
        self._on_lost = on_lost
        self._campaigns = Waits(context)
        self._observers = Waits(context)
        self._has_campaigned = False

    def _status(self) -> Status:
        if campaigns := self._campaigns.own():
            return campaigns[0].status()
        if ownership := self._ownership:
            return ownership.status()
        if observers := self._observers.own():
            return observers[0].status()
        return "closed" if self._has_campaigned else "starting", None

    def campaign(self, value: V | str | bytes, timeout: Duration | None = None) -> bool:
        """Wait until this candidate is elected leader.

        Args:
            value: The value that observers see while this candidate leads, such as its address.
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if this candidate is the leader. `False` if the timeout expired or `resign` was
            called; the candidate has then withdrawn.

        Raises:
            RuntimeError: This candidate is already the leader.
            ClientError: The candidate could not join the election, or a later error lasted until
                the timeout.
        """
        self._unused.dismiss()
        if not self.lost:
            raise RuntimeError(f"{self!r}: already the leader; use proclaim() to change the value")
        wait, self._has_campaigned = Wait(self._context, timeout, repr(self)), True
        data = self._context.view.codec.encode(value)
        waiter = Waiter(self._context, self._queue, wait, value=data, on_lost=self._notify)
        try:
            try:
                self._campaigns.add(wait)
                self._step_down(GRACE_S)  # Revoke the lease of a leadership that was lost.
                self._ownership = wait.persist(partial(waiter.take, self._ttl))
                self._ownership.watch()
                if wait.is_ended:
                    raise WaitOver
            except WaitOver:
                self._withdraw(waiter, wait.cleanup_s)
                return False
            self._campaigns.remove(wait)
            return True
        except BaseException:
            self._withdraw(waiter, GRACE_S)
            raise

    def _withdraw(self, waiter: Waiter, wait_s: float | None) -> None:
        if self._ownership is waiter.ownership:
            self._ownership = None
        try:
            waiter.leave(wait_s)
        finally:
            self._campaigns.remove(waiter.wait)

    def proclaim(self, value: V | str | bytes) -> bool:
        """Change the leader's value without a new election.

        During a cluster outage, the call retries for as long as the leadership can be valid.

        Args:
            value: The new value for observers to see.

        Returns:
            `True` if the value was changed, `False` if this candidate has lost leadership.

        Raises:
            RuntimeError: This candidate was not elected, or has resigned.
            ClientError: The request failed permanently.
        """
        ownership = self._held()
        if ownership.lease.is_inherited:
            return False
        data = self._context.view.codec.encode(value)
        put = Put(ownership.key, data, lease=ownership.lease)
        backoff = Backoff(self._context.io)
        while True:
            # Write only if the key's revision is unchanged, so that a delayed request cannot
            # overwrite a newer value.
            change = Txn(
                [Key(ownership.key).revision == ownership.revision], [put], [Get(ownership.key)]
            )
            try:
                done = self._context.send(txn.transaction(self._context.raw, change))
            except e.NotFound:  # The lease has expired.
                return False
            except e.TRANSIENT as error:
                if ownership.lost:
                    return False
                if not e.is_transient(error):
                    raise
                self._context.pause(backoff)
                continue
            if done.succeeded:
                ownership.revision = done.revision
                return True
            current = done.responses[0]
            if current is None or current.create_revision != ownership.token:
                return False
            ownership.revision = current.revision
            # The key already has the new value: an earlier attempt succeeded, but its response was
            # lost.
            if current.raw_value == data:
                return True

    def resign(self) -> None:
        """Give up leadership, if held, so that the next candidate is elected.

        A `campaign` call that is waiting on this object withdraws and returns `False`.
        """
        try:
            self._campaigns.end()
            self._step_down(None)
        except BaseException:
            if self._ownership is not None:
                self._context.io.finish_later(self._ownership.end)
            raise

    def _step_down(self, wait_s: float | None) -> None:
        if ownership := self._ownership:
            ownership.end(wait_s)
            if self._ownership is ownership:
                self._ownership = None

    def leader(self) -> KeyValue[V] | None:
        """Look up the current leader.

        Returns:
            The leader's key, whose `value` is what it campaigned with or last proclaimed, or `None`
            if there is no leader.

        Raises:
            ClientError: The election could not be read within the client's timeout.
        """
        return (self._context.send(self._first()))[0]

    def _first(self) -> Call[tuple[KeyValue[V] | None, int]]:
        self._unused.dismiss()
        return lock_queue.leader(self._context.view, self._context.raw.key(self._queue.name))

    def observe(self) -> Iterator[KeyValue[V]]:
        """Yield the current leader and each change of leader, until the client is closed.

        If changes happen in quick succession, some may be skipped, but never the latest.

        Yields:
            The current leader's key, then the leader's key after each election or proclaimed value.

        Example:
            ```python
            for leader in client.election("scheduler").observe():
                print(leader.value)
            ```
        """
        wait = Wait(self._context, what=f"observing {self!r}")
        last: KeyValue[V] | None = None
        try:
            self._observers.add(wait, has_cleanup=False)
            while True:
                try:
                    leader, revision = wait.send(self._first())
                    wait.running()
                    if leader is None:
                        self._wait_for_candidate(wait, revision)
                        continue
                    if last is None or leader._pair != last._pair:
                        yield (last := leader)
                    events = self._context.client.watch(
                        leader.raw_key, revision=revision + 1, compacted="relist"
                    )
                    with wait.watching(events):
                        record(events._history, self._context, leader)
                        for event in events:
                            if event.kind != "put":
                                break
                            yield (last := self._context.with_codec(event.kv))
                except e.ClientClosed:
                    return
                except e.ClientError as error:
                    wait.recover(error)
        finally:
            self._observers.remove(wait)

    def _wait_for_candidate(self, wait: Wait, revision: int) -> None:
        """Wait until a candidate joins after `revision`."""
        watch = self._context.client.watch(
            prefix=self._queue.name + b"/",
            revision=revision + 1,
            only="put",
            compacted="relist",
        )
        wait.event(watch)

    def _notify(self) -> None:
        if self._on_lost is not None:
            call_back(self._on_lost, self)

    def __enter__(self) -> Self:
        guard_block(self, self._context.io, self.resign)
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.resign()
