"""Claims the next job of a queue, with the member's Take RPC or else after a `search`.

Both ways write the same keys, and go through a `Writer`, so a retry claims no second job. A claim's
value is "NAME HOST:PID START", with the start in ms since 1970. The name is unique, so the worker
can find its claim if it got no response.

`petcd.client.blocking.recipes.claiming` is generated from this file.
"""

from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.claims import Claims, Sent, SentClaim
from petcd.client.aio.recipes.cluster_clock import (
    has_claims_service,
    note_missing_service,
    read_clock,
)
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.delays import HORIZON_MS, Delays
from petcd.client.aio.recipes.outcomes import Delivery
from petcd.client.aio.recipes.search import Candidate, NotFree, Search
from petcd.client.aio.recipes.waiting import GRACE_S, Wait, WaitOver
from petcd.client.aio.recipes.writer import Send, Writer, Written
from petcd.client.failures import Failure, failure_in
from petcd.client.liveness import LongPoll
from petcd.client.requests.take import Source, Taken, take
from petcd.client.results import KeyValue, TransactionResult
from petcd.client.transactions import Comparison, Get, Key, Put, Txn

REJECTED_S = 5
"""How long a worker searches after the RPC was rejected. A search needs neither a lease nor a write
while no job is free, and can move a due job to a substitute lease."""


class Pull(NamedTuple):
    """The arguments of one attempt to claim a job."""

    wait: Wait
    sent: Sent
    until: float
    wait_s: float
    """How long the member may wait for a job, if no signal was put after the revision `after`."""
    after: int


class NoJob(NamedTuple):
    """No job was free at `revision`. A worker that searches must do so again after `due_s`."""

    revision: int = 0
    due_s: float = inf


