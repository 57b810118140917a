# Generated from petcd/client/aio/recipes/pace.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Measures a worker's link, so that a pull sends only the requests that its timeout allows.

Counting jobs (see `backlog`) saves bytes, but takes more round trips than reading all claims. Which
of the two can finish in time depends on the link's latency and throughput. The measurements only
choose between correct searches. A wrong estimate can cost bytes, make a pull time out, or delay a
hidden job, but it cannot lose a job.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.waiting import Wait
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.requests import txn
from petcd.client.results import TransactionResult
from petcd.client.transactions import Get, Txn

LONG_ROUND_TRIPS = 40
"""With this much time, even the longest search leaves enough for a comparison of all claims."""
SAMPLES = 3
"""The fastest of this many requests is the round-trip time, so that one stall does not count."""
SAMPLE_CLAIMS = 512
"""A read of fewer claims counts as this many, because its duration shows mostly the jitter.
Such a read therefore cannot show that the throughput is higher than measured."""
JITTER_SHARE = 0.2
"""A large read may exceed the slowest sample by this share before its size counts as the cause."""
THROUGHPUT_S, THROUGHPUT_READS = 15, 8
"""A measured throughput expires after both this time and this number of reads, because a read
during an outage measures far too little."""
LIMITED_SEARCHES = 24
"""After two cancellations, this many searches expect that their callers allow no more time."""
SKIPPED_CLAIMS_MAX = 3
"""The next claim is sent even if it seems too late, which corrects an outdated estimate."""


