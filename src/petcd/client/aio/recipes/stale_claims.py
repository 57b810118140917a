"""Finds the free jobs that stale claims hide from the counts of `backlog`.

A claim becomes stale when its job expires or is deleted by hand, or when a copy of the keys drops
the leases. Each of these makes the tallies (see `tally`) differ from the stored jobs. When that
difference changes, a worker compares all claims with their jobs, and deletes the stale claims. It
stores the difference in `NAME/writers/verified`, so that other workers need not repeat this.

Clients before 0.6.0 also change the difference, which only causes more comparisons. Two changes can
cancel each other, and there can be too many tallies to read, so the stored difference expires. Only
a new worker assumes that a queue without a difference needs no comparison.

`petcd.client.blocking.recipes.stale_claims` is generated from this file.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes import tally
from petcd.client.aio.recipes.backlog import READ_JOBS_MAX, Front, Span
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import END, QueueKeys
from petcd.client.aio.recipes.writer import Writer
from petcd.client.requests import txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Delete, Get, Key, Put, Txn

BUSY_S, BUSY_SEARCHES = 1.0, 8
"""A worker that finds other jobs looks for hidden jobs only after both this time and this number
of searches, or after VERIFIED_S."""
VERIFIED_S = 60
PAGE_CLAIMS, DELETED_CLAIMS = READ_JOBS_MAX, 10
"""The claims per read, and the most that one comparison deletes."""
TXN_CLAIMS = 5
"""The claims per deletion. They fit the `--max-txn-ops=5` that a push needs."""


class StaleClaims:
    """The checks of one worker. Only one may run at a time."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys, writer: Writer) -> None:
        self._context = context
        self._keys = keys
        self._writer = writer
        self._check_at = -inf
        self._searches = 0
        self._new_until = context.io.now() + VERIFIED_S

    async def correct(self, front: Front, until: float, *, is_busy: bool = False) -> Front:
        """Return `front`, or the free jobs that its search has missed.

        `is_busy` says that the worker has a job to claim even if `front` has none.
        """
        now = self._context.io.now()
        self._searches += 1
        check_at = self._check_at + (VERIFIED_S if self._searches < BUSY_SEARCHES else 0)
        if not front.has_skipped or ((is_busy or front.free) and now < check_at):
            return front
        self._searches = 0
        free, stale = front.free, list[KeyValue[bytes]]()
        if difference := await self._new_difference(until):
            free, stale = await self._compare(until)
            with suppress(e.ResourceExhausted, e.NotFound, e.InvalidArgument):
                await self._record(difference, stale, until)
        if not free or (front.free and front.free[0].key <= free[0].key):
            self._check_at = now + BUSY_S
            return front
        self._check_at = -inf if stale else now + BUSY_S
        return Front(free[:1], front.revision)

    async def _new_difference(self, until: float) -> bytes | None:
        """Describe how the tallies differ from the jobs. Return None if that is already known."""
        keys = self._keys
        reads = [
            Get(prefix=keys.tallies, limit=tally.PAGE_KEYS),
            Get(prefix=keys.jobs, count_only=True),
            Get(keys.lost),
            Get(keys.verified),
        ]
        page, jobs, lost, verified = await self._send(Txn([], reads), until)
        settled = sum(tally.totals(lost))
        missing = tally.balance(list(page)) + settled - jobs.count
        difference = b"over %d" % settled if page.more else b"%d" % missing
        if any(pair.key.endswith("/timer") and not pair.lease for pair in page):
            difference += b" in a copy"
        assumed = b"0" if self._context.io.now() < self._new_until else None
        known = verified.raw_value if verified and verified.lease else assumed
        return None if difference == known else difference

    async def _compare(self, until: float) -> tuple[list[KeyValue[bytes]], list[KeyValue[bytes]]]:
        """Read all claims. Return the first free jobs and the stale claims."""
        keys, start = self._keys, ""
        free: list[KeyValue[bytes]] = []
        stale: list[KeyValue[bytes]] = []
        while True:
            reads = keys.pages(start, END, jobs=PAGE_CLAIMS, claims=PAGE_CLAIMS)
            jobs, claims = await self._send(Txn([], reads), until)
            span = Span(keys, start, END, jobs=jobs, claims=claims)
            places = {each.key.removeprefix(keys.claims): each for each in claims}
            free, start = free or span.free, span.rest
            stale += [places[place] for place in span.stale]
            if start == END or (free and not span.claims_left):
                return free, stale
            if free:
                start = next((place for place in places if place >= start), start)

    async def _record(self, difference: bytes, stale: list[KeyValue[bytes]], until: float) -> None:
        """Delete stale claims, or record that there are none. A worker whose job expired while it
        ran keeps its claim, because `Job.guard` depends on it."""
        if not stale:
            lease = await self._writer.expiry_lease(VERIFIED_S, until)
            await self._send(Txn([], [Put(self._keys.verified, difference, lease=lease)]), until)
        unused = [x for x in stale if not (x.lease and x.raw_value)][:DELETED_CLAIMS]
        for start in range(0, len(unused), TXN_CLAIMS):
            batch = unused[start : start + TXN_CLAIMS]
            unchanged = [Key(claim.key).revision == claim.revision for claim in batch]
            await self._send(Txn(unchanged, [Delete(claim.key) for claim in batch]), until)

    async def _send(self, wanted: Txn, until: float) -> list[Any]:
        call = txn.transaction(self._context.raw, wanted)
        return (await self._context.send(call, until)).responses
