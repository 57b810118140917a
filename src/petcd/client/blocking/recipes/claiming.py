# Generated from petcd/client/aio/recipes/claiming.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Claims the next job of a queue, with the member's Take RPC or else after a `search`.

Both ways write the same keys, and go through a `Writer`, so a retry claims no second job. A claim's
value is a unique name, by which the worker finds the claim if it got no response.
"""

from collections.abc import Sequence
from functools import partial
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.delays import Delays
from petcd.client.blocking.recipes.job import Claims, Sent, SentClaim
from petcd.client.blocking.recipes.search import Candidate, NoJob, Search
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait, WaitOver
from petcd.client.blocking.recipes.writer import TOO_MANY_OPERATIONS, Send, Writer, Written
from petcd.client.liveness import LongPoll
from petcd.client.requests.take import Source, Taken, take
from petcd.client.results import KeyValue, TransactionResult
from petcd.client.transactions import Comparison, Get, Key, Put, Txn

UNIMPLEMENTED_S = 60
"""How long a client searches by itself before it tries the RPC again."""
FULL_S = 5
"""Likewise after a full store or a limit has rejected the RPC or its lease. A search needs neither
a lease nor a write while no job is free."""


class Pull(NamedTuple):
    """The arguments of one attempt to claim a job."""

    wait: Wait
    sent: Sent
    until: float
    horizon: float
    """A `NoJob` shows the first delayed job that is due before this time."""
    yields_to_due: bool
    """Whether the attempt is rejected if a delayed job is due."""
    wait_s: float
    """How long the member may wait for a job, if no signal was put after the revision `after`."""
    after: int


class Claimed(NamedTuple):
    """A job that this worker has claimed at the revision `token`."""

    pair: KeyValue[bytes]
    lease: Lease
    token: int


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
        self._full_until = -inf

    @property
    def uses_rpc(self) -> bool:
        """Whether the member chooses the job, and waits for one."""
        searches_until = max(self._context.shared.take_unimplemented_until, self._full_until)
        return self._context.io.now() >= searches_until and not self._has_low_limit

    def claim(self, pull: Pull, signals: Sequence[str]) -> Claimed | NoJob:
        """Claim a job. The caller must undo `pull.sent` unless it delivers the job.

        A put under a prefix in `signals` ends the member's wait.
        """
        while True:
            uses_rpc, had_low_limit = self.uses_rpc, self._has_low_limit
            try:
                found = self._take(pull, signals) if uses_rpc else self._try_next(pull)
            except e.ClientError as error:
                if not isinstance(error, e.OutcomeUnknown) and not self._may_hold(pull.sent):
                    pull.sent.clear()  # The claim was rejected, so there is nothing to undo.
                if uses_rpc and isinstance(error, e.Unimplemented):
                    until = self._context.until(UNIMPLEMENTED_S)
                    self._context.shared.take_unimplemented_until = until
                elif uses_rpc and isinstance(error, e.ResourceExhausted):
                    self._full_until = self._context.until(FULL_S)
                elif TOO_MANY_OPERATIONS in str(error) and not had_low_limit:
                    self._has_low_limit = True
                else:
                    raise
                found = None
            if isinstance(found, Claimed):
                return found
            if self._may_hold(pull.sent):
                self._held.undo(pull.sent)
            pull.sent.clear()
            if found is not None:
                return found

    def _may_hold(self, sent: Sent) -> bool:
        return any(claim.may_exist for claim in sent)

    def _take(self, pull: Pull, signals: Sequence[str]) -> Claimed | NoJob | None:
        """Let the member choose. Return None if the attempt has to be repeated."""
        context, keys, wait = self._context, self._keys, pull.wait
        source, taken = Source(keys.jobs, keys.later, keys.claims, signals), list[Taken]()

        def send(marked: Txn, until: float) -> TransactionResult[bytes]:
            claim = pull.sent[0]
            # A retry must not wait, because the worker may already have a job.
            wait_s = 0 if claim.may_exist else min(pull.wait_s, wait.until - context.io.now())
            lease, name, after = claim.lease.id, claim.name, pull.after
            call = take(
                context.raw, source, marked, lease=lease, name=name, wait_s=wait_s, after=after
            )
            if wait_s > 0:
                call = call._replace(poll=LongPoll(wait_s, lambda: not wait.is_ended))
            taken[:] = [context.once(call, until)]
            return taken[0].result

        when = [self._delays.none_due()] if pull.yields_to_due else []
        extra = Txn(when, [], [self._delays.first(pull.horizon)])
        until = max(pull.until, min(pull.until + pull.wait_s, wait.until + GRACE_S))
        written = self._write(pull, None, extra, send, until)
        if written is not None:
            pair = taken[0].pair if taken else None
            return self._claimed(pull.sent[0], written, pair, until)
        _, is_rejected, result = taken[0]
        return NoJob(result.revision, result.responses[1], is_rejected)

    def _try_next(self, pull: Pull) -> Claimed | NoJob | None:
        """Try the next job of a search. Return None if the attempt has to be repeated."""
        if self._has_low_limit:  # Only a search then notices urgent jobs and due jobs.
            self._search.forget()
        due = self._keys.due_after(self._context.wall_time()) if pull.yields_to_due else ""
        first = self._delays.first(pull.horizon)
        candidate = self._search.next(first, pull.until, stop_before=due)
        if isinstance(candidate, NoJob):
            return candidate
        key = candidate.key
        claiming = Txn(self._conditions(candidate, pull), [Put(key, keep_lease=True), Get(key)])
        written = self._write(pull, self._keys.claim(key), claiming, None, pull.until)
        if written is None:
            self._search.lost(candidate)
            return None
        pair = written.responses[1] if written.responses else None
        return self._claimed(pull.sent[0], written, pair, pull.until)

    def _conditions(self, candidate: Candidate, pull: Pull) -> list[Comparison]:
        if self._has_low_limit:
            return [Key(candidate.key).version > 0, Key(self._keys.claim(candidate.key)).lease == 0]
        return [*candidate.when, self._delays.none_due()] if pull.yields_to_due else candidate.when

    def _write(
        self, pull: Pull, key: str | None, wanted: Txn, send: Send | None, until: float
    ) -> Written | None:
        """Write `wanted` and the claim `key`, or the claim that `send` makes if `key` is None.

        The claim is recorded in `pull.sent` before it is sent, so that the caller can undo it.
        """

        def claiming(writer: Writer, lease: Lease) -> Txn:
            name = writer.new_name(lease)
            if not (pull.sent and pull.sent[0].name == name):
                pull.sent[:] = [SentClaim(writer, lease, name, key or self._keys.claims)]
            self._held.delivered.setdefault(lease, set())
            if key is None:
                return wanted
            return Txn(wanted.when, [*wanted.then, Put(key, name, lease=lease)])

        def sending(writer: Writer, marked: Txn, until: float) -> TransactionResult[bytes]:
            try:
                return (send or writer.send)(marked, until)
            except e.ClientError as error:
                pull.sent[0].may_exist |= isinstance(error, e.OutcomeUnknown)
                if e.is_transient(error):
                    if pull.wait.is_ended:
                        raise WaitOver from error
                    pull.wait.report(error)
                raise

        with self._held.writers.borrow() as writer:
            return writer.write(partial(claiming, writer), until, partial(sending, writer))

    def _claimed(
        self, claim: SentClaim, written: Written, pair: KeyValue[bytes] | None, until: float
    ) -> Claimed | None:
        """Return the claimed job, unless it or the lease has expired in the meantime."""
        claim.may_exist = True
        if pair is None:  # The response was lost.
            _, pair = self._held.find(claim, until)
        if pair is None or claim.lease.lost:  # A paused process can lose its lease.
            return None
        return Claimed(pair, claim.lease, written.revision)
