"""Counts, lists, revives and deletes the jobs of a queue by state.

A job is running if its claim has a value. It is delayed if its due time is in the future, or if its
claim is empty, which is how releases before 0.7.0 delay a job. Other jobs are waiting. A claim
without a lease or without a job is ignored. The web console applies the same rules in
`recipe_keys.js`.

`petcd.client.blocking.recipes.inventory` is generated from this file.
"""

from collections import Counter
from collections.abc import AsyncIterator, Collection
from dataclasses import replace

from petcd.client import errors as e
from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.aio.recipes.writer import TOO_MANY_OPERATIONS, Writer
from petcd.client.codecs import to_bytes, to_text
from petcd.client.job_reports import JobCounts, JobInfo, JobState
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Delete, Get, Key, Put, Txn

PAGE_KEYS, PURGE_JOBS = 100, 30
"""The jobs per read and per deletion. By default, a transaction may have 128 operations."""
READ_JOBS_MAX = 512
"""The most jobs in one read. etcd 3.6 loads their values into memory despite `keys_only`."""
PURGE_LISTED_JOBS = 3000
"""A purge lists this many jobs, and deletes the last ones first. At the front, it would keep
finding jobs that workers have just taken."""


class Inventory[V]:
    """The jobs of one queue. Each request has the client's timeout."""

    def __init__(self, context: RecipeContext[V], keys: QueueKeys) -> None:
        self._context = context
        self._keys = keys

    async def counts(self, revision: int) -> JobCounts:
        """Count the jobs at `revision`. Raises Compacted."""
        keys, states = self._keys, Counter[JobState]()
        now = self._context.wall_time()
        later = Get(start=keys.due_after(now), end=keys.later + job_keys.END)
        ranges = [Get(prefix=keys.jobs), Get(prefix=keys.dead), later]
        jobs, dead, states["delayed"] = await self._count(ranges, revision)
        async for claims in self._pages(keys.claims, Get(revision=revision, limit=PAGE_KEYS)):
            wanted = [keys.jobs + each.key.removeprefix(keys.claims) for each in claims]
            found = await self._count([Get(start=x, end=x + "\0") for x in wanted], revision)
            for key, claim, exists in zip(wanted, claims, found, strict=True):
                states[self._state(key, None, now)] -= exists
                states[self._state(key, claim, now)] += exists
        delayed, running = states["delayed"], states["running"]
        return JobCounts(jobs - delayed - running, delayed, running, dead)

    def _state(self, key: str, claim: KeyValue[bytes] | None, now: float) -> JobState:
        if claim is not None and claim.lease:
            return "running" if claim.raw_value else "delayed"
        return "delayed" if self._keys.due(key) > now else "waiting"

    async def jobs(self, *, dead: bool) -> AsyncIterator[JobInfo[V]]:
        """Yield either the dead jobs or the others, in the order of their keys."""
        keys = self._keys
        async for page in self._pages(keys.dead if dead else keys.jobs, Get(limit=PAGE_KEYS)):
            errors = await self._read([keys.error(each.key) for each in page])
            claims = [] if dead else await self._read([keys.claim(each.key) for each in page])
            now = self._context.wall_time()
            for index, (pair, error) in enumerate(zip(page, errors, strict=True)):
                yield JobInfo(
                    self._context.with_codec(pair),
                    "dead" if dead else self._state(pair.key, claims[index], now),
                    job_keys.priority(keys.place(pair.key)),
                    None if error is None else to_text(error.raw_value),
                )

    async def revive(self, writer: Writer, dead: Page[bytes]) -> int:
        """Move the `dead` jobs that are unchanged back to the queue, and return their number."""
        keys, revived = self._keys, 0
        for pair in dead:
            key = keys.jobs + job_keys.original(keys.place(pair.key))
            unchanged = [Key(pair.key).revision == pair.revision]
            resetting = Delete(keys.error(key))
            back = Put(key, pair.raw_value, lease=pair.lease)
            moving: list[Delete | Put] = [Delete(pair.key), back]
            counting, until = keys.counting(pair.lease, 1), self._context.deadline(None)
            try:
                written = await writer.move(Txn(unchanged, [*moving, resetting]), counting, until)
            except e.InvalidArgument as error:
                if TOO_MANY_OPERATIONS not in str(error):
                    raise
                if written := await writer.move(Txn(unchanged, moving), counting, until):
                    is_old = Key(keys.error(key)).revision < written.revision
                    await writer.write(Txn([is_old], [resetting]), until)
            revived += written is not None
        return revived

    async def purge(self, writer: Writer, states: Collection[str]) -> int:
        """Delete the jobs that are in `states`, and return their number."""
        keys, purged = self._keys, 0
        began = await self._context.revision(keys.jobs)
        for prefix in {keys.dead if state == "dead" else keys.jobs: None for state in states}:
            async for listed in self._listings(prefix):
                jobs = [pair for pair in reversed(listed) if pair.revision <= began]
                for start in range(0, len(jobs), PURGE_JOBS):
                    batch = jobs[start : start + PURGE_JOBS]
                    purged += await self._delete(writer, await self._select(batch, states))
        return purged

    async def _listings(self, prefix: str) -> AsyncIterator[list[KeyValue[bytes]]]:
        listed: list[KeyValue[bytes]] = []
        async for page in self._pages(prefix, Get(keys_only=True, limit=READ_JOBS_MAX)):
            listed += page
            if len(listed) >= PURGE_LISTED_JOBS:
                yield listed
                listed = []
        yield listed

    async def _select(
        self, jobs: list[KeyValue[bytes]], states: Collection[str]
    ) -> list[KeyValue[bytes]]:
        """Return the jobs that are unchanged and in `states`."""
        keys = self._keys
        if jobs[0].key.startswith(keys.dead):
            return jobs
        # A claim changes its job, so a job that is unchanged afterwards has no newer claim.
        claims = await self._read([keys.claim(job.key) for job in jobs])
        found = await self._read([job.key for job in jobs], keys_only=True)
        now = self._context.wall_time()
        return [
            job
            for job, stored, claim in zip(jobs, found, claims, strict=True)
            if stored and stored.revision == job.revision
            if self._state(job.key, claim, now) in states
        ]

    async def _delete(self, writer: Writer, jobs: list[KeyValue[bytes]]) -> int:
        """Delete the jobs that are unchanged. A claim changes its job, so no running job is."""
        if not jobs:
            return 0
        keys, until = self._keys, self._context.deadline(None)
        deleting = Txn(
            [Key(job.key).revision == job.revision for job in jobs],
            [Delete(key) for x in jobs for key in (x.key, keys.claim(x.key), keys.error(x.key))],
        )
        leases = await self._leases([job for job in jobs if job.key.startswith(keys.jobs)])
        counting = [put for lease, count in leases.items() for put in keys.counting(lease, -count)]
        try:
            if await writer.delete(deleting, until, counting):
                return len(jobs)
        except e.InvalidArgument:  # The server allows fewer operations than by default.
            if len(jobs) == 1:
                raise
        return sum([await self._delete(writer, [job]) for job in jobs]) if len(jobs) > 1 else 0

    async def _leases(self, jobs: list[KeyValue[bytes]]) -> Counter[int]:
        """Count the jobs by lease. etcd 3.7 returns a key's lease only with its value."""
        if not all(job.lease for job in jobs):
            jobs = [job for job in await self._read([x.key for x in jobs]) if job]
        return Counter(job.lease for job in jobs)

    async def _pages(self, prefix: str, options: Get) -> AsyncIterator[Page[bytes]]:
        start, end = prefix, prefix + job_keys.END
        while page := await self._context.send(
            kv.page(self._context.raw, replace(options, start=start, end=end))
        ):
            yield page
            if not page.more:
                return
            start = page[-1].key + "\0"

    async def _read(
        self, keys: list[str], *, keys_only: bool = False
    ) -> list[KeyValue[bytes] | None]:
        """Read `keys`, which are usually adjacent, as ranges (see `context`)."""
        found: dict[str, KeyValue[bytes]] = {}
        unread, limit = sorted(keys, key=to_bytes), len(keys)
        while unread:
            limit = min(2 * limit, READ_JOBS_MAX)
            wanted = Get(start=unread[0], end=unread[-1] + "\0", keys_only=keys_only, limit=limit)
            page = await self._context.send(kv.page(self._context.raw, wanted))
            found |= {pair.key: pair for pair in page if pair.key in unread}
            unread = [key for key in unread if page.more and to_bytes(key) > page[-1].raw_key]
        return [found.get(key) for key in keys]

    async def _count(self, ranges: list[Get], revision: int) -> list[int]:
        counting = Txn([], [replace(x, count_only=True, revision=revision) for x in ranges])
        try:
            result = await self._context.send(txn.transaction(self._context.raw, counting))
        except e.InvalidArgument:  # The server allows fewer operations than by default.
            if not (half := len(ranges) // 2):
                raise
            first = await self._count(ranges[:half], revision)
            return first + await self._count(ranges[half:], revision)
        return [page.count for page in result.responses]
