"""Detaches jobs from the lease with which releases before 0.8.0 deleted them after a week.

Only its TTL shows that a lease came from that default. An explicit week of those releases looks
the same, so a queue object that has a `max_age` itself detaches nothing.

A queue object looks at the leases of the `tally` and of the first dead job. If one of them is such
a lease, the object moves all jobs that are not running, a part of them in each push or pull. It
moves the first dead job last, so that the next check repeats a scan that did not finish. A conflict
ends the scan, so the workers do not all copy the same jobs into the log.

`petcd.client.blocking.recipes.week_leases` is generated from this file.
"""

from collections.abc import Iterable
from contextlib import suppress
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import END, QueueKeys
from petcd.client.requests import kv, leases, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Key, Operation, Put, Txn

WEEK_S = 7 * 24 * 3600
WEEK_TTLS = (665_281, 665_282)
"""The TTLs that a producer and a group's consumer requested for a week."""
PAGE_JOBS = 25
"""The jobs per read and per move. By default, a transaction may have 128 operations."""
LEASES_MAX = 1000
"""The number of leases whose kind a queue object remembers."""


def distinct_age(max_age: float) -> float:
    """Return `max_age`, or a few seconds more if its lease would have one of the WEEK_TTLS."""
    return WEEK_S + 3 if WEEK_S - 2 < max_age < WEEK_S + 3 else max_age


class WeekLeases:
    """The jobs of one queue that an earlier release has stored with its default `max_age`."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys, max_age: float) -> None:
        self._context = context
        self._keys = keys
        self._is_enabled = max_age == inf
        self._kept: dict[int, int] = {}
        self.rest = ""
        """The key at which an unfinished scan continues."""
        self.are_found = False
        """Whether `kept` has been given such a lease."""

    async def kept(self, lease: int, until: float) -> int:
        """Return the lease that a job on `lease` should have."""
        if not (lease and self._is_enabled):
            return lease
        if (kept := self._kept.get(lease)) is None:
            status = await self._context.send(leases.status(self._context.raw, lease), until)
            if len(self._kept) >= LEASES_MAX:
                self._kept.clear()
            kept = self._kept[lease] = 0 if status and status.ttl in WEEK_TTLS else lease
            self.are_found |= not kept
        return kept

    async def detach(self, counted: Iterable[int], stop_at: float, until: float) -> None:
        """Start or continue a scan, until `stop_at`. `counted` are the leases of some tallies."""
        if not self._is_enabled:
            return
        try:
            self.rest = self.rest or await self._first_key(list(counted), until)
            while self.rest and self._context.io.now() < stop_at:
                self.rest = await self._detach_page(self.rest, until)
        except (
            e.PermissionDenied,
            e.ResourceExhausted,
        ):  # Another client, or a later check, does it.
            self.rest = ""

    async def _first_key(self, counted: list[int], until: float) -> str:
        """Return where a scan starts, or "" if none is needed."""
        dead = await self._read(Get(prefix=self._keys.dead, limit=1), until)
        for lease in [*counted, *(job.lease for job in dead)]:
            if await self.kept(lease, until) != lease:
                return dead[0].key + "\0" if dead else self._keys.jobs
        return ""

    async def _detach_page(self, start: str, until: float) -> str:
        """Detach the jobs of one page, and return the start of the next page, or "" at the end."""
        keys = self._keys
        is_dead = start.startswith(keys.dead)
        end = (keys.dead if is_dead else keys.jobs) + END
        page = await self._read(Get(start=start, end=end, limit=PAGE_JOBS), until)
        jobs = [job for job in page if await self.kept(job.lease, until) != job.lease]
        if jobs and not is_dead:
            claims = Get(start=keys.claim(jobs[0].key), end=keys.claim(jobs[-1].key) + "\0")
            running = {claim.key for claim in await self._read(claims, until) if claim.lease}
            jobs = [job for job in jobs if keys.claim(job.key) not in running]
        if (jobs and not await self._move(jobs, until)) or start == keys.dead:
            return ""
        if len(page) == PAGE_JOBS:
            return page[-1].key + "\0"
        return keys.jobs if is_dead else keys.dead

    async def _move(self, jobs: list[KeyValue[bytes]], until: float) -> bool:
        """Move the jobs. Return False if one has changed, for example through a claim."""
        keys = self._keys
        when = [Key(job.key).revision == job.revision for job in jobs]
        then: list[Operation] = []
        for job in jobs:
            place = keys.moved(job, job_keys.deliveries(job))
            key = (keys.dead if job.key.startswith(keys.dead) else keys.jobs) + place
            key = keys.delayed(place, due_ms) if (due_ms := keys.due_ms(job.key)) else key
            then += keys.moving(job, key, 0)[:2]
        rest: list[Operation] = [
            Txn([Key(error).version > 0], [Put(error, lease=0)])
            for error in {keys.error(job.key): None for job in jobs}
        ]
        counted = [job.lease for job in jobs if job.key.startswith(keys.jobs)]
        for lease in dict.fromkeys(counted):
            rest += keys.counting(lease, -counted.count(lease))
        with suppress(e.InvalidArgument):  # The transaction can exceed a limit of the server.
            return await self._send(Txn(when, then + rest), until)
        if half := len(jobs) // 2:
            return await self._move(jobs[:half], until) and await self._move(jobs[half:], until)
        with suppress(e.InvalidArgument):  # A job above a lowered limit must not fail the caller.
            return await self._send(Txn(when, then), until) and await self._send(
                Txn([], rest), until
            )
        return True

    async def _send(self, wanted: Txn, until: float) -> bool:
        call = txn.transaction(self._context.raw, wanted)
        return (await self._context.send(call, until)).succeeded

    async def _read(self, wanted: Get, until: float) -> list[KeyValue[bytes]]:
        return list(await self._context.send(kv.page(self._context.raw, wanted), until))
