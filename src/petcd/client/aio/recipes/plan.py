"""The plan: a list of a queue's first free jobs, which competing workers take in turn.

    NAME/writers/plan     the encoded `Plan`, or an empty value while a worker prepares the next one
    NAME/writers/ticket   a counter: its version, less the plan's `base`, is the next list index

etcd cannot claim "the first free job", so workers that search at the same time all find the same
job. With a plan, each worker increments the counter instead, and gets a ticket for a different job.

A ticket reserves nothing, and the claim's transaction still decides. A lost, outdated or corrupt
plan therefore costs only requests, and workers that ignore the plan can share the queue. Both keys
are attached to the session lease of the worker that wrote the plan.

`petcd.client.blocking.recipes.plan` is generated from this file.
"""

from __future__ import annotations

import json
import zlib
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from petcd.client.aio.recipes.context import BACKOFF_MAX_S, RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.aio.recipes.writer import Writer
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue, TransactionResult
from petcd.client.transactions import Delete, Get, Key, Operation, Put, Txn

Jobs = list[KeyValue[bytes]]
DECODED_BYTES_MAX = 1 << 20
POLL_PAUSES = (2, 2, 5, 11, 11, 11, 11)
"""The pauses of a worker that waits for another worker's plan, in round trips. A consumer group
needs two round trips to copy 50 messages for a plan."""
WAIT_ROUND_TRIPS = 25
"""The round trips that a worker may take to prepare a plan. See `wait_max_s`."""
ROUND_TRIP_MIN_S = 0.003
"""On a faster link, the CPU time to prepare a plan determines how long the others wait."""


def wait_max_s(round_trip_s: float) -> float:
    """Return how long a worker that stalls while it prepares a plan can delay the other workers.

    On a fast link, this is the longest pause after a lost race. On a slow link, no plan would be
    finished in that time, and the workers would keep replacing each other's unfinished plans.
    """
    return max(BACKOFF_MAX_S, WAIT_ROUND_TRIPS * round_trip_s)


class Plan(NamedTuple):
    """The jobs that were free after the revision `since`, in delivery order."""

    revision: int
    """The revision of the plan's key, which identifies the plan."""
    since: int = 0
    base: int = 0
    places: Sequence[str] = ()
    versions: Sequence[int] = ()
    """The version of each job's key."""

    def encode(self) -> bytes:
        """Return the stored value. Every worker reads it, so it is compressed."""
        fields = [self.since, self.base, self.places, self.versions]
        return b64encode(zlib.compress(json.dumps(fields).encode()))


def decode(pair: KeyValue[bytes] | None) -> Plan:
    """Return the stored plan. It has no jobs if it is missing, unfinished or corrupt."""
    if pair is None:
        return Plan(0)
    try:
        text = zlib.decompressobj().decompress(b64decode(pair.raw_value), DECODED_BYTES_MAX)
        since, base, places, versions = json.loads(text)
        places, versions = list(map(str, places)), list(map(int, versions))
        return Plan(pair.revision, int(since), int(base), places[: len(versions)], versions)
    except (ValueError, TypeError, OverflowError, RecursionError, zlib.error):
        return Plan(pair.revision)


class Ticket(NamedTuple):
    """A worker's turn in a plan."""

    plan: Plan
    number: int
    """The index of the job in the plan."""
    claimed_before: str
    """A place before which all jobs should be claimed, because their tickets are old enough."""
    missed: int
    """How many of those jobs were free nevertheless, such as retries and new urgent jobs."""

    @property
    def has_job(self) -> bool:
        """False if the plan is exhausted, or was replaced."""
        return 0 <= self.number < len(self.plan.places)

    @property
    def place(self) -> str:
        """The place of the job."""
        return self.plan.places[self.number]


