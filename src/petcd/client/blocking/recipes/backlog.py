# Generated from petcd/client/aio/recipes/backlog.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Finds the first unclaimed jobs of a queue without reading the claimed jobs before them.

A job and its claim have the same place (see `job_keys`). A range of places with as many claims as
jobs therefore has no unclaimed job, and two counts suffice to skip it. A range with different
counts is split until one page covers it. The worker remembers where it found jobs, and cuts the
next search at these places, so most searches take one request. Other workers claim jobs in the
meantime, so an acknowledgment reads the last claim, and the last cut moves after that claim.

A search only proposes jobs, and the claim's transaction decides, so no count can cause a double
delivery. A stale claim, whose job has expired or which has no lease, can offset one unclaimed job
in the counts. The search reads the start of each range, where jobs expire first, and the jobs after
the last claim, and it cuts ranges at the stale claims that it finds. `stale_claims` finds the
others.

Each split takes a round trip. If the timeout of this pull, or of the pulls that wait for it, allows
no more of them, the search reads the unresolved ranges in one request. It omits a range if there is
time to split that range, or if the read would take too long at the throughput that `pace` measured.
A search that finds no job and has no time for `stale_claims` also reads the ranges with equal
counts, unless that read would take too long.

etcd counts all keys in a range, even if the request has a limit. In a long queue, a worker
therefore reads only a window at the front.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise, takewhile
from typing import NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.job_keys import END, QueueKeys
from petcd.client.blocking.recipes.pace import Pace
from petcd.client.results import KeyValue, Page, TransactionResult
from petcd.client.transactions import Get

PROBE_JOBS = 3
"""How many jobs and claims are read from a range that probably has no unclaimed job."""
CUT_JOBS = 9
"""Below this number of claimed jobs, reading them costs less than skipping them."""
PAGE_JOBS = 32
"""A range with fewer claims is read instead of split."""
PARTS = 6
"""The number of parts into which one request splits a range."""
SPLIT_ROUND_TRIPS = 3
"""The time for a split, for reading the part that remains, and for a margin. A split at the last
claim takes one more request."""
CHECK_ROUND_TRIPS = 2
"""The time to learn whether the claims need a comparison, and for its first page. If no job is
free, a second page can use the time that is reserved for a claim."""
CUTS_MAX = 4
"""The number of places that a worker remembers. Each adds two reads to a search's request."""
READ_JOBS_MAX = 512
"""The most free jobs in one read. etcd 3.6 loads their values into memory despite `keys_only`."""
SPARSE_JOBS = 64
"""The most keys per free job that a worker reads to list scattered jobs."""
SPREAD_JOBS = 64
"""`spread` reads about this many free jobs, because other workers claim some in the meantime, but
at most READ_JOBS_MAX claims between them."""
WINDOW_JOBS = 1000
"""The intended number of jobs in the window. It is narrowed when it has twice as many."""

Read = Callable[[list[Get], float], TransactionResult[bytes]]
"""Sends reads in one transaction, with a deadline."""
FirstFree = list[KeyValue[bytes]] | None
"""A list of the first free job, an empty list if no job is free, or None if that is unknown."""
Check = Callable[[float], FirstFree]
"""Looks for stale claims until a given time."""


