"""Moves the delayed jobs that are due to their places, for a worker that has to `search`.

A petcd member does this during a Take call. `job_keys` describes the keys.

Delayed jobs sort by due time, after all other jobs. A claim has the condition that none of them is
due, so a busy worker reads none of them.

A put with a lease needs write permission for all keys of that lease, and a producer uses one lease
for all its queues with the same `max_age`. A worker whose role covers only this queue moves such a
job to a substitute lease.

`petcd.client.blocking.recipes.delays` is generated from this file.
"""

from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.batching import BATCH_BYTES
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.requests import kv, leases, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Get, Key, Txn

HORIZON_MS = 60_000
"""A worker reads only the jobs that are due within this time, because etcd counts all keys of a
range even if the request has a limit."""
MOVED_JOBS = 32
"""The most jobs that one call of `release` moves."""
SUBSTITUTES_MAX = 1000
"""The number of leases for which a queue object remembers a substitute."""


class Delays:
    """The delayed jobs of one queue."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys) -> None:
        self._context = context
        self._keys = keys
        self._start = keys.due_after(0)
        self._substitutes: dict[int, int] = {}

    def none_due(self, now_ms: int) -> Comparison:
        """Return the condition that no delayed job is due."""
        return Key(start=self._start, end=self._keys.due_after(now_ms)).version == 0

    def first(self, now_ms: int) -> Get:
        """Return a read of the first job that is due within HORIZON_MS."""
        end = self._keys.due_after(now_ms + HORIZON_MS)
        return Get(start=self._start, end=end, limit=1, keys_only=True)

    async def release(self, now_ms: int, until: float) -> bool:
        """Move the first jobs that are due. Return whether there were any."""
        context, keys = self._context, self._keys
        wanted = Get(start=self._start, end=keys.due_after(now_ms), limit=MOVED_JOBS)
        page = await context.send(kv.page(context.raw, wanted), until)
        if jobs := [job for job in page if keys.due_ms(job.key)]:
            await self._move(jobs, until)
        return bool(jobs)

    async def _move(self, jobs: list[KeyValue[bytes]], until: float) -> None:
        """Move the `jobs` that are unchanged."""
        if len(jobs) == 1 or sum(len(job.raw_value) for job in jobs) <= BATCH_BYTES:
            try:
                return await self._send([self._moving(job, job.lease) for job in jobs], until)
            except e.PermissionDenied:
                if len(jobs) == 1:
                    lease = await self.substitute(jobs[0].lease, until)
                    return await self._send([self._moving(jobs[0], lease)], until)
            except e.InvalidArgument:  # The server has lower limits than by default.
                if len(jobs) == 1:
                    raise
        await self._move(jobs[: len(jobs) // 2], until)
        return await self._move(jobs[len(jobs) // 2 :], until)

    async def _send(self, moves: list[Txn], until: float) -> None:
        moving = Txn([], moves) if moves[1:] else moves[0]
        await self._context.send(txn.transaction(self._context.raw, moving), until)

    async def substitute(self, lease: int, until: float) -> int:
        """Return a lease for this queue alone, which expires with `lease`."""
        context, own = self._context, self._substitutes.get(lease, 0)
        if own and await context.send(leases.status(context.raw, own), until) is not None:
            return own
        age = await context.send(leases.status(context.raw, lease), until) if lease else None
        if age is None:
            return lease
        own, _ = await context.send(leases.grant(age.remaining_s + 1), until)
        if len(self._substitutes) >= SUBSTITUTES_MAX:
            self._substitutes.clear()
        self._substitutes[lease] = own
        return own

    def _moving(self, job: KeyValue[bytes], lease: int) -> Txn:
        key = self._keys.jobs + self._keys.moved(job, job_keys.deliveries(job))
        return Txn([Key(job.key).revision == job.revision], self._keys.moving(job, key, lease))
