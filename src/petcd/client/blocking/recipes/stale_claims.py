# Generated from petcd/client/aio/recipes/stale_claims.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Finds the free jobs that stale claims hide from the counts of `backlog`.

A claim becomes stale when its job expires or is deleted by hand, or when a copy of the keys drops
the leases. Each of these makes the tallies (see `tally`) differ from the stored jobs. When that
difference changes, a worker compares all claims with their jobs, and deletes the stale claims. It
stores the difference in `NAME/writers/verified`, so that other workers need not repeat this.

Clients before 0.6.0 also change the difference, which only causes more comparisons. Two changes can
cancel each other, and there can be too many tallies to read, so the stored difference expires. Only
a new worker assumes that a queue without a difference needs no comparison.

A comparison of many claims takes many round trips. A busy worker, which has a job to claim,
therefore announces its comparison in the same key, and other busy workers do not start one. An idle
worker ignores the announcement, because nothing would wake it if the comparing worker died.

A busy worker keeps enough time to claim its job. If its comparison does not fit into one search,
the worker stores its progress in the same key, and the next busy worker continues from there. The
progress has no lease, so that even workers that pull once a day complete a comparison. `tally`
deletes the key together with the tallies of an empty queue. A comparison continues even if the
difference has changed, because restarts could keep it from ever reaching the last jobs. It then
stores its old difference, so the next comparison finds a job that was hidden in the compared part.

    NAME/writers/verified   "DIFFERENCE", "comparing", or "paused DIFFERENCE at PLACE"
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.recipes import tally
from petcd.client.blocking.recipes.backlog import READ_JOBS_MAX, Front, Span
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import END, QueueKeys
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.codecs import to_bytes, to_text
from petcd.client.requests import txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

BUSY_S, BUSY_SEARCHES = 1.0, 8
"""A worker that finds other jobs looks for hidden jobs only after both this time and this number
of searches, or after VERIFIED_S."""
VERIFIED_S = 60
ANNOUNCED_S = 5
"""How long an abandoned comparison can keep other busy workers from starting their own."""
TIME_SHARE = 0.5
"""A busy worker reads a further page only if the read should end within this share of the search's
time."""
TIME_SHARE_AT_LIMIT = 0.8
"""Replaces TIME_SHARE if a tenant limit leaves no space to store the progress."""
# The round trips that a busy worker must have left for each step. A worker's first claim takes two
# round trips, because it needs a lease, and so does a write of an announcement or a difference.
ANNOUNCEMENT_ROUND_TRIPS = 9
AFTER_PAGE_ROUND_TRIPS = 6
DIFFERENCE_ROUND_TRIPS = 5
PROGRESS_ROUND_TRIPS = DELETION_ROUND_TRIPS = 4
FIRST_PAGE_ROUND_TRIPS = 3
PAGE_CLAIMS, PAGE_CLAIMS_MAX = READ_JOBS_MAX, 8 * READ_JOBS_MAX
"""The claims in the first read. Each further read doubles them, to save round trips."""
DELETED_CLAIMS = 10
"""The most claims that one comparison deletes."""
TXN_CLAIMS = 5
"""The claims per deletion. They fit the `--max-txn-ops=5` that a push needs."""
_REJECTED = (e.ResourceExhausted, e.NotFound, e.InvalidArgument)
_ANNOUNCEMENT = b"comparing"
_PROGRESS = re.compile(rb"paused (.*?) at (.*)", re.DOTALL)


@dataclass
class _Comparison:
    """The first free jobs and the stale claims before the place `rest`."""

    difference: bytes
    revision: int = 0
    """The revision at which this comparison's announcement or progress was stored, or 0."""
    is_rejected: bool = False
    """Whether the server rejected the announcement."""
    recent_until: float = inf
    """Until this time, an idle worker may continue the comparison after a failed request. Later,
    the worker restarts the comparison, because a job may have become free in the compared part."""
    rest: str = ""
    free: list[KeyValue[bytes]] = field(default_factory=list)
    stale: list[KeyValue[bytes]] = field(default_factory=list)


class _Budget(NamedTuple):
    """The time for one check. An idle worker has no job to claim, so it may use all of it."""

    began: float
    round_trip_s: float
    until: float
    is_busy: bool

    def latest(self, round_trips: int) -> float:
        """Return the last time at which the worker still has `round_trips` left."""
        return self.until - round_trips * self.round_trip_s if self.is_busy else inf

    def pages_end(self, share: float) -> float:
        """Return the time by which the pages should have been read."""
        share_end = self.began + (self.until - self.began) * share if self.is_busy else inf
        return min(share_end, self.latest(AFTER_PAGE_ROUND_TRIPS))


