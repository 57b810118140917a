# Generated from petcd/client/aio/recipes/inventory.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Counts, lists, revives and deletes the jobs of a queue by state.

A job is running if its claim has a value. It is delayed if its due time is in the future, or if its
claim is empty, which is how releases before 0.7.0 stored a delay. Other jobs are waiting. A claim
without a lease or without a job is ignored.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from petcd.client import errors as e
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.cluster_clock import read_clock
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import QueueKeys
from petcd.client.blocking.recipes.lookup import READ_JOBS_MAX, Lookup, pages
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.codecs import to_bytes, to_text
from petcd.client.identity import parse_identity
from petcd.client.job_reports import JobCounts, JobInfo, JobState, JobWorker
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Delete, Get, Key, Txn

PAGE_KEYS, PURGE_JOBS = 100, 30
"""The jobs per read and per deletion. By default, a transaction may have 128 operations."""
FIRST_PAGE_KEYS, PAGE_BYTES = 8, 4 << 20
"""A listing learns the size of the values from a short page, and then aims at this page size."""
PURGE_LISTED_JOBS = 3000
"""A purge lists this many jobs, and deletes the last ones first. At the front, it would keep
finding jobs that workers have just taken."""
NO_REASON = "no error was stored: the store had no room, or the worker was older than 0.8.0"


