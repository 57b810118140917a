# Generated from petcd/client/aio/recipes/candidates.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Chooses the job that a worker tries to claim next.

Normally, a worker searches the queue and claims the first free job. There are three other cases:

* The worker is alone. It keeps a run of jobs from one search, and claims each of them in a later
  pull with a single request. The claim requires that no job precedes it, so the order stays exact.
  A worker that pulls before it has finished its last job therefore searches instead.
* The worker competes for a backlog. It claims the job of its ticket (see `plan`), and tickets are
  issued in delivery order. The plan misses jobs that become free later, and the jobs of unused
  tickets. A few workers search for those jobs, or all workers if the jobs are more urgent.
* The worker has lost a claim, and has no ticket. It chooses at random among the first SEARCH_JOBS
  free jobs that have the most urgent priority. If conflicts are rare, it first tries the next job.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import Any, NamedTuple, Protocol

from petcd.client.blocking.recipes.backlog import Backlog, Front
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import QueueKeys, priority_start
from petcd.client.blocking.recipes.plan import Draw, Ticket
from petcd.client.blocking.recipes.tickets import MISSED_MAX, Tickets
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Key, Operation

SEARCH_JOBS, RUN_JOBS = 8, 24
"""The number of jobs that an ordinary search reads, and the length of the longest run."""
UNCONTENDED_JOBS = 3
"""The number of jobs that a search reads right after an acknowledgment, if conflicts are rare."""
BACKLOG_JOBS = 16
"""With fewer free jobs, a worker neither joins nor renews a plan."""
FIRST_PLAN_JOBS = 80
"""The smallest backlog for which a worker starts a plan. Each worker needs about six requests to
join and leave a plan. Measured with 3 to 200 workers, a plan saves that many from this size on."""
LOSS_CLAIMS = 3
"""A worker needs a plan if it loses twice with fewer successful claims in between."""
SEARCH_TICKETS = 100
"""One in this many tickets causes a search, because stale claims can falsify the count of missed
jobs."""
CONDITIONS_MAX = 5
"""A claim that would need more conditions is replaced by a new search."""
CONTENDERS = 2
"""About this many of the workers that see a missed job try to claim it, unless it is urgent."""


class _Source(Protocol):
    def _front(self, limit: int, until: float) -> Front: ...

    def _before(self, end: str, until: float) -> Front: ...

    def _plan_jobs(self, limit: int, until: float) -> list[KeyValue[bytes]]: ...


class Candidate(NamedTuple):
    """A job's key and version, and the conditions under which the job is next."""

    key: str
    version: int
    when: tuple[Comparison, ...] = ()
    ticket: Ticket | None = None
    fallback: Candidate | None = None
    """The job to claim without another search, if another worker gets this job."""


class Lookahead(NamedTuple):
    """Operations that save the next pull a request, for the transaction that ends a claim."""

    operations: Sequence[Operation]
    record: Callable[[Sequence[Any]], None]
    """Takes their responses, or no responses if those were lost."""


