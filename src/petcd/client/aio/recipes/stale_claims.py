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

A busy worker keeps enough time to claim its job. On a slow link, it therefore checks before its
search uses up the time. If the comparison does not fit into one search (see `claim_scan`), the
worker stores its progress in the same key, and the next busy worker continues from there. The
progress has no lease, so that even workers that pull once a day complete a comparison. `tally`
deletes the key together with the tallies of an empty queue. A comparison continues even if the
difference has changed, because restarts could keep it from ever reaching the last jobs. It then
stores its old difference, so the next comparison finds a job that was hidden in the compared part.

    NAME/writers/verified   "DIFFERENCE", "comparing", or "paused DIFFERENCE at PLACE"

`petcd.client.blocking.recipes.stale_claims` is generated from this file.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes import tally
from petcd.client.aio.recipes.backlog import Check, FirstFree, Front
from petcd.client.aio.recipes.claim_scan import AMPLE_ROUND_TRIPS, Budget, Scan
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.aio.recipes.pace import Pace
from petcd.client.aio.recipes.writer import Writer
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
# The round trips that must be left for each step: its own, those that must follow, and a margin.
ANNOUNCEMENT_ROUND_TRIPS = 14
PROGRESS_ROUND_TRIPS = 4
DIFFERENCE_ROUND_TRIPS = 3
DELETION_ROUND_TRIPS = 2
DELETED_CLAIMS = 10
"""The most claims that one comparison deletes."""
TXN_CLAIMS = 5
"""The claims per deletion. They fit the `--max-txn-ops=5` that a push needs."""
_REJECTED = (e.ResourceExhausted, e.NotFound, e.InvalidArgument)
_ANNOUNCEMENT = b"comparing"
_PROGRESS = re.compile(rb"paused (.*?) at (.*)", re.DOTALL)


@dataclass
class _Comparison:
    """A scan, and the difference that it is going to verify."""

    scan: Scan
    difference: bytes
    revision: int = 0
    """The revision at which this comparison's announcement or progress was stored, or 0."""
    is_announcing: bool = False
    """Whether the announcement got no response. The next one that the worker sees counts as its
    own, so that it does not wait for itself. At worst, two workers compare."""
    is_rejected: bool = False
    """Whether the server rejected the announcement."""
    recent_until: float = inf
    """Until this time, an idle worker may continue the comparison after a failed request. Later,
    the worker restarts the comparison, because a job may have become free in the compared part."""


class _Result(NamedTuple):
    """The first free job that a check has found, if any."""

    free: list[KeyValue[bytes]]
    is_exact: bool = False
    """Whether the check has read all jobs before that job, or else all jobs."""
    may_be_hidden: bool = False
    """Whether a stale claim could hide that job, and so further jobs."""


def _unused(stale: list[KeyValue[bytes]]) -> list[KeyValue[bytes]]:
    """Return the stale claims that may be deleted. A worker whose job expired while it ran keeps
    its claim, because `Job.guard` depends on the claim."""
    return [claim for claim in stale if not (claim.lease and claim.raw_value)]