class Pace:
    """The latency and the throughput of one queue object's reads.

    `waiters` returns the number of pulls that wait for the object's current search.
    """

    def __init__(
        self, context: RecipeContext[Any], writer: Writer, waiters: Callable[[], int]
    ) -> None:
        self._context = context
        self._now = context.io.now
        self._writer = writer
        self._waiters = waiters
        self._durations_s: deque[float] = deque(maxlen=SAMPLES)
        self._claim_s, self._measured_at = 0.0, -inf
        self._reads = 0
        """The number of reads since the throughput was measured."""
        self._attempt_s = self._attempt_end = inf
        self._searching_since = 0.0
        self._limit_s, self._limited_searches = inf, 0
        self._cancel_at = inf
        """When the caller is expected to cancel the current search."""
        self._was_cancelled = False
        self._skipped_claims = 0
        self.refill_round_trips = 0
        """The requests between a search that finds no job and the claim of a new job."""

    def begin(self, wait: Wait, began: float) -> None:
        """Record the start of a search, for an attempt that has waited for other pulls since
        `began`."""
        self._searching_since = self._now()
        is_limited = self._limited_searches > 0 and self._now() < wait.began + self._limit_s
        self._limited_searches -= 1
        limit_s = self._limit_s if is_limited else inf
        self._attempt_s = min(wait.attempt_s, limit_s)
        self._attempt_end, self._cancel_at = began + self._attempt_s, began + limit_s

    def cancelled_after(self, pull_s: float) -> None:
        """Record that a pull was cancelled during its search, as by `asyncio.timeout`.

        A pull cannot read such a deadline. Without this estimate, each pull could start the same
        requests, for which its caller has no time.

        Other pulls may have no limit, and only a search that assumes none can show that. The limit
        therefore needs two cancellations within LIMITED_SEARCHES and without a longer pull in
        between, and it is not renewed.
        """
        self._limit_s = pull_s
        if self._limited_searches < 0:  # This search has assumed no limit.
            is_second = self._was_cancelled and self._limited_searches >= -LIMITED_SEARCHES
            self._limited_searches = LIMITED_SEARCHES if is_second else 0
            self._was_cancelled = not is_second

    def finished_after(self, pull_s: float) -> None:
        """Record that a pull has finished a search this long after the pull's start."""
        if pull_s > (1 + JITTER_SHARE) * self._limit_s:
            self._was_cancelled, self._limited_searches = False, 0

    @property
    def is_slow(self) -> bool:
        """Whether even a new pull may have no time for all requests."""
        return self._attempt_s < LONG_ROUND_TRIPS * self.round_trip_s

    @property
    def round_trip_s(self) -> float:
        """The duration of a small request, or 0 before the first request."""
        return min(self._durations_s.copy(), default=0.0)

    @property
    def fastest_s(self) -> float:
        """The least time that a read or a write should take, or 0 before the first write."""
        return min(self.round_trip_s, self._writer.response_s)

    def skips_claim(self, until: float) -> bool:
        """Return whether a claim should not be sent, because its response would be too late.

        Undoing such a claim takes up to three requests, and delays the other pulls.
        """
        is_late = self._writer.next_end(self.fastest_s) > until
        skips = is_late and self._skipped_claims < SKIPPED_CLAIMS_MAX
        self._skipped_claims = self._skipped_claims + 1 if skips else 0
        return skips

    def read(self, reads: list[Get], until: float) -> TransactionResult[bytes]:
        """Send `reads` in one transaction, and measure the request."""
        call = txn.transaction(self._context.raw, Txn([], reads))
        result, duration_s = self._context.timed(call, until)
        self._durations_s.append(duration_s)
        self._reads += 1
        return result

    @property
    def is_confirmed(self) -> bool:
        """Whether more than one request has measured the round-trip time."""
        return len(self._durations_s) > 1

    @contextmanager
    def transferring(self, claims: int) -> Iterator[None]:
        """Surround a read of this many claims and their jobs, to measure the throughput.

        The read is no sample of the round-trip time.
        """
        began, samples_s = self._now(), self._durations_s.copy()
        latency_s = (1 + JITTER_SHARE) * max(samples_s, default=0)

        def claim_s() -> float:
            return max(self._now() - began - latency_s, 0) / max(claims, SAMPLE_CLAIMS)

        try:
            yield
        except BaseException as error:
            is_cancelled = not isinstance(error, Exception)
            if is_cancelled or isinstance(error, e.DeadlineExceeded):
                # Assume that half of the response has arrived.
                self._measure(max(2 * claim_s(), self.transfer_s(1)))
            raise
        self._durations_s = samples_s
        if claims >= SAMPLE_CLAIMS or claim_s() > self.transfer_s(1):
            self._measure(claim_s())

    def _measure(self, claim_s: float) -> None:
        self._claim_s, self._measured_at, self._reads = claim_s, self._now(), 0

    def deadline(self, until: float) -> float:
        """Return `until`, or the earlier time at which the caller is expected to cancel."""
        return min(until, self._cancel_at)

    def search_end(self, until: float, *, has_job: bool) -> float:
        """Return the time by which a search has to end, so that a claim can end by `until`."""
        claim_round_trips = 1 if self._writer.has_session else 2
        refill_round_trips = 0 if has_job else self.refill_round_trips
        return self.deadline(until) - (claim_round_trips + refill_round_trips) * self.round_trip_s

    def hurry_at(self, *, has_job: bool) -> float:
        """Like `search_end`, for the decision to read more so as to save round trips.

        The time that a pull has waited for a job does not count. If the rest of its time does not
        suffice, the next pull gets the job at the usual cost. The time that it has waited for other
        pulls counts, because the next pull would wait as long, so that every search could time out.
        """
        return self.search_end(self._attempt_end, has_job=has_job)

    def delays_others(self, round_trips: int, *, has_job: bool) -> bool:
        """Return whether `round_trips` more exceed this search's share of an attempt's time.
        Concurrent pulls search one after another, so longer searches make the last one time out."""
        if not (waiters := self._waiters()):
            return False
        end = self._searching_since + self._attempt_s / (1 + waiters)
        return not self.allows(self.search_end(end, has_job=has_job), round_trips)

    def allows(self, end: float, round_trips: int, claims: int = 0) -> bool:
        """Return whether requests that read `claims` in total should be finished by `end`."""
        return self._now() + round_trips * self.round_trip_s + self.transfer_s(claims) <= end

    def turn_allows(self, end: float, round_trips: int) -> bool:
        """Like `allows`, but counted from the start of this pull's turn."""
        return self._searching_since + round_trips * self.round_trip_s <= end

    def rules_out(self, end: float, claims: int) -> bool:
        """Return whether a measured throughput is too low to read `claims` by `end`."""
        return self.transfer_s(claims) > 0 and not self.allows(end, 1, claims)

    def transfer_s(self, claims: int) -> float:
        """Return the time that `claims` add to a read, or 0 if that has not been measured."""
        is_old = self._reads >= THROUGHPUT_READS and self._now() >= self._measured_at + THROUGHPUT_S
        return 0 if is_old else claims * self._claim_s
