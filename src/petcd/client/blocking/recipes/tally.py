# Generated from petcd/client/aio/recipes/tally.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Counts the jobs that expire, which the server deletes without telling any client.

    NAME/writers/tally/LEASE/+N     its version counts how often N jobs were attached to the lease
    NAME/writers/tally/LEASE/-N     likewise for jobs that were finished, purged or dead-lettered
    NAME/writers/tally/LEASE/timer  attached to the lease, so it is deleted with the lease's jobs
    NAME/writers/lost               "EXPIRED UNACCOUNTED": the totals of the deleted tallies

The transaction that adds or removes a job also updates its tally, so the balance of an expired
lease is the number of its expired jobs. A job without `max_age` has neither a lease nor a tally.
"""

import re
from contextlib import suppress
from itertools import groupby
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import END, QueueKeys
from petcd.client.blocking.recipes.key_count import Bound
from petcd.client.blocking.recipes.week_leases import WeekLeases
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Delete, Get, Key, Put, Txn

PAGE_KEYS = 40
"""The keys per read. One lease has at most 13."""
CHECK_S, CHECK_AGE_SHARE = 60, 0.1
"""The pause between two checks by one object: at most this time, and this share of `max_age`."""
TIME_SHARE = 0.25
"""A check starts no request after this share of the caller's time."""
_AMOUNT = re.compile(r"/([+-]\d{1,9})\Z")
_TOTALS = re.compile(rb"(\d+) (\d+)")


class Losses(NamedTuple):
    """The numbers of jobs that `JobCounts` describes under the same names."""

    expired: int = 0
    unaccounted: int = 0

    def plus(self, other: Losses) -> Losses:
        """Return the sum."""
        return Losses(self.expired + other.expired, self.unaccounted + other.unaccounted)


def totals(pair: KeyValue[bytes] | None) -> Losses:
    """Decode the key `QueueKeys.lost`."""
    found = pair and _TOTALS.fullmatch(pair.raw_value)
    return Losses(int(found[1]), int(found[2])) if found else Losses()


def balance(pairs: list[KeyValue[bytes]]) -> int:
    """Return the number of jobs that the tally keys `pairs` count as unfinished."""
    return sum(int(found[1]) * x.version for x in pairs if (found := _AMOUNT.search(x.key)))


def _prefix(pair: KeyValue[bytes]) -> str:
    return pair.key.rpartition("/")[0] + "/"


def _outcome(pairs: list[KeyValue[bytes]]) -> Losses | None:
    """Return the losses of one lease, or None if it may still have jobs."""
    missing = max(balance(pairs), 0)
    if missing and any(pair.key.endswith("/timer") for pair in pairs):
        return None
    return Losses(expired=missing)


class _Page(NamedTuple):
    tallies: list[list[KeyValue[bytes]]]
    rest: str
    """The first key of the next page, or "" after the last page."""


def _split(page: Page[bytes]) -> _Page:
    tallies = [list(pairs) for _, pairs in groupby(page, _prefix)]
    if not page.more:
        return _Page(tallies, "")
    partial = tallies.pop()
    return _Page(tallies, partial[0].key if tallies else page[-1].key + "\0")