class Candidates:
    """The choices of one queue object. Report each claim with `won` or `lost`."""

    def __init__(
        self, context: RecipeContext[Any], keys: QueueKeys, backlog: Backlog, tickets: Tickets
    ) -> None:
        self._io = context.io
        self._keys = keys
        self._backlog = backlog
        self._tickets = tickets
        self._run: list[Candidate] = []
        self._blocks_run = False
        """Whether the last chosen job is still running or was requeued. It precedes the run's next
        job, whose claim would therefore fail."""
        self._fallback: Candidate | None = None
        self._expected = ""
        """The key that the next search finds first if this worker is alone."""
        self._is_alone = self._is_prompt = self._draws_ahead = False
        self._prompt_until = -inf
        """A pull that begins by this time is prompt: it directly follows the end of a claim."""
        self._front = Front([], 0)
        self._head = ""
        """The key of the first job, whether claimed or not, at the last search."""
        self._requeued: KeyValue[Any] | None = None
        self._wins = LOSS_CLAIMS
        """The number of successful claims since the last lost race."""
        self._chosen_at = 0.0

    def choose(self, source: _Source, conflicts: int, until: float) -> Candidate | int:
        """Return a job. If there is none, return the revision after which a job may appear.

        `conflicts` is the number of races that this pull has lost.
        """
        fallback, self._fallback = self._fallback, None
        if fallback and conflicts and bool(fallback.ticket) == self._tickets.is_following:
            self._chosen_at = self._io.now()
            return fallback
        if not conflicts:
            self._is_prompt = self._io.now() <= self._prompt_until
        if self._blocks_run:
            self._run, self._is_alone = [], False
        chosen = self._run.pop(0) if self._run else None
        requeued, self._requeued = self._requeued, None
        if self._tickets.is_following:
            chosen = self._retry(requeued, until) or self._by_ticket(source, until)
        if chosen is None:
            front = self._search(source, until)
            if not front.free:
                return front.revision
            is_random = self._is_contended(conflicts)
            chosen = self._among(front.free) if is_random else self._first(front)
        self._chosen_at, self._blocks_run = self._io.now(), True
        return chosen

    def must_search(self) -> bool:
        """Return whether the next choice begins with a search."""
        has_run = self._run and not self._blocks_run
        return not (has_run or self._fallback or self._tickets.is_following)

    def needs_backoff(self, conflicts: int) -> bool:
        """Return whether the next choice competes with the workers that lost the same race."""
        tickets = self._tickets
        # With many priorities, less urgent jobs would overtake the ticket's job during the pause.
        if tickets.is_following and (tickets.held is None or tickets.has_many_priorities):
            return False
        return self._is_contended(conflicts) and not self._fallback

    def _is_contended(self, conflicts: int) -> bool:
        # On a backlog, a second lost race leads to a plan, which keeps the order.
        expects_plan = self._may_start_plan() and not self._tickets.joins_to_skip
        return conflicts > (1 if expects_plan else 0)

    def _may_start_plan(self) -> bool:
        front = self._front
        is_large = front.available + front.upcoming >= FIRST_PLAN_JOBS
        # Among delayed jobs, a search finds too few free jobs to spread the workers without a plan.
        is_scattered = 2 * front.later_claims >= front.available
        return self.may_compete() and (is_large or is_scattered)

    def may_compete(self) -> bool:
        """Return whether the claim should read the ticket counter, and pass it to `saw_counter`.
        Otherwise, a worker that wins every race would keep taking the jobs of the others."""
        return self._front.available >= BACKLOG_JOBS and not self._tickets.is_following

    def saw_counter(self, counter: KeyValue[bytes] | None) -> None:
        """Join the plan if another worker has used it since the last search."""
        if counter and counter.revision > self._front.revision:
            self._run, self._is_alone = [], False
            self._tickets.join()

    def won(self, candidate: Candidate) -> None:
        """Record that the job was claimed."""
        tickets = self._tickets
        tickets.round_trip_s = self._io.now() - self._chosen_at
        self._wins += 1
        if candidate.ticket:
            tickets.succeeded()
        self._draws_ahead = self._is_prompt

    def lost(self, candidate: Candidate) -> None:
        """Record that the claim failed."""
        tickets, ticket = self._tickets, candidate.ticket
        tickets.round_trip_s = self._io.now() - self._chosen_at
        self._run, self._is_alone = [], False
        self._fallback = candidate.fallback
        if ticket and candidate.when:  # The job may still be free, after a more urgent one.
            tickets.held = _strict(ticket)
        elif ticket:
            tickets.failed()
        elif not candidate.when:
            if self._wins < LOSS_CLAIMS and self._may_start_plan():
                tickets.join()
            self._wins = 0

    def lookahead(self, requeued: KeyValue[Any] | None) -> Lookahead:
        """Prepare the next pull. Unlike the other methods, this one may run during a pull.

        `requeued` is the job that the transaction makes available again, if any.
        """
        draw = self._tickets.ahead() if self._draws_ahead and not requeued else None
        self._draws_ahead, self._requeued = False, requeued or self._requeued
        self._blocks_run = requeued is not None
        operations = draw.operations(self._keys) if draw else self._backlog.lookahead()
        return Lookahead(operations, partial(self._looked_ahead, self._io.now(), draw))

    def _looked_ahead(self, began: float, draw: Draw | None, responses: Sequence[Any]) -> None:
        now = self._io.now()
        self._prompt_until = now + (now - began)
        if draw:
            self._tickets.drew_ahead(draw, responses)
        else:
            self._backlog.looked_ahead(responses)

    def _search(self, source: _Source, until: float) -> Front:
        is_uncontended = self._wins > LOSS_CLAIMS and not self._tickets.is_following
        limit = UNCONTENDED_JOBS if self._is_prompt and is_uncontended else SEARCH_JOBS
        if self._wins < LOSS_CLAIMS and self._tickets.joins_to_skip:
            self._backlog.spread()
        self._front = source._front(RUN_JOBS if self._is_alone else limit, until)
        self._head = self._front.head
        return self._front

    def _first(self, front: Front) -> Candidate:
        first, *others = front.free
        self._is_alone = first.key == front.head and (self._is_alone or first.key == self._expected)
        self._expected = others[0].key if others else ""
        self._run = [
            Candidate(x.key, x.version, (Key(start=self._keys.jobs, end=x.key).version == 0,))
            for x in (others if self._is_alone else ())
        ]
        if others and self._wins > LOSS_CLAIMS:
            second = Candidate(others[0].key, others[0].version)
            return Candidate(first.key, first.version, fallback=second)
        return Candidate(first.key, first.version)

    def _among(self, free: list[KeyValue[bytes]]) -> Candidate:
        equal = [x for x in free[:SEARCH_JOBS] if x.key.startswith(priority_start(free[0].key))]
        pair = equal[int(self._io.random() * len(equal))]
        return Candidate(pair.key, pair.version)

    def _retry(self, job: KeyValue[Any] | None, until: float) -> Candidate | None:
        """Return the job that this worker has requeued, which has no ticket, or an earlier job."""
        if job is None:
            return None
        if not (free := (self._backlog.before(self._keys.place(job.key) + "\0", until)).free):
            return None
        if free[0].key < priority_start(job.key) or self._helps(1):
            job = free[0]
        return Candidate(job.key, job.version)

    def _helps(self, missed: int) -> bool:
        return self._io.random() * self._tickets.workers < CONTENDERS * missed

    def _by_ticket(self, source: _Source, until: float) -> Candidate | None:
        """Return the ticket's job or a missed job, or None if the worker leaves the plan."""
        tickets = self._tickets
        while tickets.is_following:
            if is_new := tickets.held is None:
                tickets.draw(source._plan_jobs, self._front, until)
            if (ticket := tickets.held) is None:
                break
            # Otherwise, the ticket's count of missed jobs is out of date.
            is_recent = not tickets.uses and (is_new or self._is_prompt)
            tickets.uses += 1
            is_due = (ticket.number + 1) % SEARCH_TICKETS == 0
            helps = is_due or self._helps(ticket.missed if is_recent else 1)
            if not tickets.has_many_priorities:
                ticket = _strict(ticket)
            if is_recent and not is_due:
                if not helps and self._head >= self._keys.jobs + priority_start(ticket.place):
                    return self._of(ticket, has_searched=False)
                front = source._before(ticket.claimed_before, until)
                self._head = front.head
            else:
                front = self._search(source, until)
                if not front.free or front.free[0].key > self._keys.jobs + ticket.place:
                    tickets.failed()
                    continue
            missed = self._missed(ticket, front.free, helps=helps)
            own = self._of(ticket, has_searched=True)
            urgent_end = min(ticket.claimed_before, priority_start(ticket.place))
            if missed and tickets.held and front.listed_before >= urgent_end:
                return missed._replace(fallback=_after_urgent(own, missed, front))
            return missed or own
        return None

    def _missed(
        self, ticket: Ticket, free: list[KeyValue[bytes]], *, helps: bool
    ) -> Candidate | None:
        """Return a job that the plan has missed, if this worker should try to claim it first."""
        jobs, tickets = self._keys.jobs, self._tickets
        if not (missed := [pair for pair in free if pair.key < jobs + ticket.claimed_before]):
            return None
        if max(len(missed), tickets.uses) > MISSED_MAX:
            tickets.held = None  # The next ticket shows whether the plan has to be replaced.
        elif not helps and missed[0].key > jobs + priority_start(ticket.place):
            return None
        return self._among(missed if tickets.workers > 1 else missed[:1])

    def _of(self, ticket: Ticket, *, has_searched: bool) -> Candidate:
        """Return a ticket's job, with a condition on the more urgent places that were not read."""
        jobs, urgent_end = self._keys.jobs, priority_start(ticket.place)
        when: tuple[Comparison, ...] = ()
        if not has_searched:
            when = (Key(start=jobs, end=jobs + urgent_end + "\0").version == 0,)
        elif ticket.claimed_before < urgent_end:
            urgent = Key(start=jobs + ticket.claimed_before, end=jobs + urgent_end)
            when = (urgent.create_revision <= ticket.plan.since,)
        return Candidate(jobs + ticket.place, ticket.plan.versions[ticket.number], when, ticket)


def _after_urgent(own: Candidate, lost: Candidate, front: Front) -> Candidate | None:
    """Return `own`, on the condition that the more urgent jobs of `front` have been claimed, which
    changes their versions. `front` must list all of those jobs.

    A job that became free after `front` was read is concurrent with the pull, so either order is
    correct. A new search would keep all workers competing as long as urgent jobs arrive.
    """
    urgent = [pair for pair in front.free if pair.key < priority_start(own.key)]
    claimed = [Key(x.key).version != x.version for x in urgent if x.key != lost.key]
    when = (*own.when, *claimed)
    return own._replace(when=when) if len(when) <= CONDITIONS_MAX else None


def _strict(ticket: Ticket) -> Ticket:
    """Count every more urgent free job as missed, even if another worker has its ticket."""
    return ticket._replace(claimed_before=max(ticket.claimed_before, priority_start(ticket.place)))
