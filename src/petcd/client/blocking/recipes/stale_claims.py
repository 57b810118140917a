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
worker ignores the announcement, because nothing would wake it if the comparing worker died. A
comparison that does not fit into one search continues in a later search.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.recipes import tally
from petcd.client.blocking.recipes.backlog import READ_JOBS_MAX, Front, Span
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import END, QueueKeys
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.requests import txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

BUSY_S, BUSY_SEARCHES = 1.0, 8
"""A worker that finds other jobs looks for hidden jobs only after both this time and this number
of searches, or after VERIFIED_S."""
VERIFIED_S = 60
ANNOUNCED_S = 5
"""How long an abandoned comparison can keep other busy workers from starting their own."""
TIME_SHARE = 0.25
"""A busy worker reads no further page after this share of the search's time."""
PAGE_CLAIMS, PAGE_CLAIMS_MAX = READ_JOBS_MAX, 8 * READ_JOBS_MAX
"""The claims in the first read. Each further read doubles them, to save round trips."""
DELETED_CLAIMS = 10
"""The most claims that one comparison deletes."""
TXN_CLAIMS = 5
"""The claims per deletion. They fit the `--max-txn-ops=5` that a push needs."""
_REJECTED = (e.ResourceExhausted, e.NotFound, e.InvalidArgument)


@dataclass
class _Comparison:
    """The first free jobs and the stale claims before the place `rest`."""

    difference: bytes
    announced_at: int = 0
    """The revision of this worker's announcement, or 0."""
    recent_until: float = inf
    """Until this time, an idle worker may continue the comparison after a failed request. Later,
    the worker restarts the comparison, because a job may have become free in the compared part."""
    rest: str = ""
    free: list[KeyValue[bytes]] = field(default_factory=list)
    stale: list[KeyValue[bytes]] = field(default_factory=list)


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
        self._unfinished = self._due_comparison(until, is_busy=is_busy)
        if comparison := self._unfinished:
            stop_at = now + (until - now) * TIME_SHARE if is_busy else inf
            is_complete = self._compare(comparison, stop_at, until)
            free, stale = comparison.free, comparison.stale
            if is_complete or _unused(stale):
                self._unfinished = None
                with suppress(*_REJECTED):
                    self._record(comparison, until)
            else:
                comparison.free, comparison.recent_until = [], -inf
                self._searches, now = BUSY_SEARCHES, self._context.io.now()
        if not free or (front.free and front.free[0].key <= free[0].key):
            self._check_at = now + BUSY_S
            return front
        self._check_at = -inf if stale else now + BUSY_S
        return Front(free[:1], front.revision)

    def _due_comparison(self, until: float, *, is_busy: bool) -> _Comparison | None:
        """Return the comparison that this worker has to start or continue, if any."""
        difference, verified = self._difference(until)
        assumed = self._assumed if self._context.io.now() < self._assumed_until else None
        known = verified.raw_value if verified and verified.lease else assumed
        if known == difference:
            return None
        if earlier := self._unfinished:
            # If the difference has changed, recording the old one causes the next comparison.
            is_recent = self._context.io.now() < earlier.recent_until
            if is_busy or (is_recent and earlier.difference == difference):
                return earlier
        if is_busy:
            if known == (announcement := b"comparing " + difference):
                return None
            unchanged = Key(self._keys.verified).revision == (verified.revision if verified else 0)
            with suppress(*_REJECTED):
                revision = self._store(announcement, ANNOUNCED_S, [unchanged], until)
                return _Comparison(difference, revision) if revision else None
        return _Comparison(difference)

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

    def _compare(self, comparison: _Comparison, stop_at: float, until: float) -> bool:
        """Read the remaining claims. Return False if `stop_at` passed first."""
        keys, size = self._keys, PAGE_CLAIMS
        while True:
            reads = keys.pages(comparison.rest, END, jobs=size, claims=size)
            jobs, claims = self._send(Txn([], reads), until)
            span = Span(keys, comparison.rest, END, jobs=jobs, claims=claims)
            places = {each.key.removeprefix(keys.claims): each for each in claims}
            comparison.free = comparison.free or span.free
            comparison.stale += [places[place] for place in span.stale]
            if span.rest == END or (comparison.free and not span.claims_left):
                return True
            next_claim = next((place for place in places if place >= span.rest), span.rest)
            comparison.rest = next_claim if comparison.free else span.rest
            if self._context.io.now() < comparison.recent_until:
                comparison.recent_until = self._context.until(VERIFIED_S)
            if self._context.io.now() > stop_at:
                return False
            size = max(min(2 * size, span.claims_left + 1, PAGE_CLAIMS_MAX), PAGE_CLAIMS)

    def _record(self, comparison: _Comparison, until: float) -> None:
        """Delete stale claims, or record that there are none."""
        key, stale = self._keys.verified, comparison.stale
        if not stale:
            # A full store or a tenant limit can reject the write.
            self._assumed = comparison.difference
            self._assumed_until = self._context.until(VERIFIED_S)
            self._store(comparison.difference, VERIFIED_S, [], until)
        elif comparison.announced_at:  # Any worker may look for further hidden jobs.
            self._send(Txn([Key(key).revision == comparison.announced_at], [Delete(key)]), until)
        unused = _unused(stale)[:DELETED_CLAIMS]
        for start in range(0, len(unused), TXN_CLAIMS):
            batch = unused[start : start + TXN_CLAIMS]
            unchanged = [Key(claim.key).revision == claim.revision for claim in batch]
            self._send(Txn(unchanged, [Delete(claim.key) for claim in batch]), until)

    def _store(self, value: bytes, ttl: float, when: list[Comparison], until: float) -> int:
        """Write the key `verified`. Return its revision, or 0 if a condition failed."""
        put = Put(self._keys.verified, value, lease=self._writer.expiry_lease(ttl, until))
        # At a tenant limit, the key must not take the quota headroom that a claim needs.
        responses = self._send(Txn(when, [put, self._writer.headroom()]), until)
        return int(responses[0].revision) if responses else 0

    def _send(self, wanted: Txn, until: float) -> list[Any]:
        call = txn.transaction(self._context.raw, wanted)
        return (self._context.send(call, until)).responses
