"""Chooses the job that a worker tries to claim next.

Normally, a worker searches the queue and claims the first free job. In two cases, it keeps a run of
jobs from one search, and claims each of them in a later pull with a single request:

* The worker is alone. The claim requires that no job precedes it, so the order stays exact.
* The worker loses claims to others. Workers that all want the first job get only one job per round
  trip, so this one takes a run at a random offset among the first jobs of the same priority. The
  claim requires that no more urgent job exists, because even a claimed one can become free at any
  time. The offsets grow with each lost claim, and shrink with each complete run.

A run reserves nothing: its jobs stay available to every worker. It lies within the first
SPREAD_PER_CLIENT jobs per client of the queue, or the first SEARCH_JOBS. Larger offsets would save
requests, but applications rely on the order. A worker that keeps finding the same oldest job claims
it, so no job depends on chance.

`petcd.client.blocking.recipes.candidates` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf
from typing import Any, NamedTuple

from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.backlog import PROBE_JOBS, Backlog, Front
from petcd.client.aio.recipes.batching import BATCH_CALLS
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Key

SEARCH_JOBS, RUN_JOBS = 8, 24
"""The number of jobs that an ordinary search reads, and the length of the longest run."""
SPREAD_MIN = 4
"""The number of jobs among which a worker chooses after its first lost claim."""
SPREAD_PER_CLIENT = 24
"""The length of two runs. Among N jobs, at most N claims succeed per round trip. With few jobs per
client or short runs, the cost per job therefore grows with the number of workers."""
SPREAD_RUN_JOBS, SAMPLE_JOBS = 12, 12
"""The longest run of a competing worker, and the number of jobs that it reads at its offset."""
WIDE_SPREAD = 16
"""With larger offsets, a worker rarely wants the first jobs, and reads fewer of them."""
PASSES_MAX = 4
"""How often a worker passes over the same oldest job."""
COUNT_SEARCHES = 16
"""A competing worker counts the clients once in this many searches."""
PAUSE_CLAIMS = 8
"""A worker returns to the front if it has not pulled for this many times a claim's duration."""


class Candidate(NamedTuple):
    """A job without its value, and the conditions under which it is next."""

    pair: KeyValue[bytes]
    when: tuple[Comparison, ...] = ()