class Tally:
    """Reads and deletes the tallies of one queue."""

    def __init__(
        self, context: RecipeContext[Any], keys: QueueKeys, weeks: WeekLeases, max_age: float
    ) -> None:
        self._context = context
        self._keys = keys
        self._pause_s = min(CHECK_S, max_age * CHECK_AGE_SHARE)
        self._check_at = -inf
        self._rest = ""
        self._weeks = weeks

    def losses(self, revision: int) -> Losses:
        """Return the losses up to `revision`, without writing. Raises Compacted."""
        call = kv.page(self._context.raw, Get(self._keys.lost, revision=revision))
        lost, start = totals(next(iter(self._context.send(call)), None)), self._keys.tallies
        while start:
            call = kv.page(self._context.raw, self._page(start, revision))
            tallies, start = _split(self._context.send(call))
            for pairs in tallies:
                lost = lost.plus(_outcome(pairs) or Losses())
        return lost

    def is_due(self) -> bool:
        """Return whether the pause after this object's last check has ended."""
        return self._context.io.now() >= self._check_at

    def check(self, until: float, start: str | None = None) -> None:
        """Log the losses in the page of tallies at `start`, and delete those that have no jobs.

        Each short-lived producer leaves a tally, so no fixed rate of deletions suffices. The next
        page is due immediately if this page had a tally to delete.

        Without `start`, check the next page. Raises a transient ClientError. A later call repeats
        whatever this call did not finish.
        """
        context, stop_at = self._context, self._share(until)
        self._check_at = context.io.now() + self._pause_s
        reads = [self._page(start or self._rest), Get(prefix=self._keys.jobs, count_only=True)]
        with suppress(e.PermissionDenied, e.ResourceExhausted, e.Compacted):
            read = context.send(txn.transaction(context.raw, Txn([], reads)), until)
            page, jobs = read.responses
            self._settle(_split(page), Bound(jobs.count, read.revision), stop_at, until)

    def check_counted(self, jobs: Bound, until: float, *, restart: bool = False) -> None:
        """Like `check`, but without a read-only transaction (see `context`), for a caller that has
        the exact number of `jobs`. Check the next page, or the first page with `restart`."""
        self._check_at = self._context.io.now() + self._pause_s
        stop_at, wanted = (
            self._share(until),
            self._page("" if restart else self._rest, jobs.revision),
        )
        with suppress(e.PermissionDenied, e.ResourceExhausted, e.Compacted):
            page = self._context.send(kv.page(self._context.raw, wanted), until)
            self._settle(_split(page), jobs, stop_at, until)

    def _settle(self, page: _Page, jobs: Bound, stop_at: float, until: float) -> None:
        """Delete the tallies that have no jobs. `page` must be from the revision of `jobs`."""
        self._delete_unused(page, jobs, stop_at, until)
        counted = [x.lease for pairs in page.tallies for x in pairs]  # Their jobs may be dead.
        self._weeks.detach(filter(None, counted), stop_at, until)
        if self._weeks.rest:
            self._check_at = -inf

    def _delete_unused(self, page: _Page, jobs: Bound, stop_at: float, until: float) -> None:
        for pairs in page.tallies:
            self._rest, lost = _prefix(pairs[0]), _outcome(pairs)
            if self._context.io.now() > stop_at:
                return
            # The tally of an empty queue still counts the jobs that a full store has removed.
            if lost is not None or not jobs.keys:
                self._delete(pairs, lost or Losses(), jobs, until)
                if page.rest:
                    self._check_at = -inf
        self._rest = page.rest

    def _share(self, until: float) -> float:
        now = self._context.io.now()
        return now + (until - now) * TIME_SHARE

    def _page(self, start: str, revision: int = 0) -> Get:
        prefix = self._keys.tallies
        return Get(start=start or prefix, end=prefix + END, limit=PAGE_KEYS, revision=revision)

    def _delete(
        self, pairs: list[KeyValue[bytes]], lost: Losses, jobs: Bound, until: float
    ) -> None:
        """Move a tally to the totals if it is unchanged since the count, and so only once."""
        context, keys, first = self._context, self._keys, pairs[0]
        prefix = _prefix(first)
        when = [
            Key(first.key).revision == first.revision,
            Key(prefix=prefix).revision < jobs.revision + 1,
        ]
        then: list[Delete | Put] = [Delete(prefix=prefix)]
        if any(lost):
            stored = context.send(kv.get(context.raw, keys.lost), until)
            when.append(Key(keys.lost).revision == (stored.revision if stored else 0))
            then.append(Put(keys.lost, b"%d %d" % totals(stored).plus(lost)))
        # This write must neither fail the caller's operation nor take all of its time.
        call = txn.transaction(context.raw, Txn(when, then))
        try:
            if not (context.once(call, self._share(until))).succeeded:
                return
        except e.TRANSIENT as error:
            if not isinstance(error, e.OutcomeUnknown):
                return
        if any(lost):
            LOGGER.error("%d job(s) of %r expired at max_age", lost.expired, keys.name)