class Span:
    """The first jobs and claims of the places from `start` to `end`, read at one revision."""

    def __init__(
        self, keys: QueueKeys, start: str, end: str, *, jobs: Page[bytes], claims: Page[bytes]
    ) -> None:
        self.start, self.end = start, end
        self.jobs, self.claims = jobs.count, claims.count
        pairs = {keys.place(each.key): each for each in jobs}
        leases = {each.key.removeprefix(keys.claims): each.lease for each in claims}
        self.head = jobs[0].key if jobs else ""
        self.rest = min(
            max(pairs) + "\0" if jobs.more else end, max(leases) + "\0" if claims.more else end
        )
        """The pages show all jobs and claims before this place."""
        seen = [place for place in pairs if place < self.rest]
        claimed = [place for place in leases if place < self.rest]
        self.free = [pairs[place] for place in seen if not leases.get(place)]
        self.passed = seen.index(keys.place(self.free[0].key)) if self.free else len(seen)
        """The number of claimed jobs before the first free job, or else before `rest`."""
        self.after_claims = claimed[-1] + "\0" if claimed else ""
        """The place after the last claim before `rest`, if any."""
        self.stale = [place for place in claimed if place not in pairs or not leases[place]]
        self.jobs_left, self.claims_left = jobs.count - len(seen), claims.count - len(claimed)
        self.is_balanced = self.jobs_left == self.claims_left and not (
            self.stale and self.stale[-1] == claimed[-1]  # More stale claims may follow.
        )
        self.has_free_job = self.jobs_left > self.claims_left
        """Whether the counts prove that a free job follows `rest`."""
        self.next_job = next((place for place in pairs if place >= self.rest), self.rest)


class Front(NamedTuple):
    """The result of a search."""

    free: list[KeyValue[bytes]]
    """The first unclaimed jobs, without their values."""
    revision: int
    """The revision of the first read. Only a watch from there sees every job that was missed."""
    head: str = ""
    """The key of the queue's first job, which may be claimed."""
    available: int = 0
    """The number of unclaimed jobs in the window."""
    has_skipped: bool = False
    """Whether the search relied on counts to skip jobs."""
    listed_before: str = ""
    """`free` omits no unclaimed job between its first job and this place."""
    later_claims: int = 0
    """The number of claimed jobs in the window that follow those of `free`."""
    upcoming: int = 0
    """About how many messages a consumer group has not copied into its queue yet."""


