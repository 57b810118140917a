"""Moves the delayed jobs that are due to their places. `job_keys` describes the keys.

Delayed jobs sort by due time, behind all other jobs. A claim has the condition that none of them is
due, so a busy worker reads none of them. Due times come from the wall clocks of the clients.

A worker before 0.7.0 takes a delayed job for a job of the lowest priority, and may claim it. Such a
job is not moved until its claim ends.

A put with a lease needs write permission for all keys of that lease, and a producer uses one lease
for all its queues. A worker whose role covers only this queue moves a job to a substitute lease.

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

HORIZON_S = 60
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
        self._substitutes: dict[int, int] = {}

    def none_due(self) -> Comparison:
        """Return the condition that no delayed job is due now."""
        end = self._keys.due_after(self._context.wall_time())
        return Key(start=self._keys.later, end=end).version == 0

    def first(self, horizon: float) -> Get:
        """Return a read of the first job that is due before the time `horizon`."""
        end = self._keys.due_after(horizon)
        return Get(start=self._keys.later, end=end, limit=1, keys_only=True)

    async def release(self, until: float) -> float:
        """Move the first jobs that are due. Return when to call this method again."""
        context, keys = self._context, self._keys
        now, start = context.wall_time(), keys.later
        end = keys.due_after(now)
        while True:
            wanted = Get(start=start, end=end, limit=MOVED_JOBS)
            page = await context.send(kv.page(context.raw, wanted), until)
            jobs = [job for job in page if job_keys.is_delayed(keys.place(job.key))]
            has_moved = await self._move(jobs, until)
            if not page.more:
                break
            if has_moved:
                return now
            start = page[-1].key + "\0"
        wanted = Get(start=end, end=keys.due_after(now + HORIZON_S), limit=1, keys_only=True)
        following = await context.send(kv.page(context.raw, wanted), until)
        return keys.due(following[0].key) if following else now + HORIZON_S

    async def _move(self, jobs: list[KeyValue[bytes]], until: float) -> bool:
        """Move the `jobs` that are unchanged and not claimed. Return whether there were any."""
        if not jobs:
            return False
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
        half = len(jobs) // 2
        return any([await self._move(jobs[:half], until), await self._move(jobs[half:], until)])

    async def _send(self, moves: list[Txn], until: float) -> bool:
        result = await self._context.send(txn.transaction(self._context.raw, Txn([], moves)), until)
        # A job that no longer exists was moved by another worker.
        return any(x.succeeded or not x.responses[0].count for x in result.responses)

    async def substitute(self, lease: int, until: float) -> int:
        """Return a lease for this queue alone, which expires with `lease`."""
        context, own = self._context, self._substitutes.get(lease, 0)
        if own and await context.send(leases.status(context.raw, own), until) is not None:
            return own
        age = await context.send(leases.status(context.raw, lease), until)
        if age is None:
            return lease
        own, _ = await context.send(leases.grant(age.remaining_s + 1), until)
        if len(self._substitutes) >= SUBSTITUTES_MAX:
            self._substitutes.clear()
        self._substitutes[lease] = own
        return own

    def _moving(self, job: KeyValue[bytes], lease: int) -> Txn:
        key = self._keys.moved(job, job_keys.deliveries(job))
        return Txn(
            [Key(job.key).revision == job.revision, Key(self._keys.claim(job.key)).lease == 0],
            self._keys.moving(job, key, lease),
            [Get(start=job.key, end=job.key + "\0", count_only=True)],
        )
