"""The claims that one queue object holds, and the ways in which a claim ends.

Each claim rewrites its job's key, and each move deletes that key. No other worker has therefore
started a job for as long as the key's revision is the delivery's token. That one condition guards
every write of this module, so a result also counts after the claim has expired, and a repeated or
delayed request cannot affect a later delivery.

A claim can outlast the TTL that the client counts, because a new leader restarts every lease. When
its session lease is lost, a worker therefore moves each claim that still exists to a new lease.

`petcd.client.blocking.recipes.claims` is generated from this file.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any
from weakref import WeakMethod

from petcd.client import errors as e
from petcd.client.aio.io import Event as Signal
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.outcomes import Delivery, Outcomes, Retry
from petcd.client.aio.recipes.waiting import GRACE_S
from petcd.client.aio.recipes.writer import Writer, WriterPool
from petcd.client.backoff import Backoff
from petcd.client.forks import Owner
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Key, Put, Txn

Work = Callable[[float], Awaitable[object]]
"""One attempt, with a deadline."""


@dataclass
class SentClaim:
    """A claim whose value starts with `name`, under `prefix`. The member may choose its key."""

    writer: Writer
    lease: AsyncLease
    name: str
    prefix: str
    may_exist: bool = False
    """Whether an attempt has succeeded, or got no response."""


Sent = list[SentClaim]
"""The claim that a pull has sent and may have to undo, if any."""


class Claims:
    """The claims that one queue object holds."""

    def __init__(
        self,
        context: RecipeContext[Any],
        outcomes: Outcomes,
        writers: WriterPool,
        on_requeue: Callable[[], None],
    ) -> None:
        self.context = context
        self.keys = outcomes.keys
        self.writers = writers
        self.is_closing = False
        """Whether the last running job has to revoke the lease."""
        self.leases: set[AsyncLease] = set()
        """The session leases that may have claims."""
        self._outcomes = outcomes
        self._on_requeue = on_requeue
        self._closes = 0
        self._held: dict[Delivery, None] = {}
        """The deliveries that a worker still has."""
        self._running: dict[Delivery, tuple[Owner, object, Signal]] = {}
        """The jobs inside their `with` blocks: process, task or thread, and the end event."""
        self._cleanups: dict[Signal, Owner] = {}
        """An event for the end of each cleanup that runs in the background."""
        writers.owner.on_lost = partial(_call_if_alive, WeakMethod(self._resume_all))

    # -- the jobs that workers have ----------------------------------------------------------------

    def hold(self, delivery: Delivery) -> None:
        """Record that a worker has got the job."""
        self._held[delivery] = None

    def running(self) -> list[tuple[Owner, object, Signal]]:
        """Return the records of the jobs that are running in this process."""
        return [each for each in self._running.copy().values() if not each[0].is_inherited]

    def enter(self, delivery: Delivery) -> None:
        """Record that the job's `with` block has started."""
        self._running[delivery] = Owner(), self.context.io.caller(), self.context.io.event()

    def leave(self, delivery: Delivery) -> None:
        """Record that the job's `with` block has ended. Idempotent."""
        if entry := self._running.pop(delivery, None):
            entry[2].set()
        if self.is_closing and not self.running():
            self.context.io.finish_later(partial(self.close, self.context.deadline(None)))

    async def close(self, until: float) -> None:
        """Revoke the lease of all claims, or leave that to a job that still runs at `until`."""
        context = self.context
        for _, caller, finished in self.running():
            if caller != context.io.caller():  # A signal handler cannot wait for its thread.
                await context.wait(finished, until)
        self.is_closing = True
        if self.running():
            return
        self.is_closing = False
        for finished, owner in self._cleanups.copy().items():
            if not owner.is_inherited:
                await context.wait(finished, until)
        self._closes += 1
        self._held.clear()
        self.leases.clear()
        wait_s = None if until == inf else max(until - context.io.now(), GRACE_S)
        await self.writers.owner.close(wait_s)

    def revoke_lost(self) -> None:
        """Revoke the lost leases whose jobs no worker has. Their claims can outlast an outage."""
        for lease in self.leases.copy():
            if lease.lost and all(each.lease is not lease for each in self._held.copy()):
                self.leases.discard(lease)
                lease._revoke_later()

    def _forget(self, delivery: Delivery) -> None:
        self._held.pop(delivery, None)
        if self.context.io.can_spawn():
            self.revoke_lost()

    # -- resuming ----------------------------------------------------------------------------------

    async def _resume_all(self, lost: AsyncLease) -> None:
        closes = self._closes
        for delivery in self._held.copy():
            if delivery.lease is lost:
                with suppress(e.ClientError):  # The claim then expires.
                    await self._persist(partial(self._resume, delivery))
                    if delivery not in self._held:  # The worker gave the job up in the meantime.
                        await self._persist(partial(self._outcomes.release, delivery))
        if self._closes != closes and not self._held:  # `close` has missed the new lease.
            await self.writers.owner.close()

    async def _resume(self, delivery: Delivery, until: float) -> None:
        """Move a claim to the current session lease, if the claim still exists."""
        if delivery not in self._held:
            return
        claim, leases = delivery.claim, list[AsyncLease]()

        def moving(lease: AsyncLease) -> Txn:
            leases.append(lease)
            self.leases.add(lease)
            return Txn([delivery.is_latest, Key(claim).lease != 0], [Put(claim, lease=lease)])

        with self.writers.borrow() as writer:
            written = await writer.write(moving, until)
        if written is None:
            self._forget(delivery)
            return
        delivery.lease, delivery.claimed = leases[-1], written.revision
        self.revoke_lost()
        if delivery.lease.lost:  # The callback of the new lease may have missed this claim.
            await self._resume(delivery, self.context.deadline(None))

    async def _persist(self, work: Work) -> None:
        """Repeat `work` through an outage of any length. Raises a permanent ClientError."""
        backoff = Backoff(self.context.io)
        while True:
            try:
                await work(self.context.deadline(None))
                return
            except e.TRANSIENT:
                await self.context.pause(backoff)

    # -- claims that no worker has seen ------------------------------------------------------------

    def undo(self, sent: Sent) -> None:
        """Undo the claim in `sent`, if any, in the background."""
        for claim in sent:
            if not claim.lease.lost:
                self.writers.reserve(claim.writer)  # Another pull could wait with this writer.
                self._clean_up(partial(self._undo, claim))
        sent.clear()

    async def _undo(self, sent: SentClaim) -> None:
        try:
            await self.writers.owner.settle(sent.lease, partial(self._unclaim, sent))
        finally:
            self.writers.release(sent.writer)

    async def find(self, sent: SentClaim, until: float) -> tuple[str, KeyValue[bytes] | None]:
        """Return the key of a claim, or "" if it does not exist, and its job."""
        context, keys = self.context, self.keys
        for claim in await context.send(kv.page(context.raw, Get(prefix=sent.prefix)), until):
            if claim.raw_value.partition(b" ")[0] == sent.name.encode():
                key = keys.jobs + claim.key.removeprefix(keys.claims)
                job = await context.send(kv.get(context.raw, key), until)
                return claim.key, job if job and job.revision == claim.revision else None
        return "", None

    async def _unclaim(self, sent: SentClaim, until: float) -> None:
        """Delete a claim if it exists, and discount the delivery."""
        # Any write of this writer makes the claim fail if it is still in flight.
        await sent.writer.write(Txn(), until)
        claim, pair = await self.find(sent, until)
        if claim:
            await self._outcomes.undo(sent.writer, claim, sent.lease, pair, until)
            self._on_requeue()

    def _clean_up(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run `work` in the background. `close` waits for it."""
        finished = self.context.io.event()

        async def clean_up() -> None:
            try:
                await work()
            finally:
                finished.set()
                self._cleanups.pop(finished, None)

        self._cleanups[finished] = Owner()
        self.context.io.finish_later(clean_up)

    # -- ending a delivery -------------------------------------------------------------------------

    async def finish(self, delivery: Delivery) -> bool:
        """Delete the job, unless another worker has started it.

        If an outage outlasts the claim's lease, or the caller is interrupted, the attempts continue
        in the background. Raises a permanent ClientError, or OutcomeUnknown.
        """
        if delivery.state == "ended":
            return False
        try:
            return await self._while_held(delivery, partial(self._finish, delivery))
        except BaseException as error:
            is_outage = isinstance(error, e.TRANSIENT)
            if delivery.state == "running" and (is_outage or not isinstance(error, e.ClientError)):
                delivery.state = "finishing"
                self._clean_up(partial(self._finish_later, delivery))
            if delivery.unknown not in (None, error) and isinstance(error, e.ClientError):
                raise delivery.unknown from error
            if is_outage and delivery.unknown is None:
                return False
            raise

    async def _finish(self, delivery: Delivery, until: float) -> bool:
        is_finished = await self._outcomes.finish(delivery, until)
        delivery.state = "ended"
        self._forget(delivery)
        return is_finished

    async def _finish_later(self, delivery: Delivery) -> None:
        try:
            await self._persist(partial(self._finish, delivery))
        except e.ClientError:
            await self._drop(delivery)

    async def _while_held(
        self, delivery: Delivery, attempt: Callable[[float], Awaitable[bool]]
    ) -> bool:
        """Try at least once, and retry until the claim's lease is lost. Raises ClientError."""
        backoff = Backoff(self.context.io)
        while True:
            was_lost = delivery.lease.lost
            try:
                return await attempt(self.context.deadline(None))
            except e.TRANSIENT:
                # One more attempt may show the outcome of an acknowledgment without a response.
                if was_lost or (delivery.lease.lost and delivery.unknown is None):
                    raise
                await self.context.pause(backoff)

    async def give_back(self, delivery: Delivery, retry: Retry) -> bool:
        """End a claim without finishing the job, unless another worker has started the job.

        If an outage outlasts the claim's lease, or the caller is interrupted, the claim is only
        deleted, in the background. Raises a permanent ClientError.
        """
        if delivery.state == "ended":
            return False
        attempt = partial(self._outcomes.give_back, delivery, retry)
        try:
            is_returned = await self._while_held(delivery, attempt)
        except BaseException as error:
            is_outage = isinstance(error, e.TRANSIENT)
            if is_outage or not isinstance(error, e.ClientError):
                self._abandon(delivery)
                self._clean_up(partial(self._drop, delivery))
            if not is_outage:
                raise
            return False
        self._abandon(delivery)
        self._on_requeue()
        return is_returned

    def _abandon(self, delivery: Delivery) -> None:
        delivery.state = "ended"
        self._forget(delivery)

    async def drop_claim(self, delivery: Delivery) -> None:
        """Requeue a job whose `with` block could not record its result."""
        if delivery.state != "finishing":
            await self._drop(delivery)
        self.leave(delivery)

    async def _drop(self, delivery: Delivery) -> None:
        """Delete a claim. This can run during `close`, so it must not grant a new session lease."""
        self._abandon(delivery)
        await self.writers.owner.settle(delivery.lease, partial(self._outcomes.release, delivery))
        self._on_requeue()


async def _call_if_alive(
    method: WeakMethod[Callable[[AsyncLease], Awaitable[None]]], lease: AsyncLease
) -> None:
    """A lease must not keep its queue object alive, whose finalizer stops the renewals."""
    if (resume := method()) is not None:
        await resume(lease)