class Draw(NamedTuple):
    """A request for a ticket, which can be part of any transaction."""

    plan: Plan
    claimed_before: str

    def operations(self, keys: QueueKeys) -> list[Operation]:
        """Return the operations that increment the counter and count the missed jobs."""
        is_current = [Key(keys.plan).revision == self.plan.revision, Key(keys.ticket).version > 0]
        return [
            Txn(is_current, [Put(keys.ticket, b"", keep_lease=True, previous=True)]),
            Get(start=keys.jobs, end=keys.jobs + self.claimed_before, count_only=True),
            Get(start=keys.claims, end=keys.claims + self.claimed_before, count_only=True),
        ]

    def ticket(self, responses: Sequence[Any]) -> Ticket:
        """Return the ticket, given the responses to `operations`."""
        drawn, jobs, claims = responses
        number = drawn.responses[0].previous.version - self.plan.base if drawn.succeeded else -1
        return Ticket(self.plan, number, self.claimed_before, jobs.count - claims.count)


class Plans:
    """One worker's requests for the plan of a queue."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys, writer: Writer) -> None:
        self._context = context
        self._keys = keys
        self._writer = writer

    async def draw(self, draw: Draw, until: float) -> Ticket:
        """Draw a ticket. A retry can skip a job, which later tickets count as missed."""
        result = await self._send(Txn([], draw.operations(self._keys)), until)
        return draw.ticket(result.responses)

    async def after(
        self, outdated: int, free: Callable[[], Awaitable[Jobs]], until: float, *, claim_s: float
    ) -> Plan:
        """Return the stored plan, unless it is missing or has the revision `outdated`. Then one
        worker stores a plan of the jobs from `free`, and the others wait briefly for that plan.

        `claim_s` is the duration of the worker's last claim.
        """
        keys, began = self._keys, self._context.io.now()
        lease = await self._writer.share_session(None, until)
        # At a tenant limit, the plan must not take the quota headroom that a claim needs.
        starting: list[Operation] = [
            Put(keys.plan, b"", lease=lease),
            Put(keys.ticket, b"", lease=lease),
            self._writer.headroom(),
            Get(keys.ticket),
        ]
        if_outdated = Txn([Key(keys.plan).revision <= outdated], starting, [Get(keys.plan)])
        started = await self._send(if_outdated, until)
        if not started.succeeded:
            round_trip_s = max(self._context.io.now() - began, ROUND_TRIP_MIN_S)
            # A single slow request, as during an election, must not extend the wait.
            wait_s = wait_max_s(min(round_trip_s, claim_s))
            return await self._wait(decode(started.responses[0]), round_trip_s, wait_s, until)
        jobs = await free()
        places, versions = [keys.place(job.key) for job in jobs], [job.version for job in jobs]
        plan = Plan(0, started.revision, started.responses[-1].version, places, versions)
        ending: list[Operation] = [Delete(keys.plan), Delete(keys.ticket)]
        if jobs:
            ending = [Put(keys.plan, plan.encode(), keep_lease=True), self._writer.headroom()]
        ended = await self._send(Txn([Key(keys.plan).revision == started.revision], ending), until)
        return plan._replace(revision=ended.revision) if ended.succeeded else Plan(0)

    async def delete(self, until: float) -> bool:
        """Delete the plan. Return whether there was one."""
        keys = self._keys
        deleting = Txn([Key(keys.plan).version > 0], [Delete(keys.plan), Delete(keys.ticket)])
        return (await self._send(deleting, until)).succeeded

    async def _wait(self, plan: Plan, round_trip_s: float, wait_s: float, until: float) -> Plan:
        context = self._context
        give_up_at = min((context.io.now() + until) / 2, context.until(wait_s))
        for round_trips in POLL_PAUSES:
            pause_s = min(round_trips * round_trip_s, give_up_at - context.io.now())
            if plan.places or not plan.revision or pause_s <= 0:
                break
            await context.io.sleep(pause_s)
            plan = decode(await context.send(kv.get(context.raw, self._keys.plan), until))
        return plan

    async def _send(self, wanted: Txn, until: float) -> TransactionResult[bytes]:
        return await self._context.send(txn.transaction(self._context.raw, wanted), until)