class StaleClaims:
    """The checks of one worker. Only one may run at a time."""

    def __init__(
        self, context: RecipeContext[Any], keys: QueueKeys, writer: Writer, pace: Pace
    ) -> None:
        self._context = context
        self._keys = keys
        self._writer = writer
        self._pace = pace
        self._check_at = -inf
        self._searches = 0
        self._assumed, self._assumed_until = b"0", context.until(VERIFIED_S)
        """A difference that needs no comparison for now, although it is not stored."""
        self._unfinished: _Comparison | None = None
        self._searches_first = False
        """Whether the next check follows the search, which shows whether jobs are really hidden.
        Without time for both the search and the check, later jobs would overtake hidden jobs."""
        self._overdue: _Result | None = None
        """A job that an idle worker found when the pull had no time left to claim it."""

    async def front(
        self, search: Callable[[Check | None], Awaitable[Front]], until: float
    ) -> Front:
        """Return the result of `search`, or the free job that it has missed."""
        results: list[_Result] = []

        async def check_first(end: float) -> FirstFree:
            fits_both = self._pace.allows(end, AMPLE_ROUND_TRIPS)
            results.append(result := await self._check(end, until, is_busy=True))
            if result.is_exact and result.may_be_hidden:
                self._check_at, self._searches_first = -inf, fits_both
            return result.free if result.is_exact else None

        checks_first, self._searches_first = self._is_due() and not self._searches_first, False
        front = await search(check_first if checks_first else None)
        if results and (front := self._merge(front, results[0])).free:
            return front
        # Before an idle worker waits, it has to read the difference after the counts.
        return await self.correct(front, until)

    async def correct(self, front: Front, until: float, *, is_busy: bool = False) -> Front:
        """Return `front`, or the free job that its search has missed.

        `is_busy` says that the worker has a job to claim even if `front` has none.
        """
        if overdue := self._overdue:  # The claim's transaction checks that the job is still free.
            self._overdue = None
            front = self._merge(front, overdue)
        is_busy = is_busy or bool(front.free)
        if not front.has_skipped or (is_busy and not self._is_due()):
            self._searches += 1
            return front
        end = self._pace.search_end(until, has_job=is_busy)
        return self._merge(front, await self._check(end, until, is_busy=is_busy))

    def claimed(self) -> None:
        """Record that the worker has claimed a job."""
        self._overdue = None

    def _merge(self, front: Front, result: _Result) -> Front:
        if not result.free or (front.free and front.free[0].key <= result.free[0].key):
            return front
        if result.may_be_hidden:
            self._check_at = -inf
        return Front(result.free, front.revision)

    def _is_due(self) -> bool:
        pause_s = VERIFIED_S if self._searches + 1 < BUSY_SEARCHES else 0
        return self._context.io.now() >= self._check_at + pause_s

    async def _check(self, end: float, until: float, *, is_busy: bool) -> _Result:
        """Compare the claims with their jobs, unless that is known to be unnecessary."""
        budget, allows = Budget(self._context.io.now(), end, until, is_busy), self._pace.allows
        if is_busy and not allows(end, 1):
            return _Result([])
        # A busy worker with time for only one request reads the difference in one search, and the
        # pages in the following searches.
        if self._unfinished is None or not is_busy or allows(end, 2):
            self._unfinished = await self._due_comparison(budget)
        self._searches, self._check_at = 0, budget.began + BUSY_S
        if (comparison := self._unfinished) is None:
            return _Result([])
        scan = comparison.scan
        is_whole, is_complete = not scan.rest, await self._run(comparison, budget)
        free, is_exact = scan.free[:1], is_whole and (is_complete or bool(scan.free))
        is_among_claims = any(self._keys.place(job.key) < scan.last_claim for job in free)
        result = _Result(free, is_exact, may_be_hidden=is_among_claims and scan.may_hide)
        if free and not (is_busy or allows(self._pace.search_end(until, has_job=True), 0)):
            self._overdue = result
        if is_complete or _unused(scan.stale):
            self._unfinished = None
            await self._record(comparison, budget)
        else:
            scan.free, comparison.recent_until = [], -inf
            if await self._pause(comparison, budget):
                self._unfinished = None
            self._searches, self._check_at = BUSY_SEARCHES, self._context.until(BUSY_S)
        return result

    async def _run(self, comparison: _Comparison, budget: Budget) -> bool:
        start = comparison.scan.rest
        try:
            return await comparison.scan.run(budget)
        finally:
            if comparison.scan.rest != start and budget.began < comparison.recent_until:
                comparison.recent_until = self._context.until(VERIFIED_S)

    async def _due_comparison(self, budget: Budget) -> _Comparison | None:
        """Return the comparison that this worker has to start or continue, if any."""
        difference, verified = await self._difference(budget.until)
        now, earlier = self._context.io.now(), self._unfinished
        assumed = self._assumed if now < self._assumed_until else None
        known = verified.raw_value if verified and verified.lease else assumed
        if known == difference:
            return None
        if not budget.is_busy:
            if earlier and now < earlier.recent_until and earlier.difference == difference:
                return earlier
            return self._new(difference)
        revision = verified.revision if verified else 0
        if known == _ANNOUNCEMENT and earlier and earlier.is_announcing:
            earlier.revision, earlier.is_announcing = revision, False
        if known == _ANNOUNCEMENT and not (earlier and earlier.revision == revision):
            return None
        # If the difference has changed, recording the old one causes the next comparison.
        comparison = earlier or self._paused(verified) or self._new(difference)
        if self._pace.allows(budget.end, ANNOUNCEMENT_ROUND_TRIPS):
            unchanged = [Key(self._keys.verified).revision == revision]
            self._unfinished, comparison.is_announcing = comparison, True
            announced = await self._store(_ANNOUNCEMENT, ANNOUNCED_S, unchanged, budget.until)
            comparison.is_announcing = False
            if announced == 0:
                return None
            comparison.is_rejected = announced is None
            comparison.revision = announced or comparison.revision
        return comparison

    def _new(self, difference: bytes) -> _Comparison:
        return _Comparison(Scan(self._keys, self._pace), difference)

    def _paused(self, verified: KeyValue[bytes] | None) -> _Comparison | None:
        """Return the comparison whose progress is stored in `verified`, if any."""
        if verified is None or not (found := _PROGRESS.fullmatch(verified.raw_value)):
            return None
        scan = Scan(self._keys, self._pace, rest=to_text(found[2]))
        return _Comparison(scan, found[1], verified.revision, recent_until=-inf)

    async def _difference(self, until: float) -> tuple[bytes, KeyValue[bytes] | None]:
        """Describe how the tallies differ from the jobs. Also return the stored description."""
        keys = self._keys
        reads = [
            Get(prefix=keys.tallies, limit=tally.PAGE_KEYS),
            Get(prefix=keys.jobs, count_only=True),
            Get(keys.lost),
            Get(keys.verified),
        ]
        page, jobs, lost, verified = (await self._pace.read(reads, until)).responses
        settled = sum(tally.totals(lost))
        missing = tally.balance(list(page)) + settled - jobs.count
        difference = b"over %d" % settled if page.more else b"%d" % missing
        if any(pair.key.endswith("/timer") and not pair.lease for pair in page):
            difference += b" in a copy"
        return difference, verified

    async def _pause(self, comparison: _Comparison, budget: Budget) -> bool:
        """Leave the rest of a comparison to the next busy worker. Return whether that succeeded."""
        if comparison.is_rejected or not self._pace.allows(budget.end, PROGRESS_ROUND_TRIPS):
            return False
        # A claim that cannot be deleted yet may hide a job later, so no difference is verified.
        difference = b"unknown" if comparison.scan.stale else comparison.difference
        progress = b"paused %s at %s" % (difference, to_bytes(comparison.scan.rest))
        return bool(await self._store(progress, None, [], budget.until))

    async def _record(self, comparison: _Comparison, budget: Budget) -> None:
        """Delete stale claims, or record that there are none."""
        key, stale, until = self._keys.verified, comparison.scan.stale, budget.until
        if not stale:
            self._assumed = comparison.difference
            self._assumed_until = self._context.until(VERIFIED_S)
            has_time = self._pace.allows(budget.end, DIFFERENCE_ROUND_TRIPS)
            may_store = has_time and not comparison.is_rejected
            if may_store and await self._store(comparison.difference, VERIFIED_S, [], until):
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
                if self._pace.allows(budget.end, DELETION_ROUND_TRIPS):
                    await self._send(deletion, until)

    async def _store(
        self, value: bytes, ttl: float | None, when: list[Comparison], until: float
    ) -> int | None:
        """Write the key `verified`. Return its revision, 0 if a condition failed, or None if the
        write was rejected, as by a full store or a tenant limit."""
        with suppress(*_REJECTED):
            lease = None if ttl is None else await self._writer.expiry_lease(ttl, until)
            # At a tenant limit, the key must not take the quota headroom that a claim needs.
            put = Put(self._keys.verified, value, lease=lease)
            with self._writer.optional("comparisons", uses_writer=False):
                responses = await self._send(Txn(when, [put, self._writer.headroom()]), until)
            return int(responses[0].revision) if responses else 0
        return None

    async def _send(self, wanted: Txn, until: float) -> list[Any]:
        call = txn.transaction(self._context.raw, wanted)
        return (await self._context.send(call, until)).responses