class Candidates:
    """The choices of one queue object. Report each claim with `won` or `lost`."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys, backlog: Backlog) -> None:
        self._io = context.io
        self._keys = keys
        self._backlog = backlog
        self._run: list[Candidate] = []
        self._expected = ""
        """The key that the next search finds first if this worker is alone."""
        self._is_alone = False
        self._spread = 0
        self._spread_until = inf
        self._spread_max = SEARCH_JOBS
        self._searches = COUNT_SEARCHES
        self._oldest, self._passes = "", 0
        self._losses = 0
        """The number of consecutive lost claims."""
        self._chosen_at = 0.0
        self._revisions_per_job = 0.0
        """An estimate that converts an offset to a place, because etcd has no offsets."""

    async def choose(
        self, search: Callable[[int, float], Awaitable[Front]], until: float
    ) -> Candidate | int:
        """Return a job. If there is none, return the revision after which a job may appear."""
        if self._spread and self._io.now() > self._spread_until:
            self._run, self._spread = [], 0
        if not self._run:
            is_wide = min(self._spread, self._spread_max) > WIDE_SPREAD
            limit = PROBE_JOBS if is_wide else SEARCH_JOBS
            front = await search(RUN_JOBS if self._is_alone else limit, until)
            if not front.free:
                self._spread = 0
                return front.revision
            self._run = await self._spread_out(front, until) if self._spread else self._first(front)
        self._chosen_at = self._io.now()
        return self._run.pop(0)

    def won(self) -> None:
        """Record that the chosen job was claimed."""
        now, self._losses = self._io.now(), 0
        self._spread_until = now + PAUSE_CLAIMS * (now - self._chosen_at)
        if not self._run:
            self._spread = self._spread * 7 // 8 if self._spread > SPREAD_MIN else 0

    def lost(self, candidate: Candidate) -> None:
        """Record that the claim failed."""
        if not candidate.when:  # The job was free a moment ago.
            self._spread = max(4 * self._spread, SPREAD_MIN)
            self._losses += 1
        self._run, self._is_alone, self._spread_until = [], False, inf

    def _first(self, front: Front) -> list[Candidate]:
        first, *others = front.free
        self._is_alone = first.key == front.head and (self._is_alone or first.key == self._expected)
        self._expected = others[0].key if others else ""
        run = [
            Candidate(pair, (Key(start=self._keys.jobs, end=pair.key).version == 0,))
            for pair in (others if self._is_alone else ())
        ]
        return [Candidate(first), *run]

    async def _spread_out(self, front: Front, until: float) -> list[Candidate]:
        priority = front.free[0].key.rpartition("/")[0] + "/"
        free = [pair for pair in front.free if pair.key.startswith(priority)]
        if self._spread > SEARCH_JOBS:
            await self._count_clients(until)
        self._spread = min(self._spread, self._spread_max)
        self._passes = self._passes + 1 if free[0].key == self._oldest else 0
        self._oldest = free[0].key
        spread = max(min(self._spread, front.available), 1) if self._passes < PASSES_MAX else 1
        length = SPREAD_RUN_JOBS if front.head.startswith(priority) else 1
        offset = int(self._io.random() * spread)
        offset -= offset % length  # Otherwise, few runs would include the oldest job.
        run = free[offset:spread] or await self._sample(free, offset, until)
        first, *others = (run or free[offset % len(free) :])[:length]
        is_next = Key(start=self._keys.jobs, end=priority + "\0").version == 0
        return [Candidate(first), *(Candidate(pair, (is_next,)) for pair in others)]

    async def _count_clients(self, until: float) -> None:
        self._searches += 1
        # A client is counted only after its first claim, so workers that start together count few.
        if self._searches >= COUNT_SEARCHES or self._losses > 1:
            limit = max(SPREAD_PER_CLIENT * await self._backlog.clients(until), SEARCH_JOBS)
            if limit <= self._spread_max:  # Otherwise, more workers may be starting.
                self._searches = 0
            self._spread_max = limit

    async def _sample(
        self, free: list[KeyValue[bytes]], wanted: int, until: float
    ) -> list[KeyValue[bytes]]:
        """Return consecutive free jobs about `wanted` jobs after the first, or no jobs.

        A revision leads to the start of a batch of jobs, and an index to a job within the batch.
        """
        first, last = self._keys.place(free[0].key), self._keys.place(free[-1].key)
        (batch, index), offset = job_keys.batch(last), len(free) - 1
        if not index or index + wanted - offset >= BATCH_CALLS:
            scale = self._revisions_per_job or job_keys.distance(first, last, 0) / len(free)
            scale, skipped = max(scale, 1 / BATCH_CALLS), job_keys.batch(first)[1]
            revisions = max(int((skipped + wanted) * scale), 1)
            start = job_keys.later(first, revisions)
            span, offset = await self._backlog.sample(first, start, SAMPLE_JOBS, until)
            measured = revisions / max(skipped + offset, 1) if span.jobs else scale / 2
            self._revisions_per_job = min(measured, 16 * scale)
            batch, index = job_keys.batch(span.last)
            if not index or offset + SAMPLE_JOBS > wanted:
                return span.free[: max(self._spread_max - offset, 0)]
            offset += SAMPLE_JOBS - 1
        start = f"{batch}.{(index + wanted - offset) % BATCH_CALLS:02}"
        span, offset = await self._backlog.sample(first, max(start, first), SAMPLE_JOBS, until)
        return span.free[: max(self._spread_max - offset, 0)]