def _paused(verified: KeyValue[bytes] | None) -> _Comparison | None:
    """Return the comparison whose progress is stored in `verified`, if any."""
    if verified is None or not (found := _PROGRESS.fullmatch(verified.raw_value)):
        return None
    return _Comparison(found[1], verified.revision, recent_until=-inf, rest=to_text(found[2]))


def _unused(stale: list[KeyValue[bytes]]) -> list[KeyValue[bytes]]:
    """Return the stale claims that may be deleted. A worker whose job expired while it ran keeps
    its claim, because `Job.guard` depends on the claim."""
    return [claim for claim in stale if not (claim.lease and claim.raw_value)]


class StaleClaims:
    """The checks of one worker. Only one may run at a time."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys, writer: Writer) -> None:
        self._context = context
        self._keys = keys
        self._writer = writer
        self._check_at = -inf
        self._searches = 0
        self._assumed, self._assumed_until = b"0", context.until(VERIFIED_S)
        """A difference that needs no comparison for now, although it is not stored."""
        self._unfinished: _Comparison | None = None

    def correct(self, front: Front, until: float, *, is_busy: bool = False) -> Front:
        """Return `front`, or the free jobs that its search has missed.

        `is_busy` says that the worker has a job to claim even if `front` has none.
        """
        now, is_busy = self._context.io.now(), is_busy or bool(front.free)
        self._searches += 1
        check_at = self._check_at + (VERIFIED_S if self._searches < BUSY_SEARCHES else 0)
        if not front.has_skipped or (is_busy and now < check_at):
            return front
        self._searches = 0
        free, stale = front.free, list[KeyValue[bytes]]()
        difference, verified = self._difference(until)
        budget = _Budget(now, self._context.io.now() - now, until, is_busy)
        self._unfinished = self._due_comparison(difference, verified, budget)
        if comparison := self._unfinished:
            is_complete = self._compare(comparison, budget)
            free, stale = comparison.free, comparison.stale
            if is_complete or _unused(stale):
                self._unfinished = None
                self._record(comparison, budget)
            else:
                comparison.free, comparison.recent_until = [], -inf
                if self._pause(comparison, budget):
                    self._unfinished = None
                self._searches, now = BUSY_SEARCHES, self._context.io.now()
        if not free or (front.free and front.free[0].key <= free[0].key):
            self._check_at = now + BUSY_S
            return front
        self._check_at = -inf if stale else now + BUSY_S
        return Front(free[:1], front.revision)

    def _due_comparison(
        self, difference: bytes, verified: KeyValue[bytes] | None, budget: _Budget
    ) -> _Comparison | None:
        """Return the comparison that this worker has to start or continue, if any."""
        now, earlier = self._context.io.now(), self._unfinished
        assumed = self._assumed if now < self._assumed_until else None
        known = verified.raw_value if verified and verified.lease else assumed
        if known == difference or not self._has_time(FIRST_PAGE_ROUND_TRIPS, budget):
            return None
        if not budget.is_busy:
            if earlier and now < earlier.recent_until and earlier.difference == difference:
                return earlier
            return _Comparison(difference)
        revision = verified.revision if verified else 0
        if known == _ANNOUNCEMENT and not (earlier and earlier.revision == revision):
            return None
        # If the difference has changed, recording the old one causes the next comparison.
        comparison = earlier or _paused(verified) or _Comparison(difference)
        if self._has_time(ANNOUNCEMENT_ROUND_TRIPS, budget):
            unchanged = [Key(self._keys.verified).revision == revision]
            announced = self._store(_ANNOUNCEMENT, ANNOUNCED_S, unchanged, budget.until)
            if announced == 0:
                return None
            comparison.is_rejected = announced is None
            comparison.revision = announced or comparison.revision
        return comparison

    def _difference(self, until: float) -> tuple[bytes, KeyValue[bytes] | None]:
        """Describe how the tallies differ from the jobs. Also return the stored description."""
        keys = self._keys
        reads = [
            Get(prefix=keys.tallies, limit=tally.PAGE_KEYS),
            Get(prefix=keys.jobs, count_only=True),
            Get(keys.lost),
            Get(keys.verified),
        ]
        page, jobs, lost, verified = self._send(Txn([], reads), until)
        settled = sum(tally.totals(lost))
        missing = tally.balance(list(page)) + settled - jobs.count
        difference = b"over %d" % settled if page.more else b"%d" % missing
        if any(pair.key.endswith("/timer") and not pair.lease for pair in page):
            difference += b" in a copy"
        return difference, verified

    def _compare(self, comparison: _Comparison, budget: _Budget) -> bool:
        """Read the remaining claims. Return False if the time ran out first."""
        keys, size, now = self._keys, PAGE_CLAIMS, self._context.io.now
        stop_at = budget.pages_end(TIME_SHARE_AT_LIMIT if comparison.is_rejected else TIME_SHARE)
        while True:
            began, reads = now(), keys.pages(comparison.rest, END, jobs=size, claims=size)
            jobs, claims = self._send(Txn([], reads), budget.until)
            span = Span(keys, comparison.rest, END, jobs=jobs, claims=claims)
            places = {each.key.removeprefix(keys.claims): each for each in claims}
            comparison.free = comparison.free or span.free
            comparison.stale += [places[place] for place in span.stale]
            if span.rest == END or (comparison.free and not span.claims_left):
                return True
            next_claim = next((place for place in places if place >= span.rest), span.rest)
            comparison.rest = next_claim if comparison.free else span.rest
            if now() < comparison.recent_until:
                comparison.recent_until = self._context.until(VERIFIED_S)
            next_size = max(min(2 * size, span.claims_left + 1, PAGE_CLAIMS_MAX), PAGE_CLAIMS)
            if now() + (now() - began) * max(next_size / size, 1) > stop_at:
                return False
            size = next_size

    def _pause(self, comparison: _Comparison, budget: _Budget) -> bool:
        """Leave the rest of a comparison to the next busy worker. Return whether that succeeded."""
        if comparison.is_rejected or not self._has_time(PROGRESS_ROUND_TRIPS, budget):
            return False
        # A claim that cannot be deleted yet may hide a job later, so no difference is verified.
        difference = b"unknown" if comparison.stale else comparison.difference
        progress = b"paused %s at %s" % (difference, to_bytes(comparison.rest))
        return bool(self._store(progress, None, [], budget.until))

    def _record(self, comparison: _Comparison, budget: _Budget) -> None:
        """Delete stale claims, or record that there are none."""
        key, stale, until = self._keys.verified, comparison.stale, budget.until
        if not stale:
            self._assumed = comparison.difference
            self._assumed_until = self._context.until(VERIFIED_S)
            has_time = self._has_time(DIFFERENCE_ROUND_TRIPS, budget)
            may_store = has_time and not comparison.is_rejected
            if may_store and self._store(comparison.difference, VERIFIED_S, [], until):
                return
        unused, deletions = _unused(stale)[:DELETED_CLAIMS], list[Txn]()
        if comparison.revision:  # Any worker may look for further hidden jobs.
            deletions.append(Txn([Key(key).revision == comparison.revision], [Delete(key)]))
        for start in range(0, len(unused), TXN_CLAIMS):
            batch = unused[start : start + TXN_CLAIMS]
            unchanged = [Key(claim.key).revision == claim.revision for claim in batch]
            deletions.append(Txn(unchanged, [Delete(claim.key) for claim in batch]))
        with suppress(*_REJECTED):
            for deletion in deletions:
                if self._has_time(DELETION_ROUND_TRIPS, budget):
                    self._send(deletion, until)

    def _has_time(self, round_trips: int, budget: _Budget) -> bool:
        return self._context.io.now() <= budget.latest(round_trips)

    def _store(
        self, value: bytes, ttl: float | None, when: list[Comparison], until: float
    ) -> int | None:
        """Write the key `verified`. Return its revision, 0 if a condition failed, or None if the
        write was rejected, as by a full store or a tenant limit."""
        with suppress(*_REJECTED):
            lease = None if ttl is None else self._writer.expiry_lease(ttl, until)
            # At a tenant limit, the key must not take the quota headroom that a claim needs.
            put = Put(self._keys.verified, value, lease=lease)
            with self._writer.optional("comparisons"):
                responses = self._send(Txn(when, [put, self._writer.headroom()]), until)
            return int(responses[0].revision) if responses else 0
        return None

    def _send(self, wanted: Txn, until: float) -> list[Any]:
        call = txn.transaction(self._context.raw, wanted)
        return (self._context.send(call, until)).responses