class Claimer:
    """Claims jobs for one queue object. Tasks or threads may share it."""

    def __init__(
        self, context: RecipeContext[Any], held: Claims, search: Search, delays: Delays
    ) -> None:
        self._context = context
        self._held = held
        self._keys = held.keys
        self._search = search
        self._delays = delays
        self._has_low_limit = False
        """Whether `--max-txn-ops` is too low for the RPC, or for any optional condition."""
        self._rejected_until = -inf

    @property
    def uses_rpc(self) -> bool:
        """Whether the member chooses the job, and waits for one."""
        is_rejected = self._has_low_limit or self._context.io.now() < self._rejected_until
        return has_claims_service(self._context) and not is_rejected

    async def claim(self, pull: Pull, signals: Sequence[str]) -> Delivery | NoJob:
        """Claim a job. The caller must undo `pull.sent` unless it delivers the job.

        A put under a prefix in `signals` ends the member's wait.
        """
        yields_to_due = True
        while True:
            uses_rpc, had_low_limit = self.uses_rpc, self._has_low_limit
            found: Delivery | NoJob | NotFree | None = None
            try:
                if uses_rpc:
                    found = await self._take(pull, signals)
                else:
                    found = await self._try_next(pull, yields_to_due=yields_to_due)
            except e.ClientError as error:
                if not isinstance(error, e.OutcomeUnknown) and not self._may_hold(pull.sent):
                    pull.sent.clear()  # The claim was rejected, so there is nothing to undo.
                if uses_rpc and isinstance(error, e.Unimplemented):
                    note_missing_service(self._context)
                elif uses_rpc and isinstance(error, e.ResourceExhausted | e.PermissionDenied):
                    self._rejected_until = self._context.until(REJECTED_S)
                elif failure_in(error.message) is Failure.TOO_MANY_OPERATIONS and not had_low_limit:
                    self._has_low_limit = True
                else:
                    raise
            if isinstance(found, Delivery):
                return found
            if self._may_hold(pull.sent):
                self._held.undo(pull.sent)
            pull.sent.clear()
            if isinstance(found, NoJob):
                return found
            if found is not None:  # A steady supply of due jobs must not prevent all claims.
                yields_to_due = False

    def _may_hold(self, sent: Sent) -> bool:
        return any(claim.may_exist for claim in sent)

    async def _take(self, pull: Pull, signals: Sequence[str]) -> Delivery | NoJob | None:
        """Let the member choose. Return None if the attempt has to be repeated."""
        context, keys, wait = self._context, self._keys, pull.wait
        source, taken = Source(keys.jobs, keys.later, keys.claims, signals), list[Taken]()

        async def send(marked: Txn, until: float) -> TransactionResult[bytes]:
            claim = pull.sent[0]
            # A retry must not wait, because the worker may already have a job.
            wait_s = 0 if claim.may_exist else min(pull.wait_s, wait.until - context.io.now())
            lease, value, after = claim.lease.id, self._value(claim.name), pull.after
            call = take(
                context.raw, source, marked, lease=lease, value=value, wait_s=wait_s, after=after
            )
            if wait_s > 0:
                call = call._replace(poll=LongPoll(wait_s, lambda: not wait.is_ended))
            taken[:] = [await context.once(call, until)]
            if not taken[0].is_timed:  # This member has ignored the delayed jobs.
                note_missing_service(context)
            return taken[0].result

        until = max(pull.until, min(pull.until + pull.wait_s, wait.until + GRACE_S))
        written = await self._write(pull, self._keys.claims, lambda _: Txn(), send, until)
        if written is not None:
            pair = taken[0].pair if taken else None
            return await self._claimed(pull.sent[0], written, pair, until)
        return NoJob(taken[0].result.revision) if taken[0].is_timed else None

    def _value(self, name: str) -> bytes:
        return b"%b %b " % (name.encode(), self._context.io.identity())

    async def _try_next(
        self, pull: Pull, *, yields_to_due: bool
    ) -> Delivery | NoJob | NotFree | None:
        """Try the next job of a search. Return NotFree after moving jobs that were due, and None
        if the attempt has to be repeated for another reason."""
        if self._has_low_limit:  # Only a search then notices urgent jobs and due jobs.
            self._search.forget()
        now_ms = (await read_clock(self._context, pull.until)).time_ms
        due = self._keys.due_after(now_ms) if yields_to_due else ""
        candidate = await self._search.next(self._delays.first(now_ms), pull.until, stop_before=due)
        if isinstance(candidate, NotFree):
            return await self._release(candidate, now_ms, pull.until)
        key, claim = candidate.key, self._keys.claim(candidate.key)
        when = self._conditions(candidate, now_ms if yields_to_due else None)

        def claiming(sent: SentClaim) -> Txn:
            putting = Put(claim, self._value(sent.name) + b"%d" % now_ms, lease=sent.lease)
            return Txn(when, [Put(key, keep_lease=True), Get(key), putting])

        written = await self._write(pull, claim, claiming, None, pull.until)
        if written is None:
            self._search.lost(candidate)
            return None
        pair = written.responses[1] if written.responses else None
        return await self._claimed(pull.sent[0], written, pair, pull.until)

    async def _release(self, found: NotFree, now_ms: int, until: float) -> NoJob | NotFree:
        """Move the jobs that are due. If there are none, return when the next one is."""
        first = found.delayed[0].key if found.delayed else None
        if first is not None and first < self._keys.due_after(now_ms):
            has_moved = await self._delays.release(now_ms, until)
            self._search.forget()
            # A key that is not a job must not make the worker search without end.
            if has_moved or found.is_rejected or self._keys.due_ms(first):
                return found
        due_ms = self._keys.due_ms(first) if first else 0
        return NoJob(found.revision, (due_ms - now_ms if due_ms else HORIZON_MS) / 1000)

    def _conditions(self, candidate: Candidate, now_ms: int | None) -> list[Comparison]:
        """With `now_ms`, the claim also fails if a delayed job is due."""
        if self._has_low_limit:
            return [Key(candidate.key).version > 0, Key(self._keys.claim(candidate.key)).lease == 0]
        if now_ms is None:
            return candidate.when
        return [*candidate.when, self._delays.none_due(now_ms)]

    async def _write(
        self,
        pull: Pull,
        prefix: str,
        build: Callable[[SentClaim], Txn],
        send: Send | None,
        until: float,
    ) -> Written | None:
        """Write a claim under `prefix`, with the transaction from `build`.

        The claim is recorded in `pull.sent` before it is sent, so that the caller can undo it.
        """

        def claiming(writer: Writer, lease: AsyncLease) -> Txn:
            name = writer.new_name(lease)
            if not (pull.sent and pull.sent[0].name == name):
                pull.sent[:] = [SentClaim(writer, lease, name, prefix)]
            self._held.leases.add(lease)
            return build(pull.sent[0])

        async def sending(writer: Writer, marked: Txn, until: float) -> TransactionResult[bytes]:
            try:
                return await (send or writer.send)(marked, until)
            except e.ClientError as error:
                pull.sent[0].may_exist |= isinstance(error, e.OutcomeUnknown)
                if e.is_transient(error):
                    if pull.wait.is_ended:
                        raise WaitOver from error
                    pull.wait.report(error)
                raise

        with self._held.writers.borrow() as writer:
            return await writer.write(partial(claiming, writer), until, partial(sending, writer))

    async def _claimed(
        self, claim: SentClaim, written: Written, pair: KeyValue[bytes] | None, until: float
    ) -> Delivery | None:
        """Return the claimed job, unless it or the lease has expired in the meantime."""
        claim.may_exist = True
        if pair is None:  # The response was lost.
            _, pair = await self._held.find(claim, until)
        if pair is None or claim.lease.lost:  # A paused process can lose its lease.
            return None
        return Delivery(pair, self._keys.claim(pair.key), claim.lease, written.revision)
