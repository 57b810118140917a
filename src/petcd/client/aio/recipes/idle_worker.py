"""How a queue's worker waits on etcd and older members, without being woken by every job.

A worker first watches the queue itself. If it is woken in vain, or stays idle, it waits in the
semaphore `NAME/waiters`, and watches the queue again when it has a seat. A busy worker therefore
writes nothing extra, and a job wakes a bounded number of workers. A worker that found all seats
taken joins the semaphore immediately the next time it is idle.

`petcd.client.blocking.recipes.idle_worker` is generated from this file.
"""

from contextlib import suppress
from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.lock_queue import LockQueue, Waiter
from petcd.client.aio.recipes.waiting import GRACE_S, Wait, WaitOver, Wanted
from petcd.client.aio.watches import Watch
from petcd.client.codecs import to_bytes
from petcd.client.results import Event

SEATS = 2
"""The number of idle workers that watch the queue. With two, one stalled worker delays no job."""
TTL_S = 3
"""How long jobs can be delayed if all workers that watch the queue die."""
IDLE_S = 0.25
"""How long a worker waits for a job before it joins the semaphore."""
SHORT_WAIT_S = 2.0
"""A pull with at most this timeout joins the semaphore only after it was woken in vain, so that
polling an empty queue writes nothing."""


class IdleWorker:
    """The waits of one pull. The caller must call `leave` however the pull ends."""

    def __init__(
        self, context: RecipeContext[Any], name: str, wait: Wait, *, is_crowded: bool
    ) -> None:
        waiters = to_bytes(f"{name}/waiters")
        self._context = context
        self._wait = wait
        self._queue = LockQueue(waiters, waiters, SEATS)
        self._waiter: Waiter | None = None
        self.is_crowded = is_crowded
        """Whether all seats were taken when the worker last joined the semaphore."""
        self._has_watched = is_crowded
        self._can_join = True

    async def wait_for(
        self, watches: list[Watch[Event[Any]]], wanted: Wanted, until: float
    ) -> None:
        """Wait for a change of the queue, at most until `until`. Raises WaitOver or ClientError."""
        wait, seat = self._wait, None if self._waiter is None else self._waiter.ownership
        wait.check()
        if not self._has_watched:
            self._has_watched = True
            is_short = wait.until <= self._context.until(SHORT_WAIT_S)
            until = until if is_short else min(until, self._context.until(IDLE_S))
            await wait.event(*watches, wanted=wanted, until=until)
        elif not self._can_join or (seat is not None and not seat.lost):
            await wait.event(*watches, wanted=wanted, until=until)
        else:
            await self._take_seat()

    async def _take_seat(self) -> None:
        await self.leave()
        self._waiter = Waiter(
            self._context, self._queue, self._wait, on_lost=self._wait.wake, is_optional=True
        )
        try:
            with suppress(WaitOver):  # The caller reads the queue once more before it gives up.
                await self._waiter.take(TTL_S)
            self.is_crowded = self._waiter.was_blocked
        except e.PermissionDenied, e.ResourceExhausted, e.FailedPrecondition:
            self._can_join = False
            await self.leave()

    async def leave(self) -> None:
        """Give the seat to the next idle worker. Idempotent."""
        if self._waiter is not None:
            await self._waiter.leave(GRACE_S)
            self._waiter = None
