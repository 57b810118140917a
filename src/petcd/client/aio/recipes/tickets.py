"""Decides when a worker follows the queue's `plan`, and holds the worker's ticket.

A worker joins the plan when it keeps losing claims on a backlog, or sees that others draw tickets.
It leaves when the backlog ends, or when pulls are too rare to collide. If its tickets keep failing,
because other workers ignore the plan or are much faster, it stays away for exponentially longer.

`petcd.client.blocking.recipes.tickets` is generated from this file.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes.backlog import Front
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys, priority_start
from petcd.client.aio.recipes.plan import Draw, Jobs, Plan, Plans, Ticket
from petcd.client.aio.recipes.writer import Writer

PLAN_JOBS_MIN, PLAN_JOBS_MAX = 128, 1024
"""Within these limits, a plan lists up to four times as many jobs as were taken from the last."""
MISSED_MAX = 7
"""A plan that has missed more jobs, or lags by more jobs, is replaced."""
FAILURES_MIN, FAILURES_MAX = 3, 8
"""If failed tickets outnumber successful ones by N, a worker ignores 2**N calls of `join`."""
TICKET_RATE_MIN, CREDIT_MAX = 0.2, 8
"""A worker expects the others to draw TICKET_RATE_MIN tickets per round trip, and leaves when they
have fallen CREDIT_MAX tickets behind that rate."""
AHEAD_RATE_SHARE = 0.2
"""A ticket from an acknowledgment costs no request, so this share of TICKET_RATE_MIN suffices."""
CLAIM_ROUND_TRIPS = 4
"""If a worker's last ticket is younger, the claims of earlier tickets may be in flight, so their
jobs do not count as missed yet."""
PRIORITIES_MIN, PRIORITY_JOBS = 4, 16
"""A plan with more priorities, and on average fewer jobs per priority, has many priorities."""
DRAWS_MAX = 4
"""How many plans one attempt tries, if other workers exhaust each of them first."""
PLAN_ROUND_TRIPS = 16
"""A pull needs time for this many round trips to wait for a new plan."""

Listing = Callable[[int, float], Awaitable[Jobs]]
"""Takes a limit and a deadline, and returns the first free jobs if they are worth a plan."""


class Tickets:
    """The tickets of one queue object.

    Only `ahead` and `drew_ahead` may run concurrently with other methods. At worst, that loses a
    ticket.
    """

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys, writer: Writer) -> None:
        self._io = context.io
        self._keys = keys
        self._plans = Plans(context, keys, writer)
        self.held: Ticket | None = None
        self.uses = 0
        """How often the worker has considered the ticket that it holds."""
        self.is_following = False
        self.has_many_priorities = False
        """Whether workers that waited for each other at each change of priority would claim only a
        few jobs at a time. All workers of a plan agree, or some would overtake those that wait."""
        self.workers = 1
        """The number of tickets that all workers drew between the last two of this worker."""
        self.round_trip_s = 0.0
        """The duration of the last claim."""
        self._plan: Plan | None = None
        self._number = -1
        self._drawn_at = 0.0
        self._credit = 0.0
        """How many more tickets the others may fall behind TICKET_RATE_MIN."""
        self._stale_claims = 0
        """The largest surplus of claims in this plan. A stale claim offsets one missed job."""
        self._outdated = 0
        """The revision of a plan that this worker would replace."""
        self._failures, self.joins_to_skip = 0.0, 0

    def join(self) -> None:
        """Follow the plan, because other workers compete for the backlog."""
        if self.joins_to_skip:
            self.joins_to_skip -= 1
        elif not self.is_following:
            self.is_following, self._credit = True, CREDIT_MAX

    def leave(self) -> None:
        """Stop following the plan."""
        self.is_following, self.held, self._plan = False, None, None

    def succeeded(self) -> None:
        """Record that the ticket's job was claimed."""
        self.held, self._failures = None, max(self._failures - 1, 0)
        if self._credit < 0:
            self.leave()

    def failed(self) -> None:
        """Record that another worker has the ticket's job."""
        # Workers that have not joined yet take the first jobs of every new plan.
        weight = 0.5 if self._number <= MISSED_MAX else 1
        self.held, self._failures = None, min(self._failures + weight, FAILURES_MAX)
        if self._failures >= FAILURES_MIN:
            self.joins_to_skip = int(2**self._failures)
            self.leave()

    def ahead(self) -> Draw | None:
        """Return a request for the next pull's ticket, if that pull needs one."""
        plan = self._plan
        return self._request(plan) if plan and self.held is None else None

    def drew_ahead(self, draw: Draw, responses: Sequence[Any]) -> None:
        """Record the responses to a request from `ahead`."""
        if responses and draw.plan is self._plan:
            self._accept(draw.ticket(responses), TICKET_RATE_MIN * AHEAD_RATE_SHARE)

    async def draw(self, listing: Listing, front: Front, until: float) -> None:
        """Get a ticket, or leave the plan. `front` is the result of the last search."""
        try:
            for _ in range(DRAWS_MAX):
                if self.held or self._credit < 0:
                    break
                if not (plan := self._plan or await self._next_plan(listing, until)):
                    break
                ticket = await self._plans.draw(self._request(plan), until)
                is_newer = front.free and front.revision >= plan.revision
                first_free = self._keys.place(front.free[0].key) if is_newer else ""
                self._accept(ticket, TICKET_RATE_MIN, first_free)
        except (e.ResourceExhausted, e.NotFound, e.PermissionDenied, e.InvalidArgument):
            await self.discard(until)  # The queue also works without a plan.
        if self.held is None:
            self.leave()

    async def discard(self, until: float) -> bool:
        """Leave and delete the plan after a rejected write. Return whether that freed space."""
        self.joins_to_skip = 2**FAILURES_MAX
        self.leave()
        try:
            return await self._plans.delete(until)
        except e.ClientError:
            return False

    async def _next_plan(self, listing: Listing, until: float) -> Plan | None:
        if self._io.now() + PLAN_ROUND_TRIPS * self.round_trip_s > until:
            self.joins_to_skip = 2**FAILURES_MAX
            return None
        limit = min(max(4 * self._number, PLAN_JOBS_MIN), PLAN_JOBS_MAX)
        free = partial(listing, limit, until)
        plan = await self._plans.after(self._outdated, free, until, claim_s=self.round_trip_s)
        # If the plan is still unfinished after the next lost claim, this worker replaces it.
        self._plan, self._outdated = (plan, 0) if plan.places else (None, plan.revision)
        self._number, self._stale_claims = -1, 0
        priorities = len(set(map(priority_start, plan.places)))
        self.has_many_priorities = priorities > max(
            PRIORITIES_MIN, len(plan.places) / PRIORITY_JOBS
        )
        return self._plan

    def _request(self, plan: Plan) -> Draw:
        is_recent = self._io.now() < self._drawn_at + CLAIM_ROUND_TRIPS * self.round_trip_s
        number = self._number - self.workers if is_recent else self._number
        return Draw(
            plan, plan.places[number] + "\0" if 0 <= number < len(plan.places) else plan.places[0]
        )

    def _accept(self, ticket: Ticket, rate_min: float, first_free: str = "") -> None:
        plan, now = ticket.plan, self._io.now()
        if ticket.number > self._number >= 0:
            self.workers = ticket.number - self._number
            round_trips = (now - self._drawn_at) / max(self.round_trip_s, 1e-6)
            credit = self._credit + self.workers - 1 - rate_min * round_trips
            self._credit = min(credit, CREDIT_MAX)
        self._number, self._drawn_at = max(ticket.number, self._number), now
        lag = bisect_left(plan.places, first_free) - ticket.number
        if ticket.has_job and max(ticket.missed, lag) <= MISSED_MAX:
            self._stale_claims = max(self._stale_claims, -ticket.missed)
            self.uses = 0
            self.held = ticket._replace(missed=ticket.missed + self._stale_claims)
        else:
            self._plan, self._outdated = None, plan.revision
