# Generated from petcd/client/aio/recipes/claim_scan.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Compares a queue's claims with their jobs, in as many requests as the pull's timeout allows.

Pages limit the memory that a request needs on the server. The first page also measures the link's
throughput. If further pages would take too many round trips, one request reads the remaining
claims. If that request would be too slow, the scan pauses. `stale_claims` decides when to scan.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from math import ceil, log2
from typing import NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.recipes.backlog import READ_JOBS_MAX, Span
from petcd.client.blocking.recipes.job_keys import END, QueueKeys
from petcd.client.blocking.recipes.pace import Pace
from petcd.client.results import KeyValue

PAGE_CLAIMS, PAGE_CLAIMS_MAX = READ_JOBS_MAX, 8 * READ_JOBS_MAX
"""The claims in the first page, and in each further page."""
GROWTH_MAX = 32
"""A read is at most this many times the last one, whose duration says little about larger reads."""
PAUSE_SHARE, FINISH_SHARE, TIMEOUT_SHARE = 0.5, 0.8, 0.9
"""Shares of a busy worker's time: for a scan that it cannot finish, for a scan that it expects to
finish, and after which it abandons a read."""
PAUSE_ROUND_TRIPS = 10
"""The time for a page, for storing the progress, and for a long search."""
SEARCH_ROUND_TRIPS, AMPLE_ROUND_TRIPS = 3, 12
"""A scan that has AMPLE_ROUND_TRIPS keeps SEARCH_ROUND_TRIPS for the case that it fails. With less
time, that reserve would prevent scans that can finish."""
SLOW_START_ROUND_TRIPS = 2.5
"""TCP's slow start adds about two round trips to a connection's first page, at any bandwidth."""


class Budget(NamedTuple):
    """The time for one check. An idle worker has no job to claim, so it may read until `until`."""

    began: float
    end: float
    """The time at which the worker has to claim a job."""
    until: float
    is_busy: bool

    def share(self, share: float) -> float:
        """Return the time after a share of the pull's remaining time, but at most `end`."""
        return min(self.began + (self.until - self.began) * share, self.end)


@dataclass
class Scan:
    """The first free jobs and the stale claims before the place `rest`."""

    keys: QueueKeys
    pace: Pace
    rest: str = ""
    free: list[KeyValue[bytes]] = field(default_factory=list)
    stale: list[KeyValue[bytes]] = field(default_factory=list)
    last_claim: str = ""
    """The place of the last claim that was read."""
    head: str = ""
    """The key of the queue's first job, if the scan began at the start of the queue."""

    @property
    def may_hide(self) -> bool:
        """Whether a stale claim can offset a free job in a search's counts. The stale claims before
        the queue's first job cannot, because a search reads them or counts from that job."""
        first = self.keys.claim(self.head) if self.head else ""
        return any(claim.key >= first for claim in self.stale)

    def run(self, budget: Budget) -> bool:
        """Read the remaining claims. Return False if a busy worker's time ran out first."""
        pace, reserve_s = self.pace, SEARCH_ROUND_TRIPS * self.pace.round_trip_s
        until, finish_by = budget.share(TIMEOUT_SHARE), budget.share(FINISH_SHARE)
        if is_ample := pace.allows(budget.end, AMPLE_ROUND_TRIPS):
            until = min(until, budget.end - reserve_s)
        if is_ample or self.rest:  # Only a search shows the free jobs before `rest`.
            finish_by = min(finish_by, budget.end - reserve_s)
        size, is_first = (
            0 if budget.is_busy and not pace.allows(budget.end, 1) else PAGE_CLAIMS,
            True,
        )
        while size:
            try:
                span = self._read(size, until if budget.is_busy else budget.until)
            except e.DeadlineExceeded:
                if budget.is_busy:
                    break
                raise
            if span.rest == END or (self.free and not span.claims_left):
                return True
            claims, size_max = span.claims_left + 1, GROWTH_MAX * size
            size = self._next_size(claims, finish_by, budget)
            if not size and is_first and self._fits_slow_start(claims, finish_by):
                size = claims
            size, is_first = min(size, size_max), False
        return False

    def _read(self, size: int, until: float) -> Span:
        keys = self.keys
        with self.pace.transferring(size):
            read = self.pace.read(keys.pages(self.rest, END, jobs=size, claims=size), until)
        jobs, claims = read.responses
        span = Span(keys, self.rest, END, jobs=jobs, claims=claims)
        places = {each.key.removeprefix(keys.claims): each for each in claims}
        self.free, self.last_claim = self.free or span.free, max(places, default=self.last_claim)
        self.stale += [places[place] for place in span.stale]
        self.head = self.head if self.rest else span.head
        next_claim = next((place for place in places if place >= span.rest), span.rest)
        self.rest = next_claim if self.free else span.rest
        return span

    def _next_size(self, claims: int, finish_by: float, budget: Budget) -> int:
        """Return how many of the remaining `claims` to read next, or 0 to pause."""
        allows, page = self.pace.allows, max(min(claims, PAGE_CLAIMS_MAX), PAGE_CLAIMS)
        if allows(finish_by, 2 * ceil(claims / page), claims):  # The factor is a margin.
            return page
        if allows(finish_by if budget.is_busy else self.pace.deadline(budget.until), 1, claims):
            return max(claims, page)
        pause_by = budget.share(PAUSE_SHARE)
        while page > PAGE_CLAIMS and not allows(pause_by, 1, page):
            page = max(page // 2, PAGE_CLAIMS)
        has_time = allows(pause_by, 1, page) and allows(budget.end, PAUSE_ROUND_TRIPS, page)
        return page if has_time or not budget.is_busy else 0

    def _fits_slow_start(self, claims: int, finish_by: float) -> bool:
        """Return whether slow start explains the first page, and lets `claims` arrive in time.
        Slow start doubles the throughput with each round trip."""
        doublings = ceil(log2(max(claims / PAGE_CLAIMS, 1)))
        is_explained = (
            self.pace.transfer_s(PAGE_CLAIMS) < SLOW_START_ROUND_TRIPS * self.pace.round_trip_s
        )
        return is_explained and self.pace.allows(finish_by, max(doublings, 1))
