"""Finds a free job on etcd and on members before 0.8.0.

One request reads all claims and the first jobs. The worker tries the free jobs in order, and
searches again when a claim fails. If it loses even the first job of a new list, other workers are
competing. It then shuffles the first jobs of the most urgent priority, until a list ends without a
conflict. The cost therefore grows with the number of running jobs, and the order is approximate.
Only the claim's transaction decides who gets a job.

`petcd.client.blocking.recipes.search` is generated from this file.
"""

from collections import deque
from contextlib import suppress
from typing import Any, NamedTuple

from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.requests import txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Comparison, Get, Key, Txn

LISTED_JOBS = 32
"""A search reads at least this many jobs in addition to the claimed jobs."""
JOBS_PER_WORKER, SHUFFLED_JOBS_MAX = 8, 512
"""After a conflict, a worker chooses among this many jobs per running job, up to the maximum.
etcd 3.6 loads the values of these jobs into memory despite `keys_only`."""
LIST_S = 1.0
"""How long a list is used. It lacks the jobs that other workers have requeued since the search."""


class Candidate(NamedTuple):
    """A job that was free, and the conditions under which the worker may claim it."""

    key: str
    when: list[Comparison]
    shows_race: bool
    """Whether a failed claim shows competition, and not only that the list is old."""


class NotFree(NamedTuple):
    """A search found no job to try at `revision`."""

    revision: int
    delayed: Page[bytes]
    """The first delayed job, if it is due soon."""
    is_rejected: bool = False
    """Whether a job may be free nevertheless."""


class Search:
    """The searches of one queue object. Tasks or threads may share it."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys) -> None:
        self._context = context
        self._keys = keys
        self._listed: deque[tuple[KeyValue[bytes], int, bool]] = deque()
        """The free jobs, each with the revision of its search and `Candidate.shows_race`."""
        self._listed_at = 0.0
        self._limit = LISTED_JOBS
        self._has_conflict = False

    def forget(self) -> None:
        """Make the next pull search again."""
        self._listed.clear()

    def lost(self, candidate: Candidate) -> None:
        """Record that a claim has failed."""
        self._has_conflict |= candidate.shows_race
        self.forget()

    async def next(self, delayed: Get, until: float, *, stop_before: str) -> Candidate | NotFree:
        """Return the job to try next.

        A search also reads `delayed`, and is rejected if that finds a key before `stop_before`.
        """
        if self._context.io.now() > self._listed_at + LIST_S:
            self.forget()
        while True:
            with suppress(IndexError):
                return self._candidate(*self._listed.popleft())
            if (none := await self._search(delayed, stop_before, until)) is not None:
                return none

    def _candidate(self, job: KeyValue[bytes], revision: int, shows_race: bool) -> Candidate:
        keys = self._keys
        when = [Key(job.key).version == job.version, Key(keys.claim(job.key)).lease == 0]
        if (end := _priority_prefix(job)) > keys.jobs:  # No more urgent job has been pushed.
            when.append(Key(start=keys.jobs, end=end).create_revision < revision + 1)
        return Candidate(job.key, when, shows_race)

    async def _search(self, delayed: Get, stop_before: str, until: float) -> NotFree | None:
        """List the first free jobs. Return None unless the pull has to do something else."""
        context, keys = self._context, self._keys
        reads = [
            Get(start=keys.jobs, end=keys.later, keys_only=True, limit=self._limit),
            Get(prefix=keys.claims),  # With `keys_only`, etcd 3.7 omits the leases.
            delayed,
        ]
        read = await context.send(txn.transaction(context.raw, Txn([], reads)), until)
        jobs, claims, first = read.responses
        if first and first[0].key < stop_before:
            return NotFree(read.revision, first, is_rejected=True)
        held = {claim.key for claim in claims if claim.lease}
        free = [job for job in jobs if keys.claim(job.key) not in held]
        running = len(held)
        shuffled = min(JOBS_PER_WORKER * (running + 1), SHUFFLED_JOBS_MAX)
        self._limit = len(held) + max(shuffled if self._has_conflict else 0, LISTED_JOBS)
        if not free:
            return None if jobs.more else NotFree(read.revision, first)
        if self._has_conflict:
            urgent = _priority_prefix(free[0])
            free = [job for job in free[:shuffled] if job.key.startswith(urgent)]
            free.sort(key=lambda _: context.io.random())
        if not self._listed:  # Otherwise a concurrent pull has already listed these jobs.
            is_shuffled, self._has_conflict = self._has_conflict, False
            self._listed_at = context.io.now()
            self._listed.extend([(x, read.revision, is_shuffled or x is free[0]) for x in free])
        return None


def _priority_prefix(job: KeyValue[bytes]) -> str:
    return job.key[: job.key.rfind("/") + 1]
