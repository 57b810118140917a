# Generated from petcd/client/aio/recipes/candidates.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Chooses the job that a worker tries to claim next.

Normally, a worker searches the queue and claims the first free job. In two cases, it keeps a run of
jobs from one search, and claims each of them in a later pull with a single request:

* The worker is alone. The claim requires that no job precedes it, so the order stays exact.
* The worker loses claims to others. Workers that all want the first job get only one job per round
  trip, so this one takes a run at a random offset among the first jobs of the same priority. The
  claim requires that no more urgent job exists, because even a claimed one can become free at any
  time. The offsets grow with each lost claim, and shrink with each complete run.

A run reserves nothing: its jobs stay available to every worker.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf, isqrt
from typing import Any, NamedTuple

from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.backlog import Backlog, Front
from petcd.client.blocking.recipes.batching import BATCH_CALLS
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import QueueKeys
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Key

SEARCH_JOBS, RUN_JOBS = 8, 24
"""The number of jobs that an ordinary search reads, and the length of the longest run."""
SPREAD_MIN, SPREAD_MAX = 4, 1000
"""The number of jobs among which a worker chooses after its first lost claim, and at most."""
SPREAD_PER_CLAIM = 64
"""Limits the offsets by the claims that a worker sees, so few workers stay near the front."""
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
        self._chosen_at = 0.0
        self._revisions_per_job = 0.0
        """An estimate that converts an offset to a place, because etcd has no offsets."""

    def choose(self, search: Callable[[int, float], Front], until: float) -> Candidate | int:
        """Return a job. If there is none, return the revision after which a job may appear."""
        if self._spread and self._io.now() > self._spread_until:
            self._run, self._spread = [], 0
        if not self._run:
            front = search(RUN_JOBS if self._is_alone else SEARCH_JOBS, until)
            if not front.free:
                self._spread = 0
                return front.revision
            self._run = self._spread_out(front, until) if self._spread else self._first(front)
        self._chosen_at = self._io.now()
        return self._run.pop(0)

    def won(self) -> None:
        """Record that the chosen job was claimed."""
        now = self._io.now()
        self._spread_until = now + PAUSE_CLAIMS * (now - self._chosen_at)
        if not self._run:
            self._spread = self._spread * 2 // 3 if self._spread > SPREAD_MIN else 0

    def lost(self, candidate: Candidate) -> None:
        """Record that the claim failed."""
        if not candidate.when:  # The job was free a moment ago.
            self._spread = min(max(4 * self._spread, SPREAD_MIN), SPREAD_MAX)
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

    def _spread_out(self, front: Front, until: float) -> list[Candidate]:
        priority = front.free[0].key.rpartition("/")[0] + "/"
        free = [pair for pair in front.free if pair.key.startswith(priority)]
        self._spread = min(self._spread, SPREAD_PER_CLAIM * (front.claims + 1))
        spread = max(min(self._spread, front.available), 1)
        length = min(isqrt(spread), RUN_JOBS) if front.head.startswith(priority) else 1
        # A sample rarely starts at the oldest job, so the first jobs get their share without one.
        if self._io.random() * spread > max(len(free), length):
            free = self._sample(free, spread, length, until) or free
        start = int(self._io.random() * min(len(free), spread))
        start -= start % length  # Otherwise, few runs would include the oldest job.
        first, *others = free[start : start + length]
        is_next = Key(start=self._keys.jobs, end=priority + "\0").version == 0
        return [Candidate(first), *(Candidate(pair, (is_next,)) for pair in others)]

    def _sample(
        self, free: list[KeyValue[bytes]], spread: int, length: int, until: float
    ) -> list[KeyValue[bytes]]:
        """Return consecutive free jobs from a random offset below about `spread`, or no jobs."""
        first, last = self._keys.place(free[0].key), self._keys.place(free[-1].key)
        scale = self._revisions_per_job or job_keys.distance(first, last, 0) / len(free)
        scale = max(scale, 1 / BATCH_CALLS)
        revisions = int(self._io.random() * spread * scale)
        # The jobs of one revision can only be reached by reading them all.
        limit = max(length, min(int(1 / scale), spread), SEARCH_JOBS)
        start = job_keys.later(first, revisions)
        span, offset = self._backlog.sample(first, start, limit, until)
        if not span.jobs:
            self._revisions_per_job = scale / 2
        elif revisions:
            self._revisions_per_job = min(revisions / max(offset, 1), 2 * scale)
        return span.free if offset <= 2 * spread else []