class Backlog:
    """One worker's searches of a queue. Only one search may run at a time."""

    def __init__(self, keys: QueueKeys, read: Read, pace: Pace) -> None:
        self._read_atomically = read
        self._pace = pace
        self._keys = keys
        self._cuts: list[str] = []
        """The remembered places, least recently used first."""
        self._window_end = END
        self._revision = 0
        self._after_claims = ""
        self._uncut_claims = 0
        """The number of claims that the next search reads, because no cut skips them."""
        self._scattered = ("", 0)
        """The place at which `spread` cuts a search, and how many claims it reads from there."""

    def front(self, limit: int, until: float, check: Check | None = None) -> Front:
        """Find the first unclaimed jobs. `limit` is the number that the caller would like.

        If the splits could leave no time for the caller's `check`, call it before the first split.
        """
        start, head, since, passed, claims = "", "", 0, 0, 0
        has_skipped, limit = False, max(limit, self._uncut_claims + PROBE_JOBS)
        self._uncut_claims, self._scattered = min(self._uncut_claims, CUT_JOBS), ("", 0)
        if self._after_claims > (last := max(self._cuts, default=END)):
            self._cuts.remove(last)
            self._remember(self._after_claims)
        self._after_claims = ""
        # Skipped jobs need a check. If there is no time for it, a few jobs are better read.
        has_time = self._pace.allows(self._pace.hurry_at(has_job=False), CHECK_ROUND_TRIPS)
        probe = PROBE_JOBS if has_time else CUT_JOBS
        while True:
            end = self._window_end
            cuts = sorted(cut for cut in self._cuts if start < cut < end)
            spans = self._read([start, *cuts, end], probe, limit, until)
            since, claims = since or self._revision, claims + sum(span.claims for span in spans)
            for span in spans[:-1]:
                if not span.jobs and not span.claims:
                    self._cuts.remove(span.end)
            while spans:
                span = spans.pop(0)
                head, passed = head or span.head, passed + span.passed
                if span.free:
                    self._found(span, passed)
                    available = sum(each.jobs - each.claims for each in (span, *spans))
                    later = span.claims_left + sum(each.claims for each in spans)
                    self._note_scatter(span, later - span.claims_left, passed, available)
                    return Front(span.free, since, head, available, has_skipped, span.rest, later)
                if span.stale and span.start:
                    self._remember(span.stale[0])
                has_job = any(each.free or each.has_free_job for each in (span, *spans))
                if span.jobs_left and not (has_job or has_skipped or self._may_skip(span, *spans)):
                    unread = [each for each in (span, *spans) if each.jobs_left]
                    spans = self._replace([span, *spans], unread, limit, until)
                elif self._is_unresolved(span):
                    self._confirm_pace(span, until, has_job=has_job)
                    is_hurried = self._is_hurried([span], has_job=has_job, has_check=bool(check))
                    if check and self._pace.is_slow and not is_hurried:
                        free = check(self._pace.search_end(until, has_job=has_job))
                        if free is not None:
                            return Front(free, since, head)
                        is_hurried = self._is_hurried([span], has_job=has_job)
                    check = None
                    if is_hurried:
                        spans = self._read_rest([span, *spans], limit, until, has_job=has_job)
                    else:
                        spans[:0] = self._split(span, limit, until)
                else:
                    passed += span.jobs_left
                    has_skipped = has_skipped or span.jobs_left > 0
            if end == END:
                if claims < CUT_JOBS:  # Reading so few claims saves the next search a check.
                    self._cuts, self._uncut_claims = [], claims
                return Front([], since, head, has_skipped=has_skipped)
            start, self._window_end = end, END

    def before(self, end: str, until: float) -> Front:
        """Find the first unclaimed jobs before the place `end`, where there probably are none."""
        cuts = sorted(cut for cut in self._cuts if cut < end)
        spans = self._read(["", *cuts, end], PROBE_JOBS, CUT_JOBS, until)
        head = next((span.head for span in spans if span.head), self._keys.jobs + end)
        has_skipped = False
        while spans and not (span := spans.pop(0)).free:
            if not span.jobs_left or span.is_balanced:
                has_skipped = has_skipped or span.jobs_left > 0
            elif self._is_hurried([span], has_job=True):
                spans = self._read_rest([span, *spans], PROBE_JOBS, until, has_job=True)
            else:
                spans[:0] = self._split(span, PROBE_JOBS, until)
        return Front(span.free, self._revision, head, 0, has_skipped, span.rest)

    def following(self, front: Front, limit: int, until: float) -> list[KeyValue[bytes]]:
        """Return up to `limit` unclaimed jobs from `front` on. If they are scattered among claimed
        jobs, read more keys, but at most SPARSE_JOBS for each unclaimed job of the window."""
        start, size = self._keys.place(front.free[0].key), min(limit, READ_JOBS_MAX)
        keys_left = max(min(SPARSE_JOBS * front.available, 4 * WINDOW_JOBS), limit)
        free: list[KeyValue[bytes]] = []
        while True:
            (span,) = self._read([start, END], 0, size, until)
            free, keys_left = free + span.free, keys_left - size
            if 2 * len(free) > min(limit, front.available) or span.rest == END or not keys_left:
                return free[:limit]
            # Other workers wait for the result, so use one read if few free jobs remain.
            is_sparse = span.jobs_left - span.claims_left <= READ_JOBS_MAX
            start, size = span.rest, keys_left if is_sparse else min(READ_JOBS_MAX, keys_left)

    def spread(self) -> None:
        """Prepare a search for a worker that competes without a plan.

        Counts reveal one scattered job at a time, so all workers would try the same job. A slow
        link has no time for a plan, so the search reads the claims between the free jobs there.
        """
        (first, claims), pace = self._scattered, self._pace
        if first and pace.is_slow and not pace.rules_out(pace.hurry_at(has_job=True), claims):
            self._cuts = [cut for cut in self._cuts if cut < first]
            self._remember(first)
            self._uncut_claims, self._after_claims = claims, ""

    def lookahead(self) -> list[Get]:
        """Return the reads that prepare the next search. This may run during a search."""
        return [self._last_claim(last)] if (last := max(self._cuts.copy(), default="")) else []

    def looked_ahead(self, pages: Sequence[Page[bytes]]) -> None:
        """Record the responses to `lookahead`. This may run during a search."""
        self._after_claims = self._after(pages[0][0]) if pages and pages[0] else ""

    def _confirm_pace(self, span: Span, until: float, *, has_job: bool) -> None:
        """Measure a second request before choosing a large read, because the first request may
        have stalled, as during an election."""
        pace = self._pace
        if pace.is_confirmed or span.claims_left <= WINDOW_JOBS:
            return
        has_time = has_job or pace.allows(pace.hurry_at(has_job=False), 2)
        if has_time and self._is_hurried([span], has_job=has_job, has_check=True):
            pace.read([Get(span.head, count_only=True)], until)

    def _is_unresolved(self, span: Span) -> bool:
        """Return whether the counts do not suffice to skip the rest of `span`."""
        return span.jobs_left > 0 and (span.end == self._window_end or not span.is_balanced)

    def _may_skip(self, *spans: Span) -> bool:
        """Return whether a search that finds no job should rely on the counts of `spans`.

        Counts need a check for stale claims, which can take more requests than reading the spans.
        The time of earlier searches in this turn does not count, or each lost race could make a
        worker read all claims. The read may use the time for a claim, because the worker remembers
        where it finds a job.
        """
        pace, end = self._pace, self._pace.hurry_at(has_job=False)
        if pace.turn_allows(end, 1 + CHECK_ROUND_TRIPS):
            return True
        return pace.rules_out(end + pace.round_trip_s, sum(span.claims_left for span in spans))

    def _is_hurried(self, spans: list[Span], *, has_job: bool, has_check: bool = False) -> bool:
        """Return whether one request should read the rest of `spans`, for lack of time to split."""
        pace, end = self._pace, self._pace.hurry_at(has_job=has_job)
        round_trips = SPLIT_ROUND_TRIPS + (spans[-1].end == self._window_end) + has_check
        claims = sum(span.claims_left for span in spans)
        if not pace.allows(end, round_trips):
            return not pace.rules_out(end, claims)
        is_faster = pace.transfer_s(claims) < pace.round_trip_s  # Splits take another request.
        return is_faster and pace.delays_others(round_trips, has_job=has_job)

    def _split(self, span: Span, limit: int, until: float) -> list[Span]:
        """Read the part of `span` that its pages did not show."""
        start, end = span.next_job, span.end
        if span.claims_left < PAGE_JOBS and end != self._window_end:
            return self._read([start, end], 0, span.claims_left + 1, until)
        if end == self._window_end:  # New jobs usually follow the last claim.
            (page,) = self._send([self._last_claim(start)], until)
            cuts = [self._after(each) for each in page]
            for cut in cuts:
                self._remember(cut)
            return self._read([start, *cuts, end], PROBE_JOBS, limit, until)
        width = job_keys.distance(start, end, self._revision)
        places = {job_keys.later(start, width * part // PARTS + 1) for part in range(1, PARTS)}
        cuts = sorted(cut for cut in {*places, job_keys.priority_end(start)} if start < cut < end)
        return self._read([start, *cuts, end], 1, 1 if cuts else 2 * PAGE_JOBS, until)

    def _read_rest(
        self, spans: list[Span], limit: int, until: float, *, has_job: bool
    ) -> list[Span]:
        """Replace the first span by its rest. The same request replaces further unresolved spans
        up to the first free job, as long as `_is_hurried` holds for all of them together."""
        unread: list[Span] = []
        for span in takewhile(lambda span: not span.free, spans):
            if self._is_unresolved(span):
                if unread and not self._is_hurried([*unread, span], has_job=has_job):
                    break
                unread.append(span)
            if span.has_free_job:
                break
        return self._replace(spans, unread, limit, until)

    def _replace(
        self, spans: list[Span], unread: list[Span], limit: int, until: float
    ) -> list[Span]:
        """Return `spans`, with each span in `unread` replaced by its rest. Send one request."""
        ranges = [(span.next_job, span.end, span.claims_left + limit) for span in unread]
        with self._pace.transferring(sum(span.claims_left for span in unread)):
            rests = self._read_ranges(ranges, until)
        if rests[-1].after_claims and rests[-1].end == self._window_end:
            self._remember(rests[-1].after_claims)
        replacements = dict(zip(unread, rests, strict=True))
        return [replacements.get(span, span) for span in spans]

    def _last_claim(self, start: str) -> Get:
        first, last = self._keys.claims + start, self._keys.claims + self._window_end
        return Get(
            start=first, end=max(last, first + "\0"), descending=True, keys_only=True, limit=1
        )

    def _after(self, claim: KeyValue[bytes]) -> str:
        return claim.key.removeprefix(self._keys.claims) + "\0"

    def _read(self, bounds: list[str], limit: int, last_limit: int, until: float) -> list[Span]:
        """Read the ranges between `bounds` in one request. The last range has its own limit."""
        ranges = [
            (start, end, last_limit if end == bounds[-1] else limit)
            for start, end in pairwise(bounds)
        ]
        return self._read_ranges(ranges, until)

    def _read_ranges(self, ranges: list[tuple[str, str, int]], until: float) -> list[Span]:
        """Read ranges, each with a start, an end and a limit, in one request."""
        reads: list[Get] = []
        for start, end, size in ranges:
            reads += self._keys.pages(start, end, jobs=size, claims=size)
        pages = iter(self._send(reads, until))
        return [
            Span(self._keys, start, end, jobs=next(pages), claims=next(pages))
            for start, end, _ in ranges
        ]

    def _send(self, reads: list[Get], until: float) -> list[Page[bytes]]:
        try:
            result = self._read_atomically(reads, until)
        except e.InvalidArgument:  # The server allows fewer operations than by default.
            if not (half := len(reads) // 4 * 2):  # The two reads of a span stay together.
                raise
            first, revision = self._send(reads[:half], until), self._revision
            rest = self._send(reads[half:], until)
            self._revision = revision  # See `Front.revision`.
            return first + rest
        self._revision = result.revision
        return result.responses

    def _found(self, span: Span, passed: int) -> None:
        """Move a cut to the first free job of `span`, and the window along with it."""
        first = self._keys.place(span.free[0].key)
        if span.start in self._cuts and span.start not in span.stale:
            self._cuts.remove(span.start)
        if passed >= (PROBE_JOBS if self._cuts else CUT_JOBS):
            self._remember(first)
        self._uncut_claims = 0 if self._cuts else min(max(passed, span.claims), CUT_JOBS)
        slides = span.end == self._window_end < job_keys.priority_end(first)
        if slides or span.jobs - span.claims > 2 * WINDOW_JOBS:
            width = job_keys.distance(first, span.end, self._revision)
            end = job_keys.later(first, int(width * min(WINDOW_JOBS / span.jobs, 2)) + 1)
            newest = job_keys.later(first, job_keys.distance(first, END, self._revision) + 1)
            self._window_end = min(end, newest) if width else END

    def _note_scatter(self, span: Span, later_claims: int, passed: int, available: int) -> None:
        claims = span.claims - span.passed + later_claims
        is_dense = claims < SPARSE_JOBS * available
        between = min(claims * SPREAD_JOBS // available, claims, READ_JOBS_MAX) if is_dense else 0
        self._scattered = self._keys.place(span.free[0].key), between + min(passed, SPREAD_JOBS)

    def _remember(self, place: str) -> None:
        cuts = [*(cut for cut in self._cuts if cut != place), place]
        if len(cuts) > CUTS_MAX:  # Keep the last place, which is the most expensive to find.
            cuts.remove(min(cuts[:2]) if cuts[0] == max(cuts) else cuts[0])
        self._cuts = cuts