def limit_after(page: Page[bytes]) -> int:
    """Return how many values like those of `page` fit in PAGE_BYTES."""
    return max(1, PAGE_BYTES * len(page) // (1 + sum(len(pair.raw_value) for pair in page)))


class Inventory[V]:
    """The jobs of one queue. Each request has the client's timeout."""

    def __init__(self, context: RecipeContext[V], keys: QueueKeys) -> None:
        self._context = context
        self._keys = keys
        self._lookup = Lookup(context, keys)

    def counts(self, revision: int) -> JobCounts:
        """Count the jobs at `revision`. Raises Compacted."""
        keys, states = self._keys, Counter[JobState]()
        now = self._now_ms()
        later = Get(start=keys.due_after(now), end=keys.later + job_keys.END)
        ranges = [Get(prefix=keys.jobs), Get(prefix=keys.dead), later]
        jobs, dead, states["delayed"] = self._count(ranges, revision)
        for claims in self._pages(keys.claims, Get(revision=revision, limit=PAGE_KEYS)):
            wanted = [keys.jobs + each.key.removeprefix(keys.claims) for each in claims]
            found = self._count([Get(start=x, end=x + "\0") for x in wanted], revision)
            for key, claim, exists in zip(wanted, claims, found, strict=True):
                states[self._state(key, None, now)] -= exists
                states[self._state(key, claim, now)] += exists
        delayed, running = states["delayed"], states["running"]
        return JobCounts(jobs - delayed - running, delayed, running, dead)

    def _now_ms(self) -> int:
        return (read_clock(self._context)).time_ms

    def _state(self, key: str, claim: KeyValue[bytes] | None, now_ms: int) -> JobState:
        if key.startswith(self._keys.dead):
            return "dead"
        if claim is not None and claim.lease:
            return "running" if claim.raw_value else "delayed"
        return "delayed" if self._keys.due_ms(key) > now_ms else "waiting"

    def oldest_age(self) -> float | None:
        """Return the seconds since the push of the oldest job that is not delayed or dead."""
        keys, now_ms = self._keys, self._now_ms()
        oldest, start = list[KeyValue[bytes]](), keys.jobs
        while start < keys.later and (
            first := self._page(Get(start=start, end=keys.later, keys_only=True, limit=1))
        ):
            oldest += first
            priority = keys.place(first[0].key).partition("/")[0]
            start = f"{keys.jobs}{priority}0"  # "0" follows "/".
        places = [keys.place(job.key) for job in oldest]
        due = Get(start=keys.later, end=keys.due_after(now_ms), keys_only=True, limit=READ_JOBS_MAX)
        for page in pages(self._context, due):
            places += [keys.place(job.key) for job in page]
        times_ms = [push.time_ms for place in places if (push := job_keys.push_of(place))]
        if not places or len(times_ms) < len(places):
            return None
        return max(now_ms - min(times_ms), 0) / 1000

    def jobs(self, *, dead: bool) -> Iterator[JobInfo[V]]:
        """Yield either the dead jobs or the others, in the order of their keys."""
        prefix = self._keys.dead if dead else self._keys.jobs
        wanted = Get(start=prefix, end=prefix + job_keys.END, limit=FIRST_PAGE_KEYS)
        while page := self._page(wanted):
            yield from self._describe(list(page))
            if not page.more:
                return
            limit = min(PAGE_KEYS, limit_after(page))
            wanted = replace(wanted, start=page[-1].key + "\0", limit=limit)

    def get(self, id: str) -> JobInfo[V] | None:
        """Return the job with `id`, if it exists."""
        pair = self.read(id)
        return None if pair is None else (self._describe([pair]))[0]

    def read(self, id: str) -> KeyValue[bytes] | None:
        """Return the key and value of the job with `id`, if it exists."""
        while found := (self._lookup.by_id(id))[0]:
            if pair := self._context.send(kv.get(self._context.raw, found.key)):
                return pair
        return None

    def _describe(self, pairs: list[KeyValue[bytes]]) -> list[JobInfo[V]]:
        keys, jobs = self._keys, list[JobInfo[V]]()
        errors = self._read([keys.error(each.key) for each in pairs])
        claims = self._read([keys.claim(each.key) for each in pairs])
        now_ms = self._now_ms()
        for pair, error, claim in zip(pairs, errors, claims, strict=True):
            state, place = self._state(pair.key, claim, now_ms), keys.place(pair.key)
            text = None if error is None else to_text(error.raw_value)
            job = JobInfo(
                self._context.with_codec(pair),
                state,
                job_keys.priority(place),
                last_error=text or NO_REASON if state == "dead" else text,
                id=job_keys.job_id(place),
                attempts=job_keys.deliveries(pair),
                worker=_worker(claim.raw_value) if claim and state == "running" else None,
            )
            jobs.append(job)
        return jobs

    def revive(self, writer: Writer, dead: Iterable[KeyValue[bytes]]) -> int:
        """Move the `dead` jobs that are unchanged back to the queue, and return their number."""
        keys, revived = self._keys, 0
        for pair in dead:
            key = keys.jobs + job_keys.original(keys.place(pair.key))
            moving = keys.moving(pair, key, pair.lease)
            unchanged = [Key(pair.key).revision == pair.revision]
            reviving = Txn(unchanged, [*moving[:2], Delete(keys.error(key))])
            revived += writer.move(reviving, moving[2:], self._context.deadline(None))
        return revived

    def change(self, writer: Writer, job: JobInfo[bytes], *, revives: bool) -> bool:
        """Revive or delete a listed job, unless it runs or has changed. Return whether it was done.

        A group's unread message is no job yet, and stays in its topic.
        """
        keys, pair = self._keys, job.pair
        if revives:
            return job.state == "dead" and bool(self.revive(writer, [pair]))
        is_idle = job.state != "running" and pair.key.startswith((keys.jobs, keys.dead))
        return is_idle and bool(self._delete(writer, [pair]))

    def cancel(self, writer: Writer, id: str) -> bool:
        """Delete the job with `id`, unless it is running. Return whether it was deleted."""
        while job := (self._lookup.by_id(id))[0]:
            claim = self._context.send(kv.get(self._context.raw, self._keys.claim(job.key)))
            if self._state(job.key, claim, 0) == "running":
                return False
            if self._delete(writer, [job]):
                return True
        return False

    def purge(self, writer: Writer, states: Collection[str]) -> int:
        """Delete the jobs that are in `states`, and return their number."""
        keys, purged = self._keys, 0
        began = self._context.revision(keys.jobs)
        for prefix in {keys.dead if state == "dead" else keys.jobs: None for state in states}:
            for listed in self._listings(prefix):
                jobs = [pair for pair in reversed(listed) if pair.revision <= began]
                for start in range(0, len(jobs), PURGE_JOBS):
                    batch = jobs[start : start + PURGE_JOBS]
                    purged += self._delete(writer, self._select(batch, states))
        return purged

    def _listings(self, prefix: str) -> Iterator[list[KeyValue[bytes]]]:
        listed: list[KeyValue[bytes]] = []
        for page in self._pages(prefix, Get(keys_only=True, limit=READ_JOBS_MAX)):
            listed += page
            if len(listed) >= PURGE_LISTED_JOBS:
                yield listed
                listed = []
        yield listed

    def _select(
        self, jobs: list[KeyValue[bytes]], states: Collection[str]
    ) -> list[KeyValue[bytes]]:
        """Return the jobs that are unchanged and in `states`."""
        keys = self._keys
        if jobs[0].key.startswith(keys.dead):
            return jobs
        # A claim changes its job, so a job that is unchanged afterwards has no newer claim.
        claims = self._read([keys.claim(job.key) for job in jobs])
        found = self._read([job.key for job in jobs], keys_only=True)
        now = self._now_ms()
        return [
            job
            for job, stored, claim in zip(jobs, found, claims, strict=True)
            if stored and stored.revision == job.revision
            if self._state(job.key, claim, now) in states
        ]

    def _delete(self, writer: Writer, jobs: list[KeyValue[bytes]]) -> int:
        """Delete the jobs that are unchanged. A claim changes its job, so no running job is."""
        if not jobs:
            return 0
        keys, until = self._keys, self._context.deadline(None)
        deleting: list[Delete] = []
        for job in jobs:
            deleting += [Delete(job.key), Delete(keys.claim(job.key)), Delete(keys.error(job.key))]
            deleting += keys.unindexing(job.key)
        unchanged = [Key(job.key).revision == job.revision for job in jobs]
        leases = self._leases([job for job in jobs if job.key.startswith(keys.jobs)])
        counting = [put for lease, count in leases.items() for put in keys.counting(lease, -count)]
        try:
            if writer.delete(Txn(unchanged, deleting), until, counting):
                return len(jobs)
        except e.InvalidArgument:  # The server allows fewer operations than by default.
            if len(jobs) == 1:
                raise
        return sum([self._delete(writer, [job]) for job in jobs]) if len(jobs) > 1 else 0

    def _leases(self, jobs: list[KeyValue[bytes]]) -> Counter[int]:
        """Count the jobs by lease. etcd 3.7 returns a key's lease only with its value."""
        tallies = Get(prefix=self._keys.tallies, count_only=True)
        if not all(job.lease for job in jobs) and (self._page(tallies)).count:
            jobs = [job for job in self._read([x.key for x in jobs]) if job]
        return Counter(job.lease for job in jobs)

    def _page(self, wanted: Get) -> Page[bytes]:
        return self._context.send(kv.page(self._context.raw, wanted))

    def _pages(self, prefix: str, options: Get) -> Iterator[Page[bytes]]:
        return pages(self._context, replace(options, start=prefix, end=prefix + job_keys.END))

    def _read(self, keys: list[str], *, keys_only: bool = False) -> list[KeyValue[bytes] | None]:
        """Read `keys`, which are usually adjacent, as ranges (see `context`)."""
        found: dict[str, KeyValue[bytes]] = {}
        unread, limit = sorted(keys, key=to_bytes), len(keys)
        while unread:
            limit = min(2 * limit, READ_JOBS_MAX)
            wanted = Get(start=unread[0], end=unread[-1] + "\0", keys_only=keys_only, limit=limit)
            page = self._context.send(kv.page(self._context.raw, wanted))
            found |= {pair.key: pair for pair in page if pair.key in unread}
            unread = [key for key in unread if page.more and to_bytes(key) > page[-1].raw_key]
        return [found.get(key) for key in keys]

    def _count(self, ranges: list[Get], revision: int) -> list[int]:
        counting = Txn([], [replace(x, count_only=True, revision=revision) for x in ranges])
        try:
            result = self._context.send(txn.transaction(self._context.raw, counting))
        except e.InvalidArgument:  # The server allows fewer operations than by default.
            if not (half := len(ranges) // 2):
                raise
            first = self._count(ranges[:half], revision)
            return first + self._count(ranges[half:], revision)
        return [page.count for page in result.responses]


def _worker(claim: bytes) -> JobWorker | None:
    """Decode the value of a claim, which `claiming` describes."""
    identity, _, started_ms = claim.partition(b" ")[2].rpartition(b" ")
    host, pid = parse_identity(identity)
    if host is None or pid is None:
        return None
    return JobWorker(host, pid, int(started_ms) / 1000 if started_ms.isdigit() else None)
