# Generated from petcd/client/aio/recipes/delays.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Moves the delayed jobs that are due to their places. `job_keys` describes the keys.

Delayed jobs sort by due time, behind all other jobs. A claim has the condition that none of them is
due, so a busy worker reads none of them. Due times come from the wall clocks of the clients.

A worker before 0.7.0 takes a delayed job for a job of the lowest priority, and may claim it. Such a
job is not moved until its claim ends.
"""

from __future__ import annotations

from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.batching import BATCH_BYTES
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import QueueKeys
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

HORIZON_S = 60
"""A worker reads only the jobs that are due within this time, because etcd counts all keys of a
range even if the request has a limit."""
MOVED_JOBS = 32
"""The most jobs that one call of `release` moves."""


class Delays:
    """The delayed jobs of one queue."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys) -> None:
        self._context = context
        self._keys = keys

    def none_due(self) -> Comparison:
        """Return the condition that no delayed job is due now."""
        end = self._keys.due_after(self._context.wall_time())
        return Key(start=self._keys.later, end=end).version == 0

    def first(self, horizon: float) -> Get:
        """Return a read of the first job that is due before the time `horizon`."""
        end = self._keys.due_after(horizon)
        return Get(start=self._keys.later, end=end, limit=1, keys_only=True)

    def release(self, until: float) -> float:
        """Move the first jobs that are due. Return when to call this method again."""
        context, keys = self._context, self._keys
        now, start = context.wall_time(), keys.later
        end = keys.due_after(now)
        while True:
            wanted = Get(start=start, end=end, limit=MOVED_JOBS)
            page = context.send(kv.page(context.raw, wanted), until)
            jobs = [job for job in page if job_keys.is_delayed(keys.place(job.key))]
            has_moved = self._move(jobs, until)
            if not page.more:
                break
            if has_moved:
                return now
            start = page[-1].key + "\0"
        wanted = Get(start=end, end=keys.due_after(now + HORIZON_S), limit=1, keys_only=True)
        following = context.send(kv.page(context.raw, wanted), until)
        return keys.due(following[0].key) if following else now + HORIZON_S

    def _move(self, jobs: list[KeyValue[bytes]], until: float) -> bool:
        """Move the `jobs` that are unchanged and not claimed. Return whether there were any."""
        if not jobs:
            return False
        if len(jobs) == 1 or sum(len(job.raw_value) for job in jobs) <= BATCH_BYTES:
            call = txn.transaction(self._context.raw, Txn([], [self._moving(x) for x in jobs]))
            try:
                result = self._context.send(call, until)
                # A job that no longer exists was moved by another worker.
                return any(x.succeeded or not x.responses[0].count for x in result.responses)
            except e.InvalidArgument:  # The server has lower limits than by default.
                if len(jobs) == 1:
                    raise
        half = len(jobs) // 2
        return any([self._move(jobs[:half], until), self._move(jobs[half:], until)])

    def _moving(self, job: KeyValue[bytes]) -> Txn:
        key = self._keys.moved(job, job_keys.deliveries(job))
        return Txn(
            [Key(job.key).revision == job.revision, Key(self._keys.claim(job.key)).lease == 0],
            [Delete(job.key), Put(key, job.raw_value, lease=job.lease)],
            [Get(start=job.key, end=job.key + "\0", count_only=True)],
        )
